// Forwards a channel to a browser as server-sent events, with Node's HTTP server or Express.
// `EventSource` reconnects by itself, and sends its last id in the header `Last-Event-ID`, so it
// can resume on another instance. On the event `reset`, the page must load its data again.
import { once } from 'node:events'

/**
 * Resolves when the stream has ended. Catch its errors as in any route: for example, a malformed
 * header throws `INVALID_OPTION`.
 * @param {import('kontiki').Channel} channel
 * @param {import('node:http').IncomingMessage} request
 * @param {import('node:http').ServerResponse} response
 */
export async function streamEvents(channel, request, response, { renewalMs = 15_000 } = {}) {
  const left = new AbortController()
  response.on('close', () => left.abort())
  const { signal } = left
  const now = await channel.currentId()
  const after = String(request.headers['last-event-id'] ?? now)
  const messages = channel.subscribe({ after, signal })

  response.writeHead(200, { 'content-type': 'text/event-stream' })
  // The id of the last message leaves the store's history, so a quiet browser needs newer ones.
  const sendPosition = () => response.write(`id: ${messages.position}\n\n`)
  sendPosition()
  const timer = setInterval(sendPosition, renewalMs)
  try {
    for await (const { id, message } of messages) {
      const hasRoom = response.write(`id: ${id}\ndata: ${JSON.stringify(message)}\n\n`)
      if (!hasRoom) await once(response, 'drain', { signal })
    }
  } catch (error) {
    const { code } = /** @type {{ code?: string }} */ (error)
    if (code === 'compacted') response.write(`event: reset\nid: ${now}\ndata:\n\n`)
    else if (!signal.aborted && code !== 'CLOSED') throw error
  } finally {
    clearInterval(timer)
    response.end()
  }
}
