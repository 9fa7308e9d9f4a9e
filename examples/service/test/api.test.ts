/** The HTTP API, on a real store with one member. */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import Fastify from 'fastify'
import { openStore } from 'kontiki'
import { api } from '../src/http/api.ts'
import { machines } from '../src/machines.ts'
import { Orders } from '../src/orders.ts'

const dataDir = mkdtempSync(join(tmpdir(), 'shop-'))
const store = await openStore({ dataDir, machines })
await store.ready()
const config = { sessionSecret: 'x'.repeat(32), requestsPerMinute: 5 }
const app = Fastify()
await app.register(api, { store, orders: new Orders(store), config })

after(async () => {
  await app.close()
  await store.close()
  rmSync(dataDir, { recursive: true })
})

let logins = 0

/** Returns a function that sends requests in the user's session. */
async function logIn(user: string) {
  // Each address may log in only five times a minute.
  const remoteAddress = `198.51.100.${++logins}`
  const login = await app.inject({ method: 'POST', url: '/login', body: { user }, remoteAddress })
  const cookies = Object.fromEntries(login.cookies.map(({ name, value }) => [name, value]))
  const send = (method: 'GET' | 'PUT' | 'POST', url: string, body?: object) =>
    app.inject({ method, url, body, cookies })
  return Object.assign(send, { cookies })
}

const tea = { item: 'tea', quantity: 2 }

test('only its user sees an order, until the logout', async () => {
  const [ada, bob] = [await logIn('ada'), await logIn('bob')]
  await ada('PUT', '/orders/1', tea)
  assert.partialDeepStrictEqual((await ada('GET', '/orders/1')).json(), tea)
  assert.equal((await bob('GET', '/orders/1')).statusCode, 404)
  await ada('POST', '/logout')
  assert.equal((await ada('GET', '/orders/1')).statusCode, 401)
})

test('an order can be repeated, but not changed', async () => {
  const eve = await logIn('eve')
  assert.equal((await eve('PUT', '/orders/1', { ...tea, quantity: 0 })).statusCode, 400)
  assert.equal((await eve('PUT', '/orders/1', tea)).statusCode, 202)
  assert.equal((await eve('PUT', '/orders/1', tea)).statusCode, 202)
  assert.equal((await eve('PUT', '/orders/1', { ...tea, quantity: 3 })).statusCode, 409)
})

/** Reads a user's event stream until it matches, and returns the pattern's first group. */
async function readUntil(cookies: Record<string, string>, pattern: RegExp, lastId?: string) {
  const headers = lastId === undefined ? {} : { 'last-event-id': lastId }
  const response = await app.inject({ url: '/events', cookies, headers, payloadAsStream: true })
  let text = ''
  for await (const chunk of response.stream()) {
    text += chunk
    const match = pattern.exec(text)
    if (match !== null) return match[1]
  }
}

test('an event between two connections is not lost', { timeout: 60_000 }, async () => {
  const joe = await logIn('joe')
  const lastId = await readUntil(joe.cookies, /id: (\d+)/)
  await joe('PUT', '/orders/1', tea)
  assert.equal(await readUntil(joe.cookies, /data: (.*)/, lastId), '{"id":"1","status":"placed"}')
})

test('an id of another cluster resets the page', async () => {
  const { cookies } = await logIn('joe')
  assert.equal(await readUntil(cookies, /event: (.*)/, '1000000'), 'reset')
})

test('the sixth login in a minute is refused, with the time to wait', async () => {
  const request = { url: '/login', body: { user: 'ada' }, remoteAddress: '192.0.2.1' }
  const send = () => app.inject({ method: 'POST', ...request })
  for (let count = 1; count <= 5; count++) assert.equal((await send()).statusCode, 204)
  const { statusCode, headers } = await send()
  assert.equal(statusCode, 429)
  const seconds = Number(headers['retry-after'])
  assert(seconds > 1 && seconds <= 61, `Retry-After is ${seconds}`)
})
