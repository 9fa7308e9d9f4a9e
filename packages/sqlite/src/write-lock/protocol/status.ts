/** What the leader reports about the write lock, to waiting clients and in its status. */

export interface WriteLockState {
  /** The instance that has the lock. Of several that share it for plain writes, the first. */
  readonly holder: string
  /** `a transaction`, `plain writes`, or the name of an exclusive transaction. */
  readonly purpose: string
  readonly heldMs: number
  /** The number of waiting calls. The plain writes of one instance count as one. */
  readonly waiting: number
  readonly longestWaitMs: number
}

/** Returns the end of a timeout's message; '' if the leader has reported no holder. */
export function holderText(state: WriteLockState | null): string {
  if (state === null) return ''
  const { holder, heldMs, waiting } = state
  const calls = waiting === 1 ? '1 call was' : `${waiting} calls were`
  return `; ${holder} had held the write lock for ${heldMs} ms, and ${calls} waiting`
}

/** Returns the keys for the status of the state machine. */
export function statsOf(state: WriteLockState | null): Record<string, string | number> {
  if (state === null) return {}
  return {
    writeLockHolder: state.holder,
    writeLockPurpose: state.purpose,
    writeLockHeldMs: state.heldMs,
    writeLockWaiting: state.waiting,
    writeLockLongestWaitMs: state.longestWaitMs,
  }
}
