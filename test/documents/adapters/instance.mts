// One instance of a service with the guide's Socket.IO server and both of its rate limiters.
import { createServer } from 'node:http'
import express from 'express'
import { openStore } from 'kontiki'
import type { RateLimiterAbstract } from 'rate-limiter-flexible'
import type { Server } from 'socket.io'

const [settings, port] = process.argv.slice(2).map((text) => JSON.parse(text))
const store = await openStore(settings)
await store.ready()

const app = express()
const httpServer = createServer(app)

/** Runs a block of the guide or a recipe, which the test has saved as a module. */
function runPrinted(name: string) {
  Object.assign(globalThis, { app, httpServer, store })
  return import(`./${name}.mjs`)
}

const { io }: { io: Server } = await runPrinted('createAdapter')
const { limiter }: { limiter: RateLimiterAbstract } = await runPrinted('RateLimiterKontiki')
await runPrinted('rateLimitStore')

app.get('/api', (_, response) => response.end())
app.get('/flexible', (_, response) => {
  limiter.consume('ada').then(
    () => response.end(),
    (refusal) => response.sendStatus(refusal instanceof Error ? 500 : 429),
  )
})

let sent = 0
let ticking: NodeJS.Timeout | undefined
io.on('connection', (socket) => {
  socket.on('role', (answer) => answer(store.server.status().role))
  socket.on('count', async (answer) => {
    answer(await io.fetchSockets().then(({ length }) => length, String))
  })
  socket.on('start', (name) => {
    ticking = setInterval(() => io.emit('tick', name, sent++), 10)
  })
})

process.once('SIGTERM', async () => {
  clearInterval(ticking)
  await io.close()
  await store.close()
  process.stdout.write(String(sent))
})
httpServer.listen(port, '127.0.0.1')
