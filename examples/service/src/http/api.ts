/** Assembles the HTTP API, and turns errors into responses. */
import type { FastifyError, FastifyInstance } from 'fastify'
import type { ShopStore } from '../machines.ts'
import type { Orders } from '../orders.ts'
import { eventStream } from './event-stream.ts'
import { orderRoutes } from './order-routes.ts'
import { rateLimit } from './rate-limit.ts'
import { addSessions } from './sessions.ts'

interface Options {
  store: ShopStore
  orders: Orders
  config: { sessionSecret: string; requestsPerMinute: number }
}

/** After these errors of Kontiki, the same request can succeed later or on another instance. */
const outages = new Set(['TIMEOUT', 'OVERLOADED', 'SESSION_EXPIRED', 'ANSWER_LOST', 'CLOSED'])

export async function api(app: FastifyInstance, { store, orders, config }: Options): Promise<void> {
  app.setErrorHandler<FastifyError>((error, request, reply) => {
    const status = outages.has(error.code) ? 503 : (error.statusCode ?? 500)
    if (status >= 500) request.log.error(error)
    reply.code(status).send({ error: status >= 500 ? 'please try again' : error.message })
  })

  await addSessions(app, store, config.sessionSecret)
  app.addHook('onRequest', rateLimit(store, config.requestsPerMinute))

  app.register(orderRoutes, { orders })
  app.register(eventStream, { orders })
  app.get('/trending', () => store.machines.trending.queries.items())
}
