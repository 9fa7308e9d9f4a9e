/** The warnings of a member whose store is nearly full, or full. */
import type { Milliseconds } from '../raft/index.ts'
import type { StoreStats } from './requests.ts'

/** A store is nearly full at this fraction of the quota. */
const nearlyFullShare = 0.8

/** A warning is repeated only if its cause has been absent for this time. */
const repeatAfterAbsenceMs = 60_000

export class QuotaWarnings {
  readonly #keepsHistory: boolean
  /** For each code: when its cause was last present. */
  readonly #causeSeenAtMs = new Map<string, Milliseconds>()

  /** `keepsHistory`: the history is never compacted, so it counts as used space. */
  constructor(keepsHistory: boolean) {
    this.#keepsHistory = keepsHistory
  }

  check(nowMs: Milliseconds, stats: StoreStats, warn: (code: string, text: string) => void): void {
    const { bytes, historyBytes, quotaBytes, isFull } = stats
    const lastingBytes = this.#keepsHistory ? bytes : bytes - historyBytes
    if (!isFull && lastingBytes < nearlyFullShare * quotaBytes) return
    const code = isFull ? 'STORE_FULL' : 'STORE_NEARLY_FULL'
    const isNew = nowMs - (this.#causeSeenAtMs.get(code) ?? -Infinity) > repeatAfterAbsenceMs
    this.#causeSeenAtMs.set(code, nowMs)
    if (!isNew) return
    const state = isFull ? 'is full, and rejects puts and new locks' : 'is nearly full'
    const size = `${Math.floor((100 * bytes) / quotaBytes)} % of its ${quotaBytes} bytes are used`
    const remedy = this.#keepsHistory ? 'delete keys and compact the history' : 'delete keys'
    warn(code, `the store ${state}: ${size}; ${remedy}, or raise the quota on all members`)
  }
}
