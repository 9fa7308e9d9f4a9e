/** Reads the JSON of an HTTP request, within the limits for its size and its nesting. */
import type { CallClock } from 'kontiki/internal/api/calls/index.js'
import { runPaced } from '../engine/paced.ts'
import { malformedRequest, requestTooLarge } from './errors.ts'
import { parseJson } from './json-reader.ts'
import { requestBytesMax } from './limits.ts'

export async function readJson(request: Request, clock: CallClock): Promise<unknown> {
  checkSize(Number(request.headers.get('content-length')))
  const bytes = await readBytes(request)
  return await runPaced(clock, parseJson(bytes))
}

function checkSize(bytes: number): void {
  if (bytes > requestBytesMax) throw requestTooLarge(`${requestBytesMax} bytes`)
}

async function readBytes(request: Request): Promise<Uint8Array> {
  // Some clients pass a `Request` of node-fetch, whose body is not a web stream.
  const reader = request.body?.getReader?.()
  if (reader === undefined) {
    const bytes = new Uint8Array(await request.arrayBuffer())
    checkSize(bytes.length)
    return bytes
  }
  const chunks: Uint8Array[] = []
  let size = 0
  for (;;) {
    const { done, value } = await reader.read().catch(() => {
      throw malformedRequest('its body has ended early')
    })
    if (done) return Buffer.concat(chunks)
    size += value.length
    checkSize(size)
    chunks.push(value)
  }
}
