/**
 * Compares the whole states of `defineMachine` from time to time, at any size. That finds what the
 * running digest cannot: a difference from before it began, or a change that bypassed a draft.
 *
 * A default state is hashed in the background. A state with its own snapshot is hashed while that
 * is written. All servers choose the first command of a period of the cluster's time, or the last
 * one before a pause. The period grows with the state.
 */
import type { Steps } from '../../base/steps.ts'
import type { LogIndex, Milliseconds } from '../raft/index.ts'
import { hashedSnapshotBytesMax, type StateDigest } from '../state-machine/index.ts'
import type { Agreement } from './agreement.ts'
import type { ComparedMachine } from './compared-machine.ts'
import type { Subject } from './digest-track.ts'

interface ChecksumParts {
  readonly machine: ComparedMachine
  readonly agreement: Agreement
  readonly now: () => Milliseconds
  /** Whether there are other servers, and this one has caught up with them. */
  readonly isUseful: () => boolean
  /** The size of the server's last snapshot, with all state machines. */
  readonly snapshotBytes: () => number
  readonly takeSnapshot: () => void
}

/** The bytes per second for hashing in the background, and for additional snapshots. */
const [hashedBytesPerSecond, snapshotBytesPerSecond] = [128 * 1024, 8 * 1024]

/** The pause after a step is this many times as long as the step, so calls hardly notice it. */
const pauseFactor = 19

/** Returns a power of two, so that servers with different estimates still share some periods. */
export function periodSecondsFor(seconds: number): number {
  return 2 ** Math.ceil(Math.log2(Math.max(1, seconds)))
}

export class StateChecksums {
  readonly #parts: ChecksumParts
  readonly #ofState: Subject
  readonly #ofSnapshot: Subject
  /** The size at the last checksum; null before the first. */
  #bytes: number | null = null
  #hashedIndex: LogIndex = 0
  /** The remaining steps of the checksum at `#hashedIndex`; null if there are none. */
  #steps: Steps<StateDigest | null> | null = null
  #nextStepAt: Milliseconds = 0
  #begunAt = Number.NEGATIVE_INFINITY
  #changedAt: Milliseconds = 0
  #changeTimeMs: Milliseconds = -1

  constructor(parts: ChecksumParts) {
    this.#parts = parts
    this.#ofState = parts.machine.subject('state', 'checksum')
    this.#ofSnapshot = parts.machine.subject('snapshot', 'checksum of a snapshot')
  }

  /** Must be called after each entry of this state machine. `timeMs` is the cluster's time. */
  changed(timeMs: Milliseconds, now: Milliseconds): void {
    const periodMs = this.#periodMs
    const isNewPeriod = Math.floor(timeMs / periodMs) > Math.floor(this.#changeTimeMs / periodMs)
    const isFirst = this.#changeTimeMs < 0
    this.#changeTimeMs = timeMs
    this.#changedAt = now
    // A server that catches up passes many periods in a moment.
    if (isNewPeriod && !isFirst && now >= this.#begunAt + periodMs / 4) this.#begin()
    else this.joinIfAwaited()
  }

  /** Hashes the state if another server has hashed it at the same entry. */
  joinIfAwaited(): void {
    const { machine, agreement } = this.#parts
    if (agreement.track(this.#ofState.key).isAwaited(machine.running?.index ?? 0)) this.#begin()
  }

  /** Must be called about every second. */
  tick(): void {
    const pauseMs = this.#parts.now() - Math.max(this.#changedAt, this.#begunAt)
    if (pauseMs >= this.#periodMs / 4) this.#begin()
    else this.joinIfAwaited()
  }

  /** Must be called often. Takes the next step of a checksum, if its pause is over. */
  advance(): void {
    const { agreement, now } = this.#parts
    const startedAt = this.#steps === null ? -1 : now()
    if (this.#steps === null || startedAt < this.#nextStepAt) return
    const { done, value: found } = this.#steps.next()
    this.#nextStepAt = now() + pauseFactor * (now() - startedAt)
    if (done !== true) return
    this.#steps = null
    // A state that cannot be hashed is tried again later and later.
    this.#bytes = found?.bytes ?? 2 * (this.#bytes ?? hashedBytesPerSecond)
    if (found !== null) agreement.add(this.#ofState, this.#hashedIndex, found.digest)
  }

  /** Must be called before each snapshot of the server. */
  snapshotBegins(): void {
    const { machine, agreement } = this.#parts
    const index = machine.running?.index ?? 0
    if (index === 0 || machine.snapshots === null) return
    this.#hashedIndex = index
    machine.machine.hashNextSnapshot?.(({ digest, bytes }) => {
      this.#bytes = bytes
      // The replay records compare a smaller snapshot.
      if (bytes > hashedSnapshotBytesMax) agreement.add(this.#ofSnapshot, index, digest)
    })
  }

  restored(): void {
    this.#steps?.return(null)
    this.#steps = null
    this.#bytes = null
    this.#hashedIndex = 0
    this.#changedAt = this.#parts.now()
  }

  get #periodMs(): Milliseconds {
    const { machine, snapshotBytes } = this.#parts
    const seconds =
      machine.snapshots === null
        ? (this.#bytes ?? snapshotBytes()) / hashedBytesPerSecond
        : Math.max(snapshotBytes(), hashedSnapshotBytesMax) / snapshotBytesPerSecond
    return 1000 * periodSecondsFor(seconds)
  }

  #begin(): void {
    const { machine: compared, now, isUseful, takeSnapshot } = this.#parts
    const { machine, running, snapshots } = compared
    const index = running?.index ?? 0
    if (index <= this.#hashedIndex || this.#steps !== null || !isUseful()) return
    this.#begunAt = now()
    if (snapshots !== null) {
      if (snapshots.isTooLarge) takeSnapshot()
      return
    }
    this.#hashedIndex = index
    if (machine.checksumBases?.().length) this.#steps = machine.checksum?.() ?? null
    this.advance()
  }
}
