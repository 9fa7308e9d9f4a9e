/**
 * Hashes the state of a state machine by its snapshot. Bytes can depend on more than the state, for
 * example on the clock. So the first digests are taken twice, and a state machine whose two
 * digests differ is no longer compared. A restored state must have the digest of its snapshot.
 */
import { crc32 } from '../../base/crc32.ts'
import {
  type ByteMachine,
  featuresToActivate,
  hashedSnapshotBytesMax,
  primeChunks,
  type StateDigest,
} from '../state-machine/index.ts'

export class SnapshotDigests {
  readonly #machine: ByteMachine
  /** The digest of the state at the start or after a restore; null before the start. */
  #startingDigest: number | null = null
  readonly #onRestoreMismatch: () => void
  /** The digest of the restored snapshot, until the state has been compared with it. */
  #expectedDigest: number | null = null
  #isVerified = false
  /** Whether a changed state has been hashed twice. */
  #isRepeatable = false
  #isDisabled = false
  /** Whether a snapshot has been too large to hash in one turn. */
  isTooLarge = false

  /** `changed` is called if a restored state does not reproduce the snapshot that it came from. */
  constructor(machine: ByteMachine, changed: () => void) {
    this.#machine = machine
    this.#onRestoreMismatch = changed
  }

  /** Hashes the state at the start or after a restore. `bytes` is its snapshot's size, or 0. */
  begin(bytes: number): void {
    if (bytes > hashedSnapshotBytesMax) this.isTooLarge = true
    this.#startingDigest = this.#computeDigest()?.digest ?? null
  }

  /** Returns the function that hashes the chunks of a snapshot while it is restored. */
  restoring(): (chunk: Uint8Array) => void {
    this.verify()
    this.#expectedDigest = 0
    let bytes = 0
    return (chunk) => {
      bytes += chunk.length
      if (bytes <= hashedSnapshotBytesMax)
        this.#expectedDigest = crc32(chunk, this.#expectedDigest ?? 0)
    }
  }

  restored(bytes: number): void {
    // Skip the comparison if the snapshot may come from an older program with another format.
    const { features } = this.#machine
    if (features !== undefined && featuresToActivate(features, []) !== null)
      this.#expectedDigest = null
    if (this.#startingDigest === null) return
    this.begin(bytes)
    this.#compareRestored()
  }

  /** Hashes the initial state again before it changes, to detect a dependence on the clock. */
  verify(): void {
    if (this.#isVerified || this.#startingDigest === null) return
    this.#isVerified = true
    if (this.#computeDigest()?.digest !== this.#startingDigest) this.#isDisabled = true
    this.#compareRestored()
  }

  #compareRestored(): void {
    const expected = this.#expectedDigest
    this.#expectedDigest = null
    if (this.#isDisabled || this.#startingDigest === null || expected === null) return
    if (expected !== this.#startingDigest) this.#onRestoreMismatch()
  }

  /**
   * Returns the digest of the current state; null if the state machine cannot be compared. The
   * `basis` is the digest at the start, which differs between programs with different formats.
   */
  take(): StateDigest | null {
    const first = this.#computeDigest()
    if (first === null || this.#isRepeatable || first.digest === this.#startingDigest) return first
    this.#isRepeatable = true
    if (this.#computeDigest()?.digest !== first.digest) this.#isDisabled = true
    return this.#isDisabled ? null : first
  }

  #computeDigest(): StateDigest | null {
    if (this.#isDisabled || this.isTooLarge) return null
    let digest = 0
    let bytes = 0
    try {
      for (const chunk of primeChunks(this.#machine.snapshot())) {
        bytes += chunk.length
        this.isTooLarge = bytes > hashedSnapshotBytesMax
        if (this.isTooLarge) return null
        digest = crc32(chunk, digest)
      }
    } catch {
      // Ignore the exception here. The next regular snapshot reports it.
      return null
    }
    return { digest, bytes, basis: this.#startingDigest ?? 0 }
  }
}
