/**
 * The plain writes that a client has sent without the write lock, and that may be rejected. With a
 * pass, the leader parks them while a transaction has the lock. Without one, the hold flag rejects
 * them. A write of one kind could overtake one of the other, so the kinds are never mixed.
 */
import type { Parkable } from '../../engine/parkable.ts'
import { pieceBytes } from '../../engine/pieces.ts'
import type { Runtime } from '../../engine/runtime.ts'
import type { Grant } from '../protocol/answers.ts'
import { passFreshMs } from '../protocol/timing.ts'

/**
 * Further writes wait for the lock in their client. Parked writes count against the client's limits
 * for commands in flight, which start at 32 and 512 KiB, and must leave room for its own commit.
 */
const ownWritesMax = 24
const ownBytesMax = 256 * 1024

export interface Attempted {
  readonly bytes: number
  /** Whether the write can wait at the leader, where its caller cannot withdraw it. */
  readonly isPatient: boolean
}

/** How a write is sent: under the lock, as it is, or for parking. */
export type Way = 'locked' | 'plain' | Omit<Parkable, 'command'>

export class WriteAttempts {
  /** The last attempt. Later writes queue behind it, in case it is rejected. */
  last: Promise<unknown> | null = null
  readonly #runtime: Runtime
  #pass: string | undefined
  /** The last time at which the leader is known to have given or accepted the pass. */
  #confirmedAt = -Infinity
  #inFlight = 0
  #bytesInFlight = 0

  constructor(runtime: Runtime) {
    this.#runtime = runtime
  }

  get hasPass(): boolean {
    return this.#pass !== undefined
  }

  /** Must be called with a grant only if no earlier write still has to be sent without the lock. */
  usePassOf({ pass }: Grant): void {
    if (this.#inFlight > 0) return
    this.#pass = pass
    this.#confirmedAt = this.#runtime.now()
  }

  /** `isHeld`: whether the client has seen the hold flag. */
  wayOf({ bytes, isPatient }: Attempted, isHeld: boolean): Way {
    const isAlone = this.#inFlight === 0
    const isStale = this.#runtime.now() >= this.#confirmedAt + passFreshMs
    if (isStale && isAlone) this.#pass = undefined
    const pass = this.#pass
    if (pass === undefined) return isHeld ? 'locked' : 'plain'
    if (bytes > pieceBytes) return isHeld || !isAlone ? 'locked' : 'plain'
    const hasRoom = this.#inFlight < ownWritesMax && this.#bytesInFlight + bytes <= ownBytesMax
    if (isPatient && hasRoom) return isHeld && isStale ? 'locked' : { pass, mayWait: true }
    // An impatient write makes the leader refuse the parked writes, behind which it would wait.
    return isHeld && (isAlone || !hasRoom) ? 'locked' : { pass, mayWait: false }
  }

  /**
   * Records an attempt, which resolves with null if it is rejected. The returned function must be
   * called with its result; with undefined if it has failed.
   */
  begin(attempt: Promise<unknown>, bytes: number): (result: unknown) => void {
    // After a change of the leader, the answers can arrive in another order.
    const followsParked = this.hasPass && this.#inFlight > 0
    this.last = followsParked ? Promise.allSettled([this.last, attempt]).then(() => {}) : attempt
    this.#inFlight += 1
    this.#bytesInFlight += bytes
    const sentAt = this.hasPass ? this.#runtime.now() : -Infinity
    return (result) => {
      this.#inFlight -= 1
      this.#bytesInFlight -= bytes
      if (result === null) this.#pass = undefined
      else if (result !== undefined) this.#confirmedAt = Math.max(this.#confirmedAt, sentAt)
    }
  }
}
