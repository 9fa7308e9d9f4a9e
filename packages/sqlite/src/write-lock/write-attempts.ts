/**
 * The plain writes that a client has sent without the write lock, and that may be rejected. With a
 * pass, the leader parks them while a transaction has the lock. Without one, the hold flag rejects
 * them. A write of one kind could overtake one of the other, so the kinds are never mixed.
 */
import type { Parkable } from '../engine/parkable.ts'
import type { Grant } from './answers.ts'

/**
 * Further writes wait for the lock in their client. Parked writes count against the client's limit
 * of commands in flight, which starts at 32, and must leave room for the commit that they wait for.
 */
const parkedMax = 24

/** `patient` writes can wait at the leader, where their callers cannot withdraw them. */
export type WriteKind = 'patient' | 'impatient' | 'inPieces'

/** How a write is sent: under the lock, as it is, or for parking. */
export type Way = 'locked' | 'plain' | Omit<Parkable, 'command'>

export class WriteAttempts {
  /** The last attempt. Later writes queue behind it, in case it is rejected. */
  last: Promise<unknown> | null = null
  #pass: string | undefined
  #inFlight = 0

  get hasPass(): boolean {
    return this.#pass !== undefined
  }

  /** Must be called with a grant only if no earlier write still has to be sent without the lock. */
  usePassOf({ pass }: Grant): void {
    if (this.#inFlight === 0) this.#pass = pass
  }

  /** `isHeld`: whether the client has seen the hold flag. */
  wayOf(kind: WriteKind, isHeld: boolean): Way {
    const pass = this.#pass
    const isAlone = this.#inFlight === 0
    if (pass === undefined) return isHeld ? 'locked' : 'plain'
    if (kind === 'inPieces') return isHeld || !isAlone ? 'locked' : 'plain'
    const hasRoom = this.#inFlight < parkedMax
    if (kind === 'patient' && hasRoom) return { pass, mayWait: true }
    // An impatient write makes the leader refuse the parked writes, behind which it would wait.
    return isHeld && (isAlone || !hasRoom) ? 'locked' : { pass, mayWait: false }
  }

  /** Records an attempt, which resolves with null if it is rejected. `end` must follow. */
  begin(attempt: Promise<unknown>): void {
    // After a change of the leader, the answers can arrive in another order.
    const followsParked = this.hasPass && this.#inFlight > 0
    this.last = followsParked ? Promise.allSettled([this.last, attempt]).then(() => {}) : attempt
    this.#inFlight += 1
  }

  end(isRejected: boolean): void {
    this.#inFlight -= 1
    if (isRejected) this.#pass = undefined
  }
}
