/** Turns the writes of a channel's key into messages. */

import { quoted } from '../../api/settings/index.ts'
import { KontikiError, withSubject } from '../../base/errors.ts'
import type { StoreConnection } from '../connection/index.ts'
import { bytesOf, StoreError } from '../protocol/index.ts'
import { ChangeIterator, type ChangeReader } from '../watches/index.ts'
import { decodeBatch, idBefore, keyOfChannel, messageId, type Position } from './layout.ts'
import { gapError, startAt, startNow } from './start.ts'

/** A message as a subscriber receives it. */
export interface ChannelMessage<Message> {
  /** The same for all subscribers. Pass it as `after` to resume. Do not sort by it. */
  readonly id: string
  /** The value that was published. */
  readonly message: Message
}

/** The messages of a channel, as {@link Channel.subscribe} returns them. */
export interface ChannelSubscription<Message = unknown>
  extends AsyncGenerator<ChannelMessage<Message>, void> {
  /**
   * The id to pass as `after`, in order to continue with the first message that this iterator has
   * not returned. It stays recent while the loop waits on a quiet channel, whereas the last
   * message's id grows too old to resume from. It can be read after the end too. Without `after`,
   * it is undefined until the subscription has found its start.
   */
  readonly position?: string | undefined
}

export class Subscription<Message>
  extends ChangeIterator<ChannelMessage<Message>>
  implements ChannelSubscription<Message>
{
  readonly #name: string
  /** The position of the next message of `#batch`. Without a batch, the last such position. */
  #next: Position | null
  /** The messages of one write, while some of them have not been returned. */
  #batch: readonly unknown[] | null = null

  constructor(
    connection: StoreConnection,
    name: string,
    from: Position | null,
    signal: AbortSignal | undefined,
  ) {
    const keys = { kind: 'key', key: bytesOf(keyOfChannel(name)) } as const
    const start = (ended: AbortSignal): Promise<number> => {
      return from === null ? startNow(connection, keys, ended) : startAt(connection, from, ended)
    }
    super(connection, { keys, start, watchClass: 'new', signal })
    this.#name = name
    this.#next = from
  }

  get position(): string | undefined {
    const next = this.#next
    const revision = this.#batch === null ? this.nextRevision : null
    if (revision !== null && revision !== next?.revision) return idBefore({ revision, skip: 0 })
    return next === null ? undefined : idBefore(next)
  }

  override next(): Promise<IteratorResult<ChannelMessage<Message>, void>> {
    this.paceNextCall()
    return super.next()
  }

  protected take(reader: ChangeReader): ChannelMessage<Message> | null {
    reader.throwIfEnded()
    while (this.#batch === null) {
      const change = reader.take(this)
      if (change === null) return null
      const isDeletion = change.createRevision === 0
      if (isDeletion) continue
      const revision = change.modRevision
      const skip = revision === this.#next?.revision ? this.#next.skip : 0
      const { messages } = decodeBatch(change)
      this.#next = { revision, skip }
      if (skip < messages.length) this.#batch = messages
    }
    const batch = this.#batch
    const { revision, skip } = this.#next as Position
    this.#next = { revision, skip: skip + 1 }
    if (skip + 1 === batch.length) this.#batch = null
    return { id: messageId(revision, skip, batch.length), message: batch[skip] as Message }
  }

  protected override explain(error: unknown): unknown {
    const isRefused = error instanceof KontikiError && error.code === 'OVERLOADED'
    if (!(error instanceof StoreError || isRefused)) return error
    const cause = error.code === 'compacted' ? gapError() : error
    return withSubject(cause, `subscribe to ${quoted(this.#name)}`)
  }
}
