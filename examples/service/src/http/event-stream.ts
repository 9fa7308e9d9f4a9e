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

/** The browser connects again after this time, so a stream does not long outlast its session. */
const streamMs = 50_000

const headers = {
  type: 'object',
  properties: { 'last-event-id': { type: 'integer', minimum: 0, maximum: 2 ** 52 } },
}

export async function eventStream(
  app: FastifyInstance,
  { events }: Pick<Orders, 'events'>,
): Promise<void> {
  // Without this hook, `app.close()` would wait for the open streams.
  const closing = new AbortController()
  app.addHook('preClose', async () => closing.abort())

  const options = { schema: { headers }, exposeHeadRoute: false }
  app.get<Resumed>('/events', options, async (request, reply) => {
    const user = requireUser(request)
    const currentId = await events.currentId(user)
    const after = request.headers['last-event-id'] ?? currentId
    const ended = new AbortController()
    finished(reply.raw, () => ended.abort())
    setTimeout(() => ended.abort(), streamMs).unref()
    const signal = AbortSignal.any([closing.signal, ended.signal])

    async function* messages(): AsyncGenerator<string> {
      // The browser needs an id even if the stream ends before the first event.
      yield `retry: 1000\nid: ${after}\n\n`
      try {
        for await (const { id, event } of events.subscribe(user, { after, signal })) {
          yield `id: ${id}\ndata: ${JSON.stringify(event)}\n\n`
        }
      } catch (error) {
        if (signal.aborted) return
        if (!(error instanceof StoreError && error.code === 'compacted')) throw error
        // Events may be missing, so the page must read its orders again.
        yield `event: reset\nid: ${currentId}\ndata:\n\n`
      }
    }

    return reply
      .type('text/event-stream')
      .headers({ 'cache-control': 'no-store', connection: 'close' })
      .send(Readable.from(messages()))
  })
}
