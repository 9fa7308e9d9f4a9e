/** A user who logs in once, places one order after another, and follows the event stream. */
import { setTimeout as sleep } from 'node:timers/promises'
import { onTestFinished } from 'vitest'

export class Customer {
  readonly name: string
  /** The ids of the orders that the service has acknowledged. */
  readonly acknowledged: string[] = []
  /** The ids in the events about placed orders, in the order of their arrival. */
  readonly announced: string[] = []
  readonly failures: string[] = []
  readonly #url: string
  readonly #left = new AbortController()
  #cookie = ''
  #lastEventId = ''
  #orders = 0

  constructor(url: string, name: string) {
    this.#url = url
    this.name = name
    onTestFinished(() => this.#left.abort())
  }

  async begin(): Promise<void> {
    const login = await this.#send('POST', '/login', { user: this.name })
    this.#cookie = login.headers.get('set-cookie')?.split(';')[0] ?? ''
    void this.#follow(await this.#send('GET', '/events'))
    void this.#repeat(() => this.#order())
  }

  async get(path: string): Promise<Record<string, unknown>> {
    return (await (await this.#send('GET', path)).json()) as Record<string, unknown>
  }

  async #order(): Promise<void> {
    const id = String(++this.#orders)
    await this.#send('PUT', `/orders/${id}`, { item: 'tea', quantity: 1 })
    this.acknowledged.push(id)
    await this.get(`/orders/${id}`)
    await this.get('/trending')
  }

  /** Connects again whenever the stream ends, as a browser does. */
  async #follow(first: Response): Promise<void> {
    await this.#readEvents(first).catch((error) => this.failures.push(String(error)))
    await this.#repeat(async () => this.#readEvents(await this.#send('GET', '/events')))
  }

  async #readEvents({ body }: Response): Promise<void> {
    let rest = ''
    for await (const text of body?.pipeThrough(new TextDecoderStream()) ?? []) {
      const messages = (rest + text).split('\n\n')
      rest = messages.pop() ?? ''
      for (const message of messages) {
        this.#lastEventId = /^id: ?(.*)/m.exec(message)?.[1] ?? this.#lastEventId
        const { id, status } = JSON.parse(/^data: (.+)/m.exec(message)?.[1] ?? '{}')
        if (status === 'placed') this.announced.push(id)
      }
    }
  }

  async #repeat(action: () => Promise<void>): Promise<void> {
    while (!this.#left.signal.aborted) {
      await sleep(200)
      await action().catch((error) => this.failures.push(String(error)))
    }
  }

  async #send(method: string, path: string, body?: object): Promise<Response> {
    const headers = new Headers({ cookie: this.#cookie, 'content-type': 'application/json' })
    if (this.#lastEventId !== '') headers.set('last-event-id', this.#lastEventId)
    const options = { method, headers, body: body ? JSON.stringify(body) : null }
    const response = await fetch(this.#url + path, options)
    if (response.ok) return response
    throw new Error(`${method} ${path}: ${response.status} ${await response.text()}`)
  }
}
