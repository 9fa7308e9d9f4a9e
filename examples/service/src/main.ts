/** Starts one instance of the shop, and stops it on SIGTERM without failing a request. */
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import Fastify from 'fastify'
import { openStore } from 'kontiki'
import { config } from './config.ts'
import { api } from './http/api.ts'
import { probes } from './http/probes.ts'
import { machines } from './machines.ts'
import { Orders } from './orders.ts'
import { paymentProvider } from './payments.ts'

const stopping = new AbortController()
const stopRequested = once(stopping.signal, 'abort')
for (const name of ['SIGTERM', 'SIGINT']) process.once(name, () => stopping.abort())

// The load balancer is in a private network, and reports the client's address and protocol.
const app = Fastify({ logger: true, trustProxy: ['loopback', 'uniquelocal'] })
// A connection that stays open after its last response would delay `app.close()`.
app.addHook('onSend', async (_request, reply) => {
  if (stopping.signal.aborted) reply.header('connection', 'close')
})

// If your code blocks the event loop, add `thread: new URL('machines.ts', import.meta.url)`.
const store = await openStore({ ...config.cluster, machines })
store.server.on('warning', ({ code, text }) => app.log.warn({ code }, text))

try {
  // If a migration fails, this instance exits before it listens, and the deploy stops here.
  // If another instance stays down, a majority starts to serve after `missingVoterMs`.
  await store.ready({ signal: stopping.signal, missingVoterMs: config.missingVoterMs })

  const orders = new Orders(store)
  app.register(probes, { store, stopping: stopping.signal, logLevel: 'warn' })
  app.register(api, { store, orders, config })
  await app.listen(config.address)

  // The worker and the task continue through outages, and end when the store closes.
  const onError = (error: unknown) => app.log.error(error)
  const worker = orders.collectPayments(paymentProvider(config.paymentsUrl), onError)
  const nightly = store.every('expire-orders', '30 2 * * *', ({ time }) => orders.expire(time), {
    attempts: 5,
    timeLimit: '10m',
    onError,
  })
  await Promise.race([stopRequested, worker, nightly])

  // The readiness probe fails now. Requests keep arriving until the load balancer has noticed.
  await sleep(config.drainMs)
} catch (error) {
  if (!stopping.signal.aborted) throw error
} finally {
  await app.close() // waits for the running requests, which need the store
  await store.close() // returns unfinished jobs to the queue, and hands over the leadership
}
