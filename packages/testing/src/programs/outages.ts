/** Decides whether the record of faults explains the error of a call. */
import { KontikiError } from 'kontiki/internal/client'
import { EmbeddedServer } from '../simulated-member.ts'
import type { ProcessRuntime } from '../simulated-program.ts'
import type { Stage } from './stage.ts'

const outageCodes = /^(TIMEOUT|ABORTED|CLOSED|DISK_FULL|CONFLICT|NOT_ACTIVE|leaseNotFound)$/

/** Whether a fault explains the error of a call that the named program has made at `sinceMs`. */
function isExplained(stage: Stage, name: string, sinceMs: number, error: unknown): boolean {
  const { code = '' } = error as { readonly code?: string }
  if (code === 'noSpace') stage.marks.hit('call refused by a full store')
  if (code === 'noSpace') return stage.options.smallQuotaBytes !== null
  if (code === 'compacted') return stage.history.compactRevision > 0 || stage.hadRestore(0)
  // No run outlasts a session, but a new cluster has none of the earlier sessions.
  if (code === 'SESSION_EXPIRED') return stage.hadRestore(0)
  return outageCodes.test(code) && stage.hadOutage(name, sinceMs)
}

/** Awaits a call that a program has just made. Throws its error, unless a fault explains it. */
export function tolerate(stage: Stage, name: string, call: Promise<unknown>): Promise<unknown> {
  const { now } = stage
  return call.then(
    () => stage.hadOutage(name, now) || stage.check('errors have a cause', null),
    (error) => isExplained(stage, name, now, error) || Promise.reject(error),
  )
}

/** Whether the error is `SERVER_FAILED`, and the program's own server has really failed. */
export function isOwnFailure(error: unknown, program: ProcessRuntime): boolean {
  const hasFailed = program instanceof EmbeddedServer && program.host.failure !== null
  return hasFailed && error instanceof KontikiError && error.code === 'SERVER_FAILED'
}
