/** A client of etcd's JSON gateway for tests. */
import { once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import { createInterface } from 'node:readline'
import { json } from 'node:stream/consumers'
import { onTestFinished } from 'vitest'

/** Any parsed JSON. The tests check its shape. */
export type Parsed = ReturnType<typeof JSON.parse>

type HeaderValues = Readonly<Record<string, string>>

export function base64(text: string): string {
  return Buffer.from(text).toString('base64')
}

export const allKeys = { key: 'AA==', range_end: 'AA==' } as const

export class JsonClient {
  readonly url: string

  constructor(port: number) {
    this.url = `http://127.0.0.1:${port}`
  }

  /** Sends an object, or a text as it is. Resolves when the response begins. */
  async open(path: string, body: unknown, headers: HeaderValues = {}): Promise<IncomingMessage> {
    const sent = request(`${this.url}/v3/${path}`, { method: 'POST', headers, agent: false })
    sent.end(typeof body === 'string' ? body : JSON.stringify(body))
    const [response] = await once(sent, 'response')
    // Reading the response fails too.
    sent.on('error', () => {})
    return response
  }

  /** Returns the response with its status. */
  async post(path: string, body: unknown, headers: HeaderValues = {}): Promise<Parsed> {
    const response = await this.open(path, body, headers)
    return { status: response.statusCode, ...((await json(response)) as object) }
  }

  /** Throws if the response is an error. */
  async call(path: string, body: unknown = {}): Promise<Parsed> {
    const { status, ...response } = await this.post(path, body)
    if (status !== 200) throw new Error(`${path}: ${JSON.stringify(response)}`)
    return response
  }

  put(key: string, value: string, more: object = {}): Promise<Parsed> {
    return this.call('kv/put', { key: base64(key), value: base64(value), ...more })
  }

  /** Returns a function that reads the next message of a stream, or null after the last one. */
  async stream(path: string, body: unknown): Promise<() => Promise<Parsed>> {
    const input = await this.open(path, body)
    const reader = createInterface({ input }).on('error', () => {})
    const lines = reader[Symbol.asyncIterator]()
    onTestFinished(() => void input.destroy())
    return async () => JSON.parse((await lines.next()).value ?? 'null')
  }
}
