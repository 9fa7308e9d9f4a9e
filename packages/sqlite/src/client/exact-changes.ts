/**
 * Activates `revision4` before SQL that calls `changes()`. The leader does that for the commands
 * that it receives, but it does not see their trials, or the content of a write in pieces.
 */
import { type Deadline, warnOnce } from 'kontiki/internal/library'
import { inexactChangesText } from '../engine/counters.ts'
import { decodeResponse, encode, type PackedTable } from '../engine/values.ts'
import { catchUp, type Route } from './route.ts'

/** This command activates the feature if it can. It returns 0 with the feature, and 1 without. */
const probe = encode(['batch', ['SELECT changes()', [], null]])

const retryMs = 1000

interface Attempt {
  readonly ended: Promise<void>
  /** When another attempt may begin; Infinity while this one runs, or if it has succeeded. */
  retryAt: number
  hasSucceeded: boolean
}

const attempts = new WeakMap<Route, Attempt>()

/** Whether this client knows that the feature is active, also in its member's copy. */
export function hasExactChanges(route: Route): boolean {
  return attempts.get(route)?.hasSucceeded === true
}

/**
 * Tries to activate the feature, and warns if the cluster cannot do that yet. It does not wait for
 * the member's copy, because the caller may have the write lock.
 */
export async function requestExactChanges(route: Route, deadline: Deadline): Promise<void> {
  let attempt = attempts.get(route)
  if (attempt === undefined || route.runtime.now() >= attempt.retryAt) {
    attempt = startAttempt(route)
    attempts.set(route, attempt)
  }
  await deadline.within(attempt.ended, 'the first use of changes() has waited for the cluster')
}

/** Concurrent calls share an attempt, so it has no timeout or signal of its own. */
function startAttempt(route: Route): Attempt {
  const noTimeout = { timeoutMs: Infinity }
  const forget = (): void => void attempts.delete(route)
  const run = async (): Promise<void> => {
    const [[, rows]] = decodeResponse(await route.propose(probe, noTimeout)) as [PackedTable]
    if (rows[0]?.[0] !== 0) {
      warnOnce('KONTIKI_INEXACT_CHANGES', inexactChangesText)
      attempt.retryAt = route.runtime.now() + retryMs
      return
    }
    // Trials learn of the feature from their copy of the database.
    catchUp(route, noTimeout).then(() => {
      attempt.hasSucceeded = true
    }, forget)
  }
  // The caller continues after a failure. If the cause concerns its own request, that fails too.
  const ended = run().catch(forget)
  const attempt: Attempt = { ended, retryAt: Infinity, hasSucceeded: false }
  return attempt
}
