// One instance of a service: a member of the store, with sessions in Express and in Fastify.
import { once } from 'node:events'
import express from 'express'
import Fastify from 'fastify'
import { openStore } from 'kontiki'

const [settings, expressPort, fastifyPort] = process.argv.slice(2).map((text) => JSON.parse(text))
const store = await openStore(settings)
await store.ready()

/** Runs a block of the guide, which the test has saved as a module. */
async function runPrinted(path, app) {
  Object.assign(globalThis, { app, store })
  await import(path)
}

const app = express()
await runPrinted('./expressSessionStore.mjs', app)
app.get('/login', (request, response, next) => {
  request.session.regenerate((error) => {
    if (error) return next(error)
    request.session.user = 'ada'
    request.session.save((error) => (error ? next(error) : response.json({})))
  })
})
app.get('/user', (request, response) => response.json({ user: request.session.user ?? null }))
app.get('/logout', (request, response, next) => {
  request.session.destroy((error) => (error ? next(error) : response.json({})))
})
await once(app.listen(expressPort, '127.0.0.1'), 'listening')

const fastify = Fastify()
await runPrinted('./fastifySessionStore.mjs', fastify)
fastify.get('/login', async (request) => {
  await request.session.regenerate()
  request.session.set('user', 'ada')
  return {}
})
fastify.get('/user', async (request) => ({ user: request.session.get('user') ?? null }))
fastify.get('/logout', async (request) => {
  await request.session.destroy()
  return {}
})
await fastify.listen({ port: fastifyPort, host: '127.0.0.1' })
