/**
 * Keeps the messages of one connection from filling the store. A heavy sender is refused first. A
 * light sender continues, so neither a flood nor a busy queue silences the other instances.
 */
import { Fifo } from '../../base/fifo.ts'
import type { StoreConnection } from '../connection/index.ts'
import { readStats } from './stats.ts'

/** Fractions of the quota. */
const shares = {
  /** Above this size without the history, all senders are refused. Jobs may use 80 %. */
  data: 0.75,
  /** Above this size, all senders are refused. Queues pause at 95 %. */
  total: 0.9,
  /** The largest write. All instances can make one at the same time, unseen by each other. */
  write: 1 / 32,
  /** A sender reads the store's size again after it has written this much. */
  unchecked: 1 / 256,
}

/** Decides which senders are heavy, and when they are refused. */
export interface HeavySenderLimits {
  /** A sender is heavy if its messages in the history exceed this fraction of the free space. */
  readonly shareOfFreeSpace: number
  /** Heavy senders are refused if the store exceeds this fraction of its quota. */
  readonly shareOfQuota: number
}

/** At two thirds of the quota, the history would be shortened. */
const defaultLimits: HeavySenderLimits = { shareOfFreeSpace: 1 / 8, shareOfQuota: 0.5 }

const uncheckedBytesMax = 1024 * 1024
const statsAgeMsMax = 1000
const ownCopy = { consistency: 'stale', timeoutMs: 200 } as const

export class MessageSpace {
  readonly #connection: StoreConnection
  readonly #heavy: HeavySenderLimits
  #stats = { revision: 0, compactRevision: 0, bytes: 0, historyBytes: 0, quotaBytes: 0 }
  #readAtMs = -Infinity
  /** The bytes written since the last linearizable read, which `#stats` may lack. */
  #uncheckedBytes = 0
  /** The earlier writes that are still in the history: their size up to each of some revisions. */
  readonly #retained = new Fifo<{ readonly revision: number; readonly bytes: number }>()
  #retainedBytes = 0

  constructor(connection: StoreConnection, heavy: HeavySenderLimits = defaultLimits) {
    this.#connection = connection
    this.#heavy = heavy
  }

  /** The bytes that may be written between two linearizable reads of the store's size. */
  get stepBytes(): number {
    return Math.min(uncheckedBytesMax, shares.unchecked * this.#stats.quotaBytes)
  }

  /** Reads the store's size, if a write of this size needs that. Waits through an outage. */
  async refresh(bytes: number): Promise<void> {
    const connection = this.#connection
    if (this.#uncheckedBytes + bytes <= this.stepBytes && this.problemWith(bytes) === null) {
      if (connection.runtime.now() - this.#readAtMs <= statsAgeMsMax) return
      if ((await this.#readOwnCopy()) && this.problemWith(bytes) === null) return
    }
    this.#stats = await readStats(connection, { timeoutMs: Infinity })
    this.#readAtMs = connection.runtime.now()
    this.#updateRetained()
  }

  /** Returns why a write of this size must be refused, or null. */
  problemWith(bytes: number): string | null {
    const { quotaBytes, historyBytes } = this.#stats
    const totalBytes = this.#stats.bytes + this.#uncheckedBytes + bytes
    const ownBytes = this.#retainedBytes + this.#uncheckedBytes + bytes
    if (bytes > shares.write * quotaBytes) {
      return `a message may take 1/${1 / shares.write} of the store's quota: send a smaller one`
    }
    if (totalBytes - historyBytes > shares.data * quotaBytes) {
      return `keys and jobs use ${100 * shares.data} % of the store's quota: delete some`
    }
    const isHeavy = ownBytes > this.#heavy.shareOfFreeSpace * (quotaBytes - totalBytes)
    const share = isHeavy ? this.#heavy.shareOfQuota : shares.total
    if (totalBytes <= share * quotaBytes) return null
    return (
      `the store and its history would use more than ${100 * share} % of the quota: ` +
      'publish less, wait until old messages have left the history'
    )
  }

  countWrite(bytes: number): void {
    this.#uncheckedBytes += bytes
  }

  /** Saves a member the round trip. Returns false if its copy cannot answer. */
  async #readOwnCopy(): Promise<boolean> {
    const connection = this.#connection
    if (!connection.isMemberWithLeader) return false
    const stats = await readStats(connection, ownCopy).catch(() => null)
    if (stats === null || stats.revision < this.#stats.revision) return false
    this.#stats = stats
    this.#readAtMs = connection.runtime.now()
    return true
  }

  /** Records the writes since the last read, and forgets those that have left the history. */
  #updateRetained(): void {
    const { revision, compactRevision } = this.#stats
    if (this.#uncheckedBytes > 0) this.#retained.push({ revision, bytes: this.#uncheckedBytes })
    this.#retainedBytes += this.#uncheckedBytes
    this.#uncheckedBytes = 0
    for (let oldest = this.#retained.first; oldest; oldest = this.#retained.first) {
      // A revision in the future belongs to a cluster that this one has replaced.
      if (oldest.revision > compactRevision && oldest.revision <= revision) break
      this.#retainedBytes -= oldest.bytes
      this.#retained.shift()
    }
  }
}
