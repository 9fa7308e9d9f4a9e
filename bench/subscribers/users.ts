/** The users who come and go, and the sender of their messages. Each user has its own channel. */
import { setTimeout as delay } from 'node:timers/promises'
import { Histogram } from '../load/histogram.mjs'
import type { Broker } from './brokers.ts'
import { channelName, Deliveries, hostNowMs } from './deliveries.ts'
import type { Changes, News } from './subscriber-client.ts'

/** Messages, and subscriptions that end and begin, per second. */
export interface Rates {
  readonly messages: number
  readonly churn: number
}

/** The numbers of messages that a load has published, and of subscriptions that it has replaced. */
export interface Offered {
  readonly messages: number
  readonly replaced: number
}

/** The clients get their changes, and report their messages, at this interval. */
const roundMs = 40

const batchSize = 5000
const arrivalMsMax = 60_000

export class Users {
  readonly deliveries = new Deliveries()
  /** The errors of subscriptions and of `publish`. */
  readonly errors: string[] = []
  readonly #broker: Broker
  readonly #text: string
  /** The channel of each user. A user's position also selects its client. */
  readonly #channels: number[] = []
  /** The users whose new subscription the client has not confirmed yet. */
  readonly #arriving = new Set<number>()
  #delays = new Histogram()
  #lastChannel = 0
  #lastNote = 0

  constructor(broker: Broker, payloadBytes: number) {
    this.#broker = broker
    this.#text = 'x'.repeat(payloadBytes)
  }

  get count(): number {
    return this.#channels.length
  }

  /** Adds users. Resolves when the servers hold their subscriptions. */
  async add(count: number): Promise<void> {
    const total = this.#channels.length + count
    while (this.#channels.length < total) {
      const first = this.#channels.length
      const length = Math.min(batchSize, total - first)
      const users = Array.from({ length }, (_, at) => first + at)
      await this.#replace(users)
      await this.#broker.waitForSubscriptions(this.#channels.length)
    }
  }

  /** Removes all users. Resolves when the servers hold no subscription. */
  async removeAll(): Promise<void> {
    const channels = this.#channels.splice(0)
    await this.#askClients((isOwn) => ({
      ending: channels.filter((_, user) => isOwn(user)),
      beginning: [],
    }))
    await this.#broker.waitForSubscriptions(0)
  }

  /** Offers a load until `ended`, however slow the system is. Then waits for the messages. */
  async offer(rates: Rates, ended: Promise<unknown>, delays: Histogram): Promise<Offered> {
    let isOver = false
    const ending = ended.finally(() => {
      isOver = true
    })
    this.#delays = delays
    const [messages, replaced] = await Promise.all([
      this.#publish(rates.messages, () => isOver),
      this.#churn(rates.churn, () => isOver),
      ending,
    ])
    const untilMs = performance.now() + arrivalMsMax
    while (!this.deliveries.areComplete && performance.now() < untilMs) {
      await delay(roundMs)
      await this.#replace([])
    }
    return { messages, replaced }
  }

  async #publish(perSecond: number, isOver: () => boolean): Promise<number> {
    const startMs = performance.now()
    const calls: Promise<unknown>[] = []
    while (perSecond > 0 && !isOver()) {
      while (calls.length < (perSecond * (performance.now() - startMs)) / 1000) {
        const user = this.#chooseUser(() => true)
        if (user === null) break
        calls.push(this.#send(this.#channels[user] as number))
      }
      await delay(1)
    }
    await Promise.all(calls)
    return calls.length
  }

  #send(channel: number): Promise<unknown> {
    const note = { number: ++this.#lastNote, sentMs: hostNowMs(), text: this.#text }
    this.deliveries.expect(channel, note.number)
    const sending = this.#broker.publish(channelName(channel), note)
    return sending.catch((error) => {
      this.deliveries.excuse(channel, note.number)
      this.errors.push(String(error))
    })
  }

  /** A user stays while a message is on its way to it, so every message must arrive. */
  async #churn(perSecond: number, isOver: () => boolean): Promise<number> {
    const startMs = performance.now()
    const rounds: Promise<unknown>[] = []
    let replaced = 0
    while (!isOver()) {
      const users: number[] = []
      while (replaced < (perSecond * (performance.now() - startMs)) / 1000) {
        const user = this.#chooseUser((channel) => !this.deliveries.isAwaited(channel))
        if (user === null) break
        this.#arriving.add(user)
        users.push(user)
        replaced++
      }
      rounds.push(this.#replace(users).catch((error) => this.errors.push(String(error))))
      await delay(roundMs)
    }
    await Promise.all(rounds)
    return replaced
  }

  /** Returns a random user with a confirmed subscription, or null if few users are suitable. */
  #chooseUser(isSuitable: (channel: number) => boolean): number | null {
    for (let attempt = 0; attempt < 100; attempt++) {
      const user = Math.floor(Math.random() * this.#channels.length)
      if (!this.#arriving.has(user) && isSuitable(this.#channels[user] as number)) return user
    }
    return null
  }

  /** Ends the subscriptions of these users, if they have any, and gives each a new channel. */
  async #replace(users: readonly number[]): Promise<void> {
    await this.#askClients((isOwn) => {
      const own = users.filter(isOwn)
      const ending = own.flatMap((user) => this.#channels[user] ?? [])
      for (const user of own) this.#channels[user] = ++this.#lastChannel
      return { ending, beginning: own.map((user) => this.#channels[user] as number) }
    })
    for (const user of users) this.#arriving.delete(user)
  }

  async #askClients(changesOf: (isOwn: (user: number) => boolean) => Changes): Promise<void> {
    const { clients } = this.#broker
    const ask = async (_: unknown, client: number): Promise<void> => {
      const changes = changesOf((user) => user % clients.members.length === client)
      const { receipts, errors } = await clients.ask<News>(client, 'change', changes)
      for (const receipt of receipts) {
        this.deliveries.receive(receipt)
        this.#delays.record(receipt.delayMs)
      }
      for (const error of errors) this.errors.push(error)
    }
    await Promise.all(clients.members.map(ask))
  }
}
