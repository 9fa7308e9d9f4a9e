/** JSON over HTTPS with a client's certificate, for the API server and for etcd's gateway. */
import type { IncomingMessage } from 'node:http'
import { Agent, request } from 'node:https'
import { text } from 'node:stream/consumers'

export interface Identity {
  readonly ca: Buffer
  readonly cert: Buffer
  readonly key: Buffer
}

/** The API server gives up after a minute. */
const silenceMs = 70_000

/** The status with which the API server reports that the history is compacted. */
export const gone = 410

export class Refusal extends Error {
  override readonly name = 'Refusal'
  readonly status: number
  readonly body: string

  constructor(request: string, status: number, body: string) {
    super(`${request}: ${status} ${body}`)
    this.status = status
    this.body = body
  }
}

export class HttpsClient {
  readonly #url: string
  readonly #agent: Agent

  constructor(url: string, identity: Identity) {
    this.#url = url
    this.#agent = new Agent({ ...identity, keepAlive: true })
  }

  /** Resolves when a response begins. Rejects with a {@link Refusal} if it reports a failure. */
  async open(method: string, path: string, body?: object): Promise<IncomingMessage> {
    const headers = { 'content-type': 'application/json' }
    const options = { method, headers, agent: this.#agent, timeout: silenceMs }
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const sent = request(this.#url + path, options, resolve).on('error', reject)
      sent.on('timeout', () => sent.destroy(new Error(`${method} ${path}: no answer`)))
      sent.end(JSON.stringify(body))
    })
    const status = response.statusCode ?? 0
    if (status < 300) return response
    throw new Refusal(`${method} ${path}`, status, await text(response))
  }

  async text(method: string, path: string, body?: object): Promise<string> {
    return text(await this.open(method, path, body))
  }

  async json<Answer>(method: string, path: string, body?: object): Promise<Answer> {
    return JSON.parse(await this.text(method, path, body))
  }
}
