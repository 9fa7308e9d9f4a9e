/**
 * Remembers the expiry or lease that a key had when its updates last read it. If the key vanishes
 * during an update, the new value gets the same expiry or lease, and so does not stay forever.
 */
import type { PutRequest, RangeResult } from '../machine/index.ts'

export type PutLifetime = Pick<PutRequest, 'leaseId' | 'ttlMs'>

/** The last known expiry or lease of a key. Its times are on the program's monotonic clock. */
export class LastKnownLifetime {
  #leaseId = 0n
  #expiresAtMs = Infinity
  #vanishedAtMs = Infinity

  /** Records the key's lease and expiry from the answer to a read `withExpiries`. */
  read({ entries: [entry], dateMs = 0 }: RangeResult, nowMs: number): void {
    if (entry === undefined) return
    this.stored({ leaseId: entry.leaseId, ttlMs: (entry.expiresAt ?? Infinity) - dateMs }, nowMs)
  }

  stored({ leaseId, ttlMs = Infinity }: PutLifetime, nowMs: number): void {
    if (leaseId === null) return
    this.#leaseId = leaseId
    this.#expiresAtMs = nowMs + ttlMs
    this.#vanishedAtMs = Infinity
  }

  leaseEnded(nowMs: number): void {
    this.#expiresAtMs = nowMs
  }

  /** Returns the expiry or lease for a call that recreates the key; null if it has expired. */
  ofNewKey(startedAtMs: number, nowMs: number): PutLifetime | null {
    this.#vanishedAtMs = Math.min(this.#vanishedAtMs, this.#expiresAtMs, nowMs)
    if (startedAtMs > this.#vanishedAtMs) return { leaseId: 0n }
    const ttlMs = Math.floor(this.#expiresAtMs - nowMs)
    if (ttlMs === Infinity) return { leaseId: this.#leaseId }
    return ttlMs > 0 ? { leaseId: 0n, ttlMs } : null
  }
}
