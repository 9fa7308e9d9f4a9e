/** Records which mutants a test file or a seed reaches. It runs in the process of that check. */
import { Journal } from './journal.ts'

/** A test file, or a seed of the simulator. */
export type Check = string | number

export interface Coverage {
  readonly check: Check
  readonly ms: number
  readonly probes: readonly number[]
}

/** Call it before a check, and its result afterwards. It records only in a run for coverage. */
export function beginCoverage(): (check: Check) => void {
  const shared = globalThis as { reachedProbes?: Uint8Array }
  const beganAt = performance.now()
  return (check) => {
    const path = process.env.MUTANTS_COVERAGE
    if (path === undefined) return
    const reached = shared.reachedProbes ?? new Uint8Array()
    const probes = [...reached.keys()].filter((probe) => reached[probe] === 1)
    new Journal<Coverage>(path).add({ check, ms: Math.ceil(performance.now() - beganAt), probes })
    reached.fill(0)
  }
}
