/**
 * Reads single keys from the store of the member in this process. The reads of one turn share one
 * read index (§6.4), and no key or value crosses the network. A member that cannot confirm its
 * state in time leaves the read to the leader.
 */

import { onAbort, type QuerySettings } from '../../api/calls/index.ts'
import { assert } from '../../base/assert.ts'
import { Slab } from '../../base/slab.ts'
import type { ClusterMember } from '../../cluster/member/index.ts'
import { leaderIdOf } from '../../consensus/raft/index.ts'
import { readBarrier } from '../../consensus/replica/index.ts'
import { clientQueryRequest } from '../../consensus/wire/index.ts'
import {
  clusterMember,
  encodeStoreRequest,
  problemOf,
  type RangeRequest,
  type RangeResult,
  type StoreMachine,
  type StoreQuery,
} from '../machine/index.ts'

/** The timeout for a read index. A slower member is behind, or has lost its leader. */
const readIndexTimeoutMs = 200

/** How many of the newest unapplied log entries `guess` searches for a change of its key. */
const searchedEntriesMax = 16

const readBarrierRequest = clientQueryRequest(1, 'linearizable', readBarrier)

/** Shared buffers for copies of returned keys and values, which are short-lived. */
const resultSlab = new Slab()

export type ReadingMember = Pick<ClusterMember, 'handleClient' | 'replica'>
type SetTimer = (ms: number, action: () => void) => () => void

/** Whether a query still has time to ask the leader if its local read fails. */
export function hasTimeForLocalRead(
  settings: QuerySettings | undefined,
  defaultMs: number,
): boolean {
  const { timeoutMs = defaultMs } = settings ?? {}
  return typeof timeoutMs === 'number' && timeoutMs > readIndexTimeoutMs
}

/** Returns the settings with which a query goes to the leader after its local read has failed. */
export function withTimeLeft(
  settings: QuerySettings | undefined,
  defaultMs: number,
  waitedMs: number,
): QuerySettings {
  const { timeoutMs = defaultMs } = settings ?? {}
  // After a negligible wait, keep the caller's timeout, so that an error reports that value.
  if (waitedMs < readIndexTimeoutMs / 10) return settings ?? {}
  return { ...settings, timeoutMs: Math.max(readIndexTimeoutMs, Math.ceil(timeoutMs - waitedMs)) }
}

export class LocalReads {
  readonly #member: ReadingMember
  readonly #machine: StoreMachine
  readonly #setTimer: SetTimer
  /** The unsent read index request that new reads join. One already sent could be too old. */
  #nextReadIndex: Promise<boolean> | null = null
  /** Whether a read index has timed out. Reads go to the leader until one is answered in time. */
  #isReadIndexSlow = false
  /** The number of read index requests that have neither an answer nor a timeout. */
  #pendingReadIndexes = 0

  constructor(member: ReadingMember, machine: StoreMachine, after: SetTimer) {
    this.#member = member
    this.#machine = machine
    this.#setTimer = after
  }

  /** Whether the member is the leader, or follows one. */
  get hasLeader(): boolean {
    const { replica } = this.#member
    return replica !== null && leaderIdOf(replica.state) !== null
  }

  /** Returns null, or resolves with null, if the query must be sent to the leader instead. */
  read(
    query: StoreQuery,
    { consistency = 'linearizable', signal }: QuerySettings,
  ): Promise<RangeResult | null> | null {
    if (consistency !== 'linearizable') return null
    if (query.kind !== 'range' || query.keys.kind !== 'key' || problemOf(query) !== null)
      return null
    if (signal !== undefined && (!signal?.addEventListener || signal.aborted)) return null
    if (this.#isReadIndexSlow) {
      // Request a read index only to find out whether the member has recovered.
      if (this.#pendingReadIndexes === 0) void this.#awaitReadIndex()
      return null
    }
    return this.#awaitReadIndexOrAbort(signal).then((isCurrent) => {
      const canRead = isCurrent && signal?.aborted !== true && !this.#isExpired(query)
      if (canRead) this.#member.replica?.countRead()
      return canRead ? this.#answer(query) : null
    })
  }

  /** Reads a key without a read index. Returns null if the local value is probably stale. */
  guess(query: RangeRequest): RangeResult | null {
    const { replica } = this.#member
    if (query.keys.kind !== 'key' || problemOf(query) !== null || this.#isReadIndexSlow) return null
    if (replica === null || !this.hasLeader || this.#isExpired(query)) return null
    const { log } = replica.state
    const first = Math.max(
      replica.lastApplied + 1,
      log.tailIndex,
      log.lastIndex - searchedEntriesMax,
    )
    for (let index = first; index <= log.lastIndex; index++) {
      const { buffer, byteOffset, length } = log.entryAt(index).command
      if (Buffer.from(buffer, byteOffset, length).indexOf(query.keys.key) >= 0) return null
    }
    return this.#answer(query)
  }

  /** Waits for a read index. Resolves with false if the signal aborts, without affecting others. */
  #awaitReadIndexOrAbort(signal: AbortSignal | undefined): Promise<boolean> {
    if (signal === undefined) return this.#awaitReadIndex()
    return new Promise((resolve) => {
      const forget = onAbort(signal, () => resolve(false))
      void this.#awaitReadIndex().then(resolve).then(forget)
    })
  }

  #awaitReadIndex(): Promise<boolean> {
    if (this.#nextReadIndex !== null) return this.#nextReadIndex
    this.#pendingReadIndexes += 1
    this.#nextReadIndex = new Promise((resolve) => {
      void Promise.resolve().then(() => {
        this.#nextReadIndex = null
        this.#askForIndex(resolve)
      })
    })
    return this.#nextReadIndex
  }

  #askForIndex(done: (isCurrent: boolean) => void): void {
    let isLate = false
    let isAnswered = false
    const cancel = this.#setTimer(readIndexTimeoutMs, () => {
      this.#isReadIndexSlow = isLate = true
      this.#pendingReadIndexes -= 1
      done(false)
    })
    this.#member.handleClient(readBarrierRequest, ({ status }) => {
      assert(!isAnswered, 'the member answers a request for a read index once')
      isAnswered = true
      if (isLate) return
      cancel()
      this.#pendingReadIndexes -= 1
      if (status === 'ok') this.#isReadIndexSlow = false
      done(status === 'ok')
    })
  }

  /** Whether the key has expired. Such a read goes to the leader, which deletes the key first. */
  #isExpired(query: RangeRequest): boolean {
    const machine = this.#machine
    if (!machine.isExecuting && !machine.expiryClock.hasOverdueKeys) return false
    return machine.delayQuery(encodeStoreRequest(query)) !== null
  }

  #answer(query: RangeRequest): RangeResult | null {
    const result = this.#machine.answer(query, clusterMember)
    if (result.kind !== 'range') return null
    // The bytes are copied, because the program may change what it receives.
    const entries = result.entries.map((entry) => {
      return { ...entry, key: resultSlab.copy(entry.key), value: resultSlab.copy(entry.value) }
    })
    return { ...result, entries }
  }
}
