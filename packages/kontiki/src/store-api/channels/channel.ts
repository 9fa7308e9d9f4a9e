/**
 * Publish and subscribe. A channel is one key, and a write of that key carries some messages. A
 * subscription is a watch, so it reads from the store's history and has no buffer of its own.
 */
import { withSubject } from '../../base/errors.ts'
import { checkTime, KontikiError } from '../../client/index.ts'
import {
  checkSignal,
  knownOptions,
  type OperationSettings,
  operationOptions,
  paceMethods,
  quoted,
} from '../../library/index.ts'
import { strictJsonText } from '../../state-machine/index.ts'
import type { KeyValue } from '../../store/index.ts'
import { bytesOf, type StoreConnection } from '../connection/connection.ts'
import { StoreError } from '../connection/errors.ts'
import { consumerHasLeft, endWith, interruptible } from '../connection/interruptible.ts'
import { optional } from '../keys/keyspace.ts'
import { checkIdentifier } from '../queues/settings.ts'
import { decodeBatch, keyOfChannel, messageId, type Position, positionAfter } from './layout.ts'
import type { Outbox } from './outbox.ts'
import { type HeavySenderLimits, MessageSpace } from './space.ts'
import { gapError, startAt, startNow } from './start.ts'
import { readStats } from './stats.ts'

/** A message as a subscriber receives it. */
export interface ChannelMessage<Message> {
  /** The same for all subscribers. Pass it as `after` to resume. Do not sort by it. */
  readonly id: string
  /** The value that was published. */
  readonly message: Message
}

/** The settings of {@link Channel.subscribe}. */
export interface SubscribeSettings {
  /** Begins after the message with this id, or after this revision of the store. Default: now. */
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
    paceMethods(Channel.prototype, (self) => self.#connection.runtime)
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
   * one store arrive in the order of the calls, even if you do not await them. Messages that wait
   * share a write.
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
   * @example
   * ```ts
   * for await (const { id, message } of store.channel('chat').subscribe({ signal })) {
   *   console.log(id, message)
   * }
   * ```
   */
  subscribe(settings: SubscribeSettings = {}): AsyncGenerator<ChannelMessage<Message>, void> {
    const { after, signal } = knownOptions('subscribe', settings, ['after', 'signal'])
    checkSignal(signal)
    const connection = this.#connection
    const keys = { kind: 'key', key: bytesOf(this.#key) } as const
    const ended = new AbortController()
    const start =
      after === undefined || after === null
        ? startNow(connection, keys, ended.signal)
        : startAt(connection, positionAfter(after), ended.signal)
    const fromRevision = start.then(({ revision }) => revision)
    // The caller may never iterate, so the signal and the rejection must be handled here too.
    const forgetSignal = endWith(signal, ended)
    fromRevision.then(forgetSignal, forgetSignal)
    const changes = connection.changes(keys, fromRevision, ended.signal, (one) => one, 'new')
    return interruptible(this.#messagesOf(changes, start, signal, ended), ended)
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

  async *#messagesOf(
    changes: AsyncIterable<KeyValue>,
    starting: Promise<Position>,
    signal: AbortSignal | undefined,
    ended: AbortController,
  ): AsyncGenerator<ChannelMessage<Message>, void> {
    const forgetSignal = endWith(signal, ended)
    try {
      const start = await starting
      for await (const change of changes) {
        const isDeletion = change.createRevision === 0
        if (isDeletion) continue
        const revision = change.modRevision
        const { messages } = decodeBatch(change)
        const first = revision === start.revision ? start.skip : 0
        for (let index = first; index < messages.length; index++) {
          const id = messageId(revision, index, messages.length)
          yield { id, message: messages[index] as Message }
          this.#connection.closed.throwIfAborted()
          signal?.throwIfAborted()
        }
      }
    } catch (error) {
      if (error === consumerHasLeft) return
      const isRefused = error instanceof KontikiError && error.code === 'OVERLOADED'
      if (!(error instanceof StoreError || isRefused) || error === signal?.reason) throw error
      const cause = error.code === 'compacted' ? gapError() : error
      throw withSubject(cause, `subscribe to ${quoted(this.#name)}`)
    } finally {
      forgetSignal()
    }
  }
}
