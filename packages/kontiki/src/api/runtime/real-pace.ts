/** Measures the length of the current turn of this thread's event loop; see pacing.ts. */
// The fake timers of a test runner replace only the globals.
import { performance } from 'node:perf_hooks'
import { setImmediate } from 'node:timers'

/** Read once, because in a CommonJS bundle the mock timers of `node:test` replace the import. */
const realSetImmediate = setImmediate

/** The longest turn of the event loop before calls are deferred. Well below a heartbeat. */
const turnBudgetMs = 10

const callsPerClockReadMax = 16

/** The deadline of the current turn; null until the first call in that turn has ended. */
let turnEndsAt: number | null = null
let nextTurn: Promise<void> | null = null
let callCount = 0
let nextClockReadAtCall = 0
let resolveNextTurn = (): void => {}

function endTurn(): void {
  turnEndsAt = nextTurn = null
  callCount = nextClockReadAtCall = 0
  resolveNextTurn()
}

/** Returns a promise for the next turn once this turn has run too long; otherwise null. */
export function yieldIfTurnIsLong(): Promise<void> | null {
  if (nextTurn !== null) return nextTurn
  if (++callCount < nextClockReadAtCall) return null
  // Reading the clock is slow, so it is read less often as the calls in this turn add up.
  nextClockReadAtCall = callCount + Math.min(callCount / 8, callsPerClockReadMax)
  const now = performance.now()
  if (turnEndsAt === null) {
    turnEndsAt = now + turnBudgetMs
    realSetImmediate(endTurn)
  }
  if (now < turnEndsAt) return null
  nextTurn = new Promise((resolve) => {
    resolveNextTurn = resolve
  })
  return nextTurn
}
