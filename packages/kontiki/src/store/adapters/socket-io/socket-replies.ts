/**
 * Sends a server's replies to `fetchSockets`. They are far larger than their requests, so they have
 * their own budget in the store, and leave in small rounds. Broadcasts then neither lack space nor
 * wait behind many replies.
 */
import { copyError, KontikiError } from '../../../base/errors.ts'
import { Fifo } from '../../../base/fifo.ts'
import { createMessageSpace, type MessageSpace } from '../../channels/index.ts'
import { StoreError } from '../../protocol/index.ts'
import type { Envelope, MessageData } from './messages.ts'

/** A message holds this many sockets even if each has 8 KB of headers and data. */
const socketsPerMessage = 100

/** The share of a round for small replies, and for large ones. The last message may exceed it. */
const roundMax = { sockets: 500, bytes: 256 * 1024 }

/** The limit for the sockets of all unsent replies. A single reply may exceed it. */
const waitingSocketsMax = 250_000

/** Half of the channel's own limits, so that replies are refused long before broadcasts. */
const budget = { shareOfFreeSpace: 1 / 16, shareOfQuota: 1 / 4 }

/** A message up to this size needs no budget. It costs little more than a request and a refusal. */
const smallMessageBytesMax = 2048

const remedy =
  'call fetchSockets less often or for smaller rooms, and count sockets with serverSideEmitWithAck'

/** One reply, and the way to its requester. */
export interface Reply {
  readonly sockets: readonly unknown[]
  /** How long the requester waits. */
  readonly timeoutMs: number
  encode(part: MessageData): Envelope
  publish(envelope: Envelope): Promise<unknown>
  /** Sends the reason why the rest of the reply will not follow. */
  refuse(error: unknown): void
}

interface Pending {
  readonly reply: Reply
  readonly deadlineMs: number
  /** The index of the first socket that is not encoded yet. */
  next: number
}

/** One message of a reply. */
interface Part {
  readonly pending: Pending
  readonly envelope: Envelope
  /** The size that counts towards the budget. */
  readonly bytes: number
}

export class SocketReplies {
  readonly #space: MessageSpace | null
  /** The replies with one message. In their own queue, they do not wait for large ones. */
  readonly #small = new Fifo<Pending>()
  readonly #large = new Fifo<Pending>()
  /** The partly sent replies. They go first, or a burst would spend the budget on fragments. */
  readonly #started = new Fifo<Pending>()
  #waitingSockets = 0
  #isSending = false

  constructor(channel: object) {
    this.#space = createMessageSpace(channel, budget)
  }

  add(reply: Reply): void {
    const count = reply.sockets.length
    const isLarge = count > socketsPerMessage
    if (isLarge && this.#waitingSockets > 0 && this.#waitingSockets + count > waitingSocketsMax) {
      const problem = `replies with ${this.#waitingSockets} sockets are waiting: ${remedy}`
      reply.refuse(new KontikiError('OVERLOADED', 'notApplied', problem))
      return
    }
    this.#waitingSockets += count
    const queue = isLarge ? this.#large : this.#small
    queue.push({ reply, deadlineMs: performance.now() + reply.timeoutMs, next: 0 })
    if (!this.#isSending) void this.#sendAll()
  }

  async #sendAll(): Promise<void> {
    this.#isSending = true
    while (this.#small.length + this.#started.length + this.#large.length > 0) {
      const parts = [...this.#take([this.#small]), ...this.#take([this.#started, this.#large])]
      const bytes = parts.reduce((sum, part) => sum + part.bytes, 0)
      try {
        if (bytes > 0) await this.#space?.refresh(bytes)
        await Promise.all(parts.map((part) => this.#send(part)))
      } catch (error) {
        for (const { pending } of parts) this.#refuse(pending, error)
      }
    }
    this.#isSending = false
  }

  /** Takes one message from each of the next replies of these queues. */
  #take(queues: readonly Fifo<Pending>[]): Part[] {
    const parts: Part[] = []
    let roundSockets = 0
    let roundBytes = 0
    while (roundSockets < roundMax.sockets && roundBytes < roundMax.bytes) {
      const pending = queues.find((queue) => queue.length > 0)?.shift()
      if (pending === undefined) break
      if (performance.now() > pending.deadlineMs) {
        this.#forget(pending)
        continue
      }
      const all = pending.reply.sockets
      const sockets = all.slice(pending.next, pending.next + socketsPerMessage)
      pending.next += sockets.length
      try {
        const envelope = pending.reply.encode({ sockets, hasMore: pending.next < all.length })
        const bytes = Buffer.byteLength(JSON.stringify(envelope))
        roundBytes += bytes
        parts.push({ pending, envelope, bytes: bytes > smallMessageBytesMax ? bytes : 0 })
      } catch (error) {
        this.#refuse(pending, error)
      }
      roundSockets += Math.max(sockets.length, 1)
    }
    return parts
  }

  /** Sends a part, and queues the rest of its reply. Never rejects. */
  async #send({ pending, envelope, bytes }: Part): Promise<void> {
    try {
      if (bytes > 0) this.#spend(bytes)
      await pending.reply.publish(envelope)
    } catch (error) {
      this.#refuse(pending, error)
      return
    }
    if (pending.next < pending.reply.sockets.length) this.#started.push(pending)
    else this.#forget(pending)
  }

  #spend(bytes: number): void {
    if (this.#space === null) return
    if (this.#space.problemWith(bytes) !== null) {
      const problem = `replies exceed their budget in the store: raise the quota, or ${remedy}`
      throw copyError(new StoreError('noSpace'), problem)
    }
    this.#space.countWrite(bytes)
  }

  #refuse(pending: Pending, error: unknown): void {
    this.#forget(pending)
    pending.reply.refuse(error)
  }

  #forget({ reply }: Pending): void {
    this.#waitingSockets -= reply.sockets.length
  }
}
