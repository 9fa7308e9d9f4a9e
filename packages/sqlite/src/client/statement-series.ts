/**
 * The statements of a transaction that the leader has run ahead, to save their round trips. If the
 * transaction then runs another statement, the leader sees a wrong count, and restarts the trial.
 */

import type { TrialEnd } from '../engine/trial.ts'
import { beginsAsChange } from '../sql/sql-text.ts'
import type { CopiedCall } from './recorded-statement.ts'

/** The limits of one request. The leader may run only its first statements. */
const callsMax = 500
const bytesMax = 128 * 1024

export class StatementSeries {
  #calls: readonly CopiedCall[] = []
  #ends: readonly TrialEnd[] = []
  #takenCount = 0
  /** False after a request that was in vain, because the next ones probably would be too. */
  #isUseful = true

  /** Returns the calls from `at` on that are worth one request; none while ends are left. */
  choose(calls: readonly CopiedCall[], at: number): CopiedCall[] {
    if (!this.#isUseful || this.#takenCount < this.#ends.length) return []
    // Slow statements fill the leader's time early, and the others would be sent again and again.
    const count = this.#ends.length < this.#calls.length ? 2 * this.#ends.length : callsMax
    const chosen: CopiedCall[] = []
    let bytes = 0
    for (const call of calls.slice(at, at + Math.min(count, callsMax))) {
      bytes += call.bytes.length
      if (bytes > bytesMax || !isPlainChange(call.sql)) break
      chosen.push(call)
    }
    return chosen.length > 1 ? chosen : []
  }

  keep(calls: readonly CopiedCall[], ends: readonly TrialEnd[]): void {
    this.#calls = calls
    this.#ends = ends
    this.#takenCount = 0
    this.#isUseful = ends.length > 0
  }

  /** Returns how the transaction's next statement has ended; null if it has not run ahead. */
  take(call: CopiedCall): TrialEnd | null {
    const end = this.#ends[this.#takenCount]
    if (end === undefined) return null
    if (this.#calls[this.#takenCount++] === call) return end
    this.keep([], [])
    return null
  }
}

/** Whether a statement changes rows and certainly returns none. */
export function isPlainChange(sql: string): boolean {
  return beginsAsChange(sql) && !/returning/i.test(sql)
}
