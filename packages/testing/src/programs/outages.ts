/** Decides whether the record of faults explains the error of a call. */
import { KontikiError } from 'kontiki/internal/base/errors.js'
import { EmbeddedServer } from '../simulated-member.ts'
import type { ProcessRuntime } from '../simulated-program.ts'
import type { Stage } from './stage.ts'

const outageCodes = /^(TIMEOUT|ABORTED|CLOSED|DISK_FULL|CONFLICT|NOT_ACTIVE|leaseNotFound)$/

/** Without an outage, this is ample for any call: some runs have a timeout of a third of it. */
const healthyCallMs = 3000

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
  const { now, world, options } = stage
  let [isPending, healthyFromMs] = [true, -Infinity]
  const sample = (): void => {
    const fromMs = stage.now - healthyCallMs * options.pace
    if (isPending && !stage.hadOutage(name, fromMs)) healthyFromMs = fromMs
    if (isPending) world.later(1000 * options.pace, sample)
  }
  world.later(healthyCallMs * options.pace, sample)
  const judge = (error: Error): void => {
    // `call` can have many steps, so only the message tells when the failed one began.
    const waitedMs = Number(/(?:answered within|timed out after) (\d+) ms/.exec(error.message)?.[1])
    if (stage.now - waitedMs <= healthyFromMs || !isExplained(stage, name, now, error)) throw error
  }
  return call
    .then(() => stage.hadOutage(name, now) || stage.check('errors have a cause', null), judge)
    .finally(() => (isPending = false))
}

/** Whether the error is `SERVER_FAILED`, and the program's own server has really failed. */
export function isOwnFailure(error: unknown, program: ProcessRuntime): boolean {
  const hasFailed = program instanceof EmbeddedServer && program.host.failure !== null
  return hasFailed && error instanceof KontikiError && error.code === 'SERVER_FAILED'
}
