/**
 * Keeps the queues of one connection from filling the store. A full store refuses all puts and
 * leases, so it would stop the workers that could empty it, and the program's sessions and locks.
 */

import type { Deadline } from '../../api/calls/index.ts'
import { copyError, KontikiError } from '../../base/errors.ts'
import type { StoreConnection } from '../connection/index.ts'
import { quotaShares } from '../machine/index.ts'
import { StoreError, unexpected } from '../protocol/index.ts'
import type { QueueKeys } from './layout.ts'
import { countJobs } from './listing.ts'
import { adviceOnSpace, typicalRecordSize } from './survey.ts'

/** `add` is refused once the data, not counting history, exceeds this fraction of the quota. */
const quotaShareMax = quotaShares.jobs

/** How much of a job's outcome is kept once the store uses more than `share` of its quota. */
interface StorageAllowance {
  readonly share: number
  /** The longest time for which a done job with a generated id is kept. */
  readonly keepMs: number
  /** Whether a job that ends must not take more room than before. */
  readonly isNearlyFull: boolean
}

const fullAllowance: StorageAllowance = { share: 0, keepMs: Infinity, isNearlyFull: false }

const reducedAllowances: readonly StorageAllowance[] = [
  // Nearly full: keep very little, as the outcomes of a backlog can be larger than its inputs.
  { share: 0.85, keepMs: 1000, isNearlyFull: true },
  // Close to `quotaShareMax`: done jobs expire soon, to leave room for new jobs.
  { share: 0.7, keepMs: 10_000, isNearlyFull: false },
  // Under a steady load, this shorter retention holds the usage near 60 % of the quota.
  { share: 0.6, keepMs: 60_000, isNearlyFull: false },
]

/**
 * Jobs can fill a small store with history between two compactions. So if the size with the history
 * exceeds this share of the quota, queues pause until the compaction has run.
 */
const compactionWait = { share: 0.95, pauseMs: 100, pausesMax: 10 }

/** The estimated size of a job's keys and their history, without its input or result. */
const jobOverheadBytes = 512

/** The store's size is read again after `ageMsMax`, or after writes of `share` of the quota. */
const statsRefresh = { ageMsMax: 1000, share: 1 / 256 }

/** Below `shareMax` of the quota, a member reads the size from its own copy. */
const staleRead = { shareMax: 0.5, timeoutMs: 200 }

/** The advice in a refusal is cached this long, because it costs several queries per queue. */
const adviceCacheMs = 5000

/** Done jobs always count as few below this share of the free space. */
const fewDoneJobsShare = 0.05

/**
 * A failed job keeps its stack trace if the store uses less than the share `store` of its quota, or
 * the queue's failed jobs less than `queue`. That is small, because a store can have many queues.
 */
const stackSharesMax = { store: 0.05, queue: 0.001 }

type FinalState = 'done' | 'failed'

interface SizeEstimate {
  readonly atMs: number
  bytes: Promise<number>
}

