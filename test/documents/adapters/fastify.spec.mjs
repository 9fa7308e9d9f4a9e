// Two versions of @fastify/session on one store, as during a deploy that upgrades the library.
import fastifyCookie from '@fastify/cookie'
import newest from '@fastify/session'
import Fastify from 'fastify'
import earlier from 'fastify-session-11.1'
import { openStore } from 'kontiki'
import { fastifySessionStore } from 'kontiki/express-session'
import { expect, test } from 'vitest'

const store = await openStore({ id: 'a', servers: 'a=127.0.0.1:0', storage: 'memory' })
await store.ready()

/** Makes one request, whose handler calls `action` with the session. */
async function visit(plugin, cookie, action) {
  const app = Fastify()
  await app.register(fastifyCookie)
  await app.register(plugin, {
    store: fastifySessionStore(store),
    secret: 'the secret of a test, with 32 characters',
    saveUninitialized: false,
    cookie: { maxAge: 3_600_000, secure: false },
  })
  app.get('/', async (request) => {
    await action?.(request.session)
    return { user: request.session?.get('user') }
  })
  const response = await app.inject({ url: '/', headers: { cookie } })
  expect(response.statusCode, response.body).toBe(200)
  return { ...response.json(), cookie: String(response.headers['set-cookie']).split(';')[0] }
}

const logIn = (plugin) => visit(plugin, '', (session) => session.set('user', 'ada'))

test('a session of version 11.1 works there and after the upgrade', async () => {
  const { cookie } = await logIn(earlier)
  expect((await visit(earlier, cookie)).user).toBe('ada')
  const upgraded = await visit(newest, cookie, (session) => session.set('user', 'bob'))
  expect((await visit(newest, upgraded.cookie)).user).toBe('bob')
})

test.each(['destroy', 'regenerate'])('a slow request does not undo %s', async (method) => {
  const { cookie } = await logIn(newest)
  const slow = await visit(newest, cookie, () => visit(newest, cookie, (one) => one[method]()))
  expect([slow.user, (await visit(newest, cookie)).user]).toEqual(['ada', undefined])
})
