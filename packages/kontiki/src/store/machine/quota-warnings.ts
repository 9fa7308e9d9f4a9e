/** How close a store is to its quota. Warnings, queues, `explain` and the console all ask here. */
import type { Milliseconds } from '../../consensus/raft/index.ts'
import type { StoreStats } from './requests.ts'

/** The fractions of the quota at which members warn, and above which queues refuse new jobs. */
export const quotaShares = { warning: 0.7, jobs: 0.8 } as const

/** A job is refused if it would exceed the limit, so jobs fill a store only to just below it. */
const jobsMarginShare = 0.02

/** Each shortage of space, as the end of a sentence about the store. */
export const shortageTexts = {
  nearlyFull: 'is nearly full',
  fullForJobs: 'is nearly full, and at its limit for new jobs',
  full: 'is full, and rejects puts and new locks',
} as const

export type Shortage = keyof typeof shortageTexts

/** Returns null if there is enough space. History counts only if it is never compacted. */
export function shortageOf(stats: StoreStats): Shortage | null {
  const { bytes, historyBytes, quotaBytes, isFull, keepsHistory } = stats
  const dataBytes = bytes - historyBytes
  if (isFull) return 'full'
  if (dataBytes >= (quotaShares.jobs - jobsMarginShare) * quotaBytes) return 'fullForJobs'
  const lastingBytes = keepsHistory ? bytes : dataBytes
  return lastingBytes >= quotaShares.warning * quotaBytes ? 'nearlyFull' : null
}

/** A warning is repeated only if its cause has been absent for this time. */
const repeatAfterAbsenceMs = 60_000

export class QuotaWarnings {
  /** For each code: when its cause was last present. */
  readonly #causeSeenAtMs = new Map<string, Milliseconds>()

  check(nowMs: Milliseconds, stats: StoreStats, warn: (code: string, text: string) => void): void {
    const { bytes, quotaBytes, isFull } = stats
    const shortage = shortageOf(stats)
    if (shortage === null) return
    const code = isFull ? 'STORE_FULL' : 'STORE_NEARLY_FULL'
    const isNew = nowMs - (this.#causeSeenAtMs.get(code) ?? -Infinity) > repeatAfterAbsenceMs
    this.#causeSeenAtMs.set(code, nowMs)
    if (!isNew) return
    const state = shortageTexts[shortage]
    const size = `${Math.floor((100 * bytes) / quotaBytes)} % of its ${quotaBytes} bytes are used`
    const remedy = stats.keepsHistory ? 'delete keys and compact the history' : 'delete keys'
    warn(code, `the store ${state}: ${size}; ${remedy}, or raise the quota on all members`)
  }
}