export class StoreSpace {
  readonly #connection: StoreConnection
  #stats = { bytes: 0, usedBytes: 0, historyBytes: 0, quotaBytes: Infinity }
  #readAtMs = -Infinity
  /** The bytes that this connection has written since the size was last read. */
  #writtenBytes = 0
  #pendingStatsRead: Promise<void> | null = null
  #lastAdd: Promise<unknown> | null = null
  #cachedAdvice: { readonly atMs: number; readonly text: Promise<string> } | null = null
  readonly #sizes = {
    done: new WeakMap<QueueKeys, SizeEstimate>(),
    failed: new WeakMap<QueueKeys, SizeEstimate>(),
  }

  constructor(connection: StoreConnection) {
    this.#connection = connection
  }

  /** Calls `add` if the store has room for the job. Reads the size again before it refuses. */
  async admit<Result>(
    bytes: number,
    deadline: Deadline,
    add: () => Promise<Result>,
  ): Promise<Result> {
    for (
      let hasRead = false;
      this.#isOutdated || !(hasRead || this.#hasRoomFor(bytes));
      hasRead = true
    ) {
      await deadline.within(this.#refreshStats(), 'the cluster has not answered')
    }
    if (!this.#hasRoomFor(bytes)) {
      const problem = `the store would use more than ${100 * quotaShareMax} % of its quota`
      // Fall back to general advice if there is no time or no permission to read all queues.
      const advice = await deadline
        .within(this.#adviceText(), problem)
        .catch(() => 'let the workers catch up, retry or cancel failed jobs, delete keys')
      throw copyError(new StoreError('noSpace'), `${problem}: ${advice}, or raise the quota`)
    }
    this.#writtenBytes += bytes + jobOverheadBytes
    const added = add()
    this.#lastAdd = added
    return added
  }

  /** Counts an outcome's bytes as written, and returns how much may be stored. Never rejects. */
  async allowanceFor(bytes: number): Promise<StorageAllowance> {
    try {
      while (this.#isOutdated) await this.#refreshStats()
    } catch {
      // The last known size is good enough. The worker's own request will report the error.
    }
    this.#writtenBytes += bytes + jobOverheadBytes
    const share = this.#stats.usedBytes / this.#stats.quotaBytes
    return reducedAllowances.find((one) => share > one.share) ?? fullAllowance
  }

  /**
   * Whether a queue's done jobs, with one more of this size, take less space than is left for new
   * jobs. A shorter retention would then free little.
   */
  async hasFewDoneJobs(keys: QueueKeys, bytes: number): Promise<boolean> {
    const size = this.#sizeWithJob(keys, 'done', bytes)
    const { usedBytes, quotaBytes } = this.#stats
    const room = quotaShareMax * quotaBytes - usedBytes
    return (await size) < Math.max(room, fewDoneJobsShare * (quotaBytes - usedBytes))
  }

  /** Whether one more failed job may keep its stack trace, which can be most of its size. */
  async hasRoomForStack(keys: QueueKeys, bytes: number): Promise<boolean> {
    const { usedBytes, quotaBytes } = this.#stats
    if (usedBytes + this.#writtenBytes < stackSharesMax.store * quotaBytes) return true
    return (await this.#sizeWithJob(keys, 'failed', bytes)) < stackSharesMax.queue * quotaBytes
  }

  /** Whether progress of this size may be stored. It mostly adds history, so that counts too. */
  async hasRoomForProgress(bytes: number): Promise<boolean> {
    await this.allowanceFor(bytes)
    return this.#stats.bytes + this.#writtenBytes <= quotaShareMax * this.#stats.quotaBytes
  }

  /** Adds a job of this size to the estimate for its queue and state, and returns the sum. */
  #sizeWithJob(keys: QueueKeys, state: FinalState, bytes: number): Promise<number> {
    const atMs = this.#connection.runtime.now()
    let size = this.#sizes[state].get(keys)
    if (size === undefined || atMs - size.atMs > statsRefresh.ageMsMax) {
      const last = size?.bytes ?? 0
      size = { atMs, bytes: this.#estimateSize(keys, state).catch(() => last) }
      this.#sizes[state].set(keys, size)
    }
    size.bytes = size.bytes.then((before) => before + bytes + jobOverheadBytes)
    return size.bytes
  }

  async #estimateSize(keys: QueueKeys, state: FinalState): Promise<number> {
    const queue = { connection: this.#connection, keys }
    const count = (await countJobs(queue, [state]))[state]
    return count * ((await typicalRecordSize(queue, state)) + jobOverheadBytes)
  }

  async #adviceText(): Promise<string> {
    if (this.#hasLongHistory) return 'the history takes much space: wait for its compaction'
    const atMs = this.#connection.runtime.now()
    if (this.#cachedAdvice === null || atMs - this.#cachedAdvice.atMs > adviceCacheMs) {
      this.#cachedAdvice = { atMs, text: adviceOnSpace(this.#connection, this.#stats.usedBytes) }
    }
    return this.#cachedAdvice.text
  }

  #hasRoomFor(bytes: number): boolean {
    const total = this.#stats.usedBytes + this.#writtenBytes + bytes
    return total <= quotaShareMax * this.#stats.quotaBytes && !this.#hasLongHistory
  }

  get #hasLongHistory(): boolean {
    const { bytes, historyBytes, quotaBytes } = this.#stats
    return bytes > compactionWait.share * quotaBytes && historyBytes > 2 * (quotaBytes - bytes)
  }

  get #isStaleFromWrites(): boolean {
    return this.#writtenBytes > statsRefresh.share * this.#stats.quotaBytes
  }

  get #isOutdated(): boolean {
    const ageMs = this.#connection.runtime.now() - this.#readAtMs
    return (
      this.#pendingStatsRead !== null || ageMs > statsRefresh.ageMsMax || this.#isStaleFromWrites
    )
  }

  /** Reads the store's size, with one query for all callers. Callers retry after a timeout. */
  #refreshStats(): Promise<void> {
    this.#pendingStatsRead ??= this.#askForStats()
      .catch((error) => {
        if (!(error instanceof KontikiError && error.code === 'TIMEOUT')) throw error
      })
      .finally(() => {
        this.#pendingStatsRead = null
      })
    return this.#pendingStatsRead
  }

  /**
   * Refreshes the size from the member's own copy, if the store is far from full. That saves a
   * round trip. The copy may lag, so `#writtenBytes` keeps counting, and limits the writes until
   * the next linearizable read.
   */
  async #refreshFromOwnCopy(): Promise<boolean> {
    const connection = this.#connection
    // In an outage, the linearizable read holds back the job, so that a failed `add` has no effect.
    if (!connection.isMemberWithLeader) return false
    const isOld = connection.runtime.now() - this.#readAtMs > statsRefresh.ageMsMax
    const wasRead = this.#readAtMs > -Infinity
    if (!(wasRead && isOld && isFarFromFull(this.#stats))) return false
    const settings = { consistency: 'stale', timeoutMs: staleRead.timeoutMs } as const
    const stats = await connection.askQuietly({ kind: 'stats' }, settings).catch(() => null)
    if (stats?.kind !== 'stats' || !isFarFromFull(stats)) return false
    this.#stats = { ...stats, usedBytes: stats.bytes - stats.historyBytes }
    this.#readAtMs = connection.runtime.now()
    return true
  }

  async #askForStats(): Promise<void> {
    // Wait for the last `add`, because a query could overtake it and miss a burst of new jobs.
    if (this.#isStaleFromWrites) await this.#lastAdd?.catch(() => {})
    else if (await this.#refreshFromOwnCopy()) return
    const connection = this.#connection
    for (let pauses = 0; ; pauses++) {
      const stats = await connection.askQuietly({ kind: 'stats' })
      if (stats.kind !== 'stats') unexpected(stats)
      this.#stats = { ...stats, usedBytes: stats.bytes - stats.historyBytes }
      if (!this.#hasLongHistory || pauses === compactionWait.pausesMax) break
      await connection.sleep(compactionWait.pauseMs, connection.closed)
    }
    this.#readAtMs = connection.runtime.now()
    this.#writtenBytes = 0
  }
}

function isFarFromFull({ bytes, quotaBytes }: { bytes: number; quotaBytes: number }): boolean {
  return bytes <= staleRead.shareMax * quotaBytes
}
