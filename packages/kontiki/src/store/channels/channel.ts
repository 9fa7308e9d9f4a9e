/**
 * Publish and subscribe. A channel is one key, and a write of that key carries some messages. A
 * subscription is a watch, so it reads from the store's history and has no buffer of its own.
 *
 * The history already provides one order, resumption on any member, permissions, and an error for a
 * gap, so the servers need no code for channels. Messages outside the log would need no disk, but
 * would have none of that. A put for each message would cost a record and an event for each.
 */

import { checkSignal, type OperationSettings, operationOptions } from '../../api/calls/index.ts'
import { paceMethods } from '../../api/runtime/index.ts'
import { quoted } from '../../api/settings/index.ts'
import { withSubject } from '../../base/errors.ts'
import { knownOptions } from '../../base/options.ts'
import { checkTime } from '../../consensus/client/index.ts'
import { strictJsonText } from '../../consensus/state-machine/index.ts'
import type { StoreConnection } from '../connection/index.ts'
import { optional } from '../keys/index.ts'
import { checkIdentifier } from '../queues/index.ts'
import { keyOfChannel, positionAfter } from './layout.ts'
import type { Outbox } from './outbox.ts'
import { type HeavySenderLimits, MessageSpace } from './space.ts'
import { readStats } from './stats.ts'
import { type ChannelSubscription, Subscription } from './subscription.ts'

/** The settings of {@link Channel.subscribe}. */
export interface SubscribeSettings {
  /** Begins after this id of a message, `position` or revision of the store. Default: now. */
  readonly after?: string | number | null | undefined
  /** Ends the subscription. The loop then throws the signal's reason. */
  readonly signal?: AbortSignal | undefined
}

/** Returns a separate budget for some messages of a channel; null for other objects. */
export let createMessageSpace: (channel: object, limits: HeavySenderLimits) => MessageSpace | null

/** Carries JSON messages between all clients of a store. `store.channel` returns it. */
export class Channel<Message = unknown> {
  readonly #connection: StoreConnection
  readonly #outbox: Outbox
  readonly #name: string
  readonly #key: string

  static {
    createMessageSpace = (channel, limits) => {
      return #connection in channel ? new MessageSpace(channel.#connection, limits) : null
    }
    paceMethods(Channel.prototype, (self) => self.#connection.runtime, ['subscribe'])
  }

  /** @internal */
  constructor(connection: StoreConnection, outbox: Outbox, name: string) {
    checkIdentifier('name', name)
    this.#connection = connection
    this.#outbox = outbox
    this.#name = name
    this.#key = keyOfChannel(name)
  }

  /**
   * Sends a message to all subscribers, and resolves when a majority has stored it. The messages of
   * one store to one channel arrive in the order of the calls, even if you do not await them.
   * Messages that wait share a write.
   *
   * @example
   * ```ts
   * await store.channel('chat').publish({ text: 'hello' })
   * ```
   */
  async publish(message: Message, settings?: OperationSettings): Promise<{ id: string }> {
    const known = optional('publish', settings, operationOptions)
    const { timeoutMs = this.#connection.timeoutMs, signal } = known ?? {}
    checkTime('timeoutMs', timeoutMs)
    checkSignal(signal)
    const send = (): Promise<{ id: string }> =>
      new Promise((resolve, reject) => {
        const json = strictJsonText(message, 'message')
        this.#outbox.add({ key: this.#key, json, timeoutMs, signal, resolve, reject })
      })
    try {
      return await (this.#connection.spans?.publish(this.#name, send) ?? send())
    } catch (error) {
      throw withSubject(error, `publish to ${quoted(this.#name)}`)
    }
  }

  /**
   * Reports the messages that are published from now on, even if the iteration starts later. All
   * subscribers get the same sequence. If messages may be missing, the iteration throws a
   * {@link StoreError} with the code `compacted`.
   *
   * Without `after`, a client, a worker process or a member that has just started finds its
   * beginning by timestamps. It can miss a message of its first moments if the sender's clock is
   * over half a second behind, or if `historyMs` is under a minute. If its member's host fails, a
   * client that makes no other calls receives its messages up to 15 seconds late.
   *
   * @example
   * ```ts
   * for await (const { id, message } of store.channel('chat').subscribe({ signal })) {
   *   console.log(id, message)
   * }
   * ```
   */
  subscribe(settings: SubscribeSettings = {}): ChannelSubscription<Message> {
    const { after, signal } = knownOptions('subscribe', settings, ['after', 'signal'])
    checkSignal(signal)
    const from = after === undefined || after === null ? null : positionAfter(after)
    return new Subscription(this.#connection, this.#name, from, signal)
  }

  /**
   * Returns an id that separates the past messages from the future ones. A subscriber can resume
   * after it, even if it has not received any message.
   *
   * @example
   * ```ts
   * const after = await store.channel('chat').currentId()
   * ```
   */
  async currentId(settings: OperationSettings = {}): Promise<string> {
    const known = knownOptions('currentId', settings, operationOptions)
    return String((await readStats(this.#connection, known)).revision)
  }
}
