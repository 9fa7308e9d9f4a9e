/**
 * A user's events as server-sent events. When an instance stops, the browser connects to another
 * instance, and continues after the last id that it has received.
 */
import { once } from 'node:events'
import { finished, PassThrough } from 'node:stream'
import type { FastifyInstance } from 'fastify'
import { type ChannelMessage, type Store, StoreError } from 'kontiki'
import type { Orders } from '../orders.ts'
import { formerEvents } from './former-events.ts'
import { requireUser } from './sessions.ts'

type Resumed = { Headers: { 'last-event-id'?: number } }

/** The browser connects again after this time, so a stream does not long outlast its session. */
const streamMs = 50_000

const headers = {
  type: 'object',
  properties: { 'last-event-id': { type: 'integer', minimum: 0, maximum: 2 ** 52 } },
}

export async function eventStream(
  app: FastifyInstance,
  { store, orders }: { store: Store; orders: Orders },
): Promise<void> {
  // Without this hook, `app.close()` would wait for the open streams.
  const closing = new AbortController()
  app.addHook('preClose', async () => closing.abort())

  const options = { schema: { headers }, exposeHeadRoute: false }
  app.get<Resumed>('/events', options, async (request, reply) => {
    const user = requireUser(request)
    const events = orders.eventsOf(user)
    const currentId = await events.currentId()
    const after = request.headers['last-event-id'] ?? currentId
    const ended = new AbortController()
    finished(reply.raw, () => ended.abort())
    setTimeout(() => ended.abort(), streamMs).unref()
    const signal = AbortSignal.any([closing.signal, ended.signal])

    const stream = new PassThrough()
    // The browser needs an id even if the stream ends before the first event.
    stream.write(`retry: 1000\nid: ${after}\n\n`)

    async function forward(source: AsyncIterable<ChannelMessage<unknown>>): Promise<void> {
      for await (const event of source) {
        signal.throwIfAborted()
        if (!stream.write(format(event))) await once(stream, 'drain', { signal })
      }
    }

    function end(error: Error): void {
      if (signal.aborted) stream.end()
      else if (error instanceof StoreError && error.code === 'compacted') {
        // Events may be missing, so the page must read its orders again.
        stream.end(`event: reset\nid: ${currentId}\ndata:\n\n`)
      } else stream.destroy(error)
      ended.abort()
    }

    Promise.all([
      forward(events.subscribe({ after, signal })),
      forward(formerEvents(store, user, { after, signal })),
    ]).catch(end)

    return reply
      .type('text/event-stream')
      .headers({ 'cache-control': 'no-store', connection: 'close' })
      .send(stream)
  })
}

/**
 * Every version of this route accepts only integers as ids. Of the events that share a write, only
 * the last has such an id, so a browser that disconnects between them receives them all again.
 */
function format({ id, message }: ChannelMessage<unknown>): string {
  const idLine = /^\d+$/.test(id) ? `id: ${id}\n` : ''
  return `${idLine}data: ${JSON.stringify(message)}\n\n`
}
