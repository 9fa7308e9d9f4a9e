/**
 * A user's events as server-sent events. When an instance stops, the browser connects to another
 * instance, and continues after the last id that it has received.
 */
import { finished, Readable } from 'node:stream'
import type { FastifyInstance } from 'fastify'
import { StoreError } from 'kontiki'
import type { Orders } from '../orders.ts'
import { requireUser } from './sessions.ts'

type Resumed = { Headers: { 'last-event-id'?: number } }

const headers = {
  type: 'object',
  properties: { 'last-event-id': { type: 'integer', minimum: 0, maximum: 2 ** 52 } },
}

export async function eventStream(
  app: FastifyInstance,
  { events }: Pick<Orders, 'events'>,
): Promise<void> {
  // A stream never ends by itself, so `app.close()` would wait forever.
  const closing = new AbortController()
  app.addHook('preClose', async () => closing.abort())

  app.get<Resumed>('/events', { schema: { headers }, exposeHeadRoute: false }, (request, reply) => {
    const disconnected = new AbortController()
    finished(reply.raw, () => disconnected.abort())
    const signal = AbortSignal.any([closing.signal, disconnected.signal])
    const after = request.headers['last-event-id']
    const subscription = events.subscribe(requireUser(request), { after, signal })
    return reply
      .type('text/event-stream')
      .headers({ 'cache-control': 'no-store', connection: 'close' })
      .send(Readable.from(format(subscription, signal)))
  })
}

async function* format(
  subscription: AsyncIterable<{ id: number; event: unknown }>,
  signal: AbortSignal,
): AsyncGenerator<string> {
  yield 'retry: 1000\n\n'
  try {
    for await (const { id, event } of subscription) {
      yield `id: ${id}\ndata: ${JSON.stringify(event)}\n\n`
    }
  } catch (error) {
    if (signal.aborted) return
    if (!(error instanceof StoreError && error.code === 'compacted')) throw error
    // Events may be missing, so the page must reload its orders. The empty id clears the old id.
    yield 'event: reset\nid:\ndata:\n\n'
  }
}
