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

export const appKeys = { key: 'YXBwLw==', range_end: 'YXBwMA==' } as const

export function passwordOf(user: string): string {
  return `pässword:of ${user}`
}

export class JsonClient {
  readonly url: string
  readonly #headers: HeaderValues

  constructor(port: number, headers: HeaderValues = {}) {
    this.#headers = headers
    this.url = `http://127.0.0.1:${port}`
  }

  /** Sends an object, or a text as it is. Resolves when the response begins. */
  async open(path: string, body: unknown, more: HeaderValues = {}): Promise<IncomingMessage> {
    const headers = { ...this.#headers, ...more }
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

  /** Returns a client with the token of a user, for this member or the one at a port. */
  async logIn(name: string, port = Number(new URL(this.url).port)): Promise<JsonClient> {
    const { token } = await this.call('auth/authenticate', { name, password: passwordOf(name) })
    return new JsonClient(port, { authorization: token })
  }

  /** Enables access control, with the users `root` and `app`. That may use the keys in `app/`. */
  async enableUsers(): Promise<void> {
    for (const name of ['root', 'app']) {
      await this.call('auth/role/add', { name })
      await this.call('auth/user/add', { name, password: passwordOf(name) })
      await this.call('auth/user/grant', { user: name, role: name })
    }
    await this.call('auth/role/grant', { name: 'app', perm: { permType: 'READWRITE', ...appKeys } })
    await this.call('auth/enable')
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
