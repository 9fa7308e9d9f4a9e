/** Programs publish and subscribe. Their results are compared with the store's recorded writes. */
import { KontikiError } from 'kontiki/internal/base/errors.js'
import type { Channel } from 'kontiki/internal/store/channels/index.js'
import { StoreError } from 'kontiki/internal/store/protocol/index.js'
import type { Stage } from './stage.ts'

export const channelName = 'news'
const key = `_kontiki/channels/${channelName}/v1`

export interface Message {
  /** Identifies a program from its start to its end. */
  readonly sender: number
  /** Counts the calls of `publish` in all programs. */
  readonly number: number
}

interface StoredMessage extends Message {
  readonly revision: number
  readonly generation: number
}

export interface Subscriber {
  readonly finishing: AbortSignal
  readonly name: string
  work(ms: number): Promise<void>
}

interface Subscription {
  /** The position of the last message that it has reported, or after which it has resumed. */
  last: number | null
  /** The number of the first message that was published after the call of `subscribe`. */
  readonly firstNumber: number
  readonly sinceMs: number
}

export class Messages {
  readonly #stage: Stage
  readonly #stored: StoredMessage[] = []
  /** The numbers of the messages whose calls have failed with the outcome `notApplied`. */
  readonly #refused = new Set<number>()
  /** The ids that `publish` has returned, with the positions of their messages. */
  readonly #confirmed: { readonly id: string; readonly position: number }[] = []
  readonly #subscriptions = new Map<Subscriber, Subscription>()
  #readChanges = 0
  #nextNumber = 0

  constructor(stage: Stage) {
    this.#stage = stage
  }

  /** Checks the new writes: each sender's numbers rise, and no refused message is among them. */
  checkWrites(): void {
    const { changes } = this.#stage.history
    for (const { key: changed, value, revision, generation } of changes.slice(this.#readChanges)) {
      if (changed !== key || value === null) continue
      for (const { sender, number } of JSON.parse(value).messages as Message[]) {
        const previous = this.#stored.findLast((one) => {
          return one.sender === sender && one.generation === generation
        })
        const isLate = previous !== undefined && previous.number >= number
        this.#checkSender(isLate && `message ${number} is stored after ${previous.number}`)
        this.#checkSender(this.#refused.has(number) && `message ${number} was refused, and stored`)
        this.#stored.push({ sender, number, revision, generation })
      }
    }
    this.#readChanges = changes.length
  }

  async publish(channel: Channel<Message>, sender: number): Promise<void> {
    const number = this.#nextNumber++
    const sentAtMs = this.#stage.now
    try {
      const { id } = await channel.publish({ sender, number })
      const position = this.#positionOf(number)
      // A recovery applies the end of its log offline, where the history does not see it.
      if (position < 0 && this.#stage.hadRestore(sentAtMs)) return
      this.#checkSender(position < 0 && `message ${number} was confirmed, but not stored`)
      this.#confirmed.push({ id, position })
    } catch (error) {
      if (error instanceof KontikiError && error.outcome === 'notApplied') {
        this.#refused.add(number)
        const isStored = this.#positionOf(number) >= 0
        this.#checkSender(isStored && `message ${number} was stored, and refused`)
      }
      throw error
    }
  }

  /** Reads some messages, from now on or after a recent id. */
  async subscribe(channel: Channel<Message>, subscriber: Subscriber): Promise<void> {
    const stage = this.#stage
    const { random, now: sinceMs } = stage
    const resumed = random.chance(0.4) ? this.#confirmed.at(-random.integer(1, 20)) : undefined
    const subscription = { last: resumed?.position ?? null, firstNumber: this.#nextNumber, sinceMs }
    const slowMs = random.pick([0, 0, 30])
    let left = random.pick([3, 30, Infinity])
    this.#subscriptions.set(subscriber, subscription)
    try {
      for await (const { message } of channel.subscribe({
        after: resumed?.id,
        signal: subscriber.finishing,
      })) {
        const position = this.#positionOf(message.number)
        const problem = this.#problemOf(subscription, position)
        const report = `${subscriber.name} receives message ${message.number}`
        stage.check('subscribers miss nothing', problem && `${report} ${problem}`)
        subscription.last = position
        left -= 1
        if (left <= 0 && !stage.isSettling) break
        if (slowMs > 0) await subscriber.work(stage.drawMs(0, slowMs))
      }
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'compacted')) throw error
      const needed = this.#stored[subscription.last ?? -1]?.revision ?? 0
      const exists = stage.history.compactRevision <= needed && !stage.hadRestore(0)
      const problem = `${subscriber.name} gets compacted, but revision ${needed} exists`
      stage.check('subscribers miss nothing', exists && problem)
    } finally {
      this.#subscriptions.delete(subscriber)
    }
  }

  /** Returns a stored message that a program's open subscription has yet to report. */
  missingFor(subscriber: Subscriber): Message | undefined {
    const subscription = this.#subscriptions.get(subscriber)
    return subscription && this.#stored[this.#nextPositionOf(subscription)]
  }

  /** Returns the position of the first message that must be reported; -1 if there is none. */
  #nextPositionOf({ last, firstNumber, sinceMs }: Subscription): number {
    if (last !== null) return last + 1
    // A client's subscription needs right clocks, and belongs to the first cluster that answers.
    if (this.#stage.options.hasWrongClock || this.#stage.hadRestore(sinceMs)) return -1
    return this.#stored.findIndex(({ number }) => number >= firstNumber)
  }

  #problemOf(subscription: Subscription, position: number): string | null {
    const { last } = subscription
    if (position <= (last ?? -1)) return 'again, out of order, or without a write'
    if (last !== null && this.#stored[last]?.generation !== this.#stored[position]?.generation) {
      return 'without an error for the data that was replaced'
    }
    const next = this.#nextPositionOf(subscription)
    return next >= 0 && next < position ? `but not ${this.#stored[next]?.number}` : null
  }

  #positionOf(number: number): number {
    return this.#stored.findLastIndex((one) => one.number === number)
  }

  #checkSender(problem: string | false): void {
    this.#stage.check('messages are stored in order', problem)
  }
}
