/** Dry-runs the migrations of a worker process on a copy of the state from the member's process. */

import { KontikiError } from '../../base/errors.ts'
import { finish } from '../../base/steps.ts'
import { failureThresholdMs } from '../../cluster/host/index.ts'
import { fetchState, type HostLink } from '../../cluster/worker-link/index.ts'
import {
  type Activation,
  type ByteMachine,
  type Features,
  featuresOfMachine,
  Runner,
  textOf,
} from '../../consensus/state-machine/index.ts'
import type { CallClock, Deadline } from '../calls/index.ts'

export type DryRunMachine = Runner | Pick<ByteMachine, 'features' | 'restoreInSteps'>

interface DryRunContext {
  /** A new state machine of the worker's program, which no server uses. */
  readonly machine: DryRunMachine
  /** The active features in the member's last report, which may be older than its state. */
  readonly active: Features | null
  readonly link: HostLink
  readonly clock: CallClock
  readonly deadline: Deadline
}

const retryMs = 50

/** Rejects if a migration keeps failing. Resolves with false if the member has sent no state. */
export async function tryMigrations(trial: DryRunContext): Promise<boolean> {
  const { machine, active, clock, deadline } = trial
  const machines =
    machine instanceof Runner ? machine.additionalMachines() : new Map([['', machine]])
  for (const [name, one] of machines) {
    const { version = 0 } =
      (name === '' || active === null ? active : featuresOfMachine(name, active)) ?? {}
    const { known, initialStates } = one.features?.status ?? {}
    const migrates = (feature: string) => Number(/^migrate\.(\d+)$/.exec(feature)?.[1]) > version
    // Skip the dry run if no initial state is recorded: `state()` may then return a shared object.
    if (!known?.names.some(migrates) || !initialStates?.['']) continue
    for (const began = clock.now(); ; await deadline.pause(retryMs)) {
      const chunks = await fetchMemberState(name, trial)
      if (chunks === null) return false
      const problem = migrationProblem(one, chunks, { ...known, initialStates })
      if (problem === null) break
      if (clock.now() - began < failureThresholdMs && !deadline.isOver) continue
      const subject = name && `machines.${name}: `
      throw new KontikiError('MIGRATION_FAILED', 'notApplied', subject + problem)
    }
  }
  return true
}

function fetchMemberState(
  name: string,
  { link, deadline }: DryRunContext,
): Promise<Iterable<Uint8Array> | null> {
  let fetch: ReturnType<typeof fetchState> | undefined
  const fetched = new Promise<Iterable<Uint8Array> | null>((done) => {
    fetch = fetchState(link, name, done)
  })
  const problem = 'this worker has not tried its migrations yet'
  return deadline.within(fetched, problem).finally(() => fetch?.close())
}

function migrationProblem(
  machine: DryRunMachine,
  chunks: Iterable<Uint8Array>,
  activation: Activation,
): string | null {
  try {
    if (machine.restoreInSteps) finish(machine.restoreInSteps(chunks))
  } catch (error) {
    return `this program cannot read the current state: ${textOf(error)}`
  }
  const [trial] = machine.features?.hooks?.trials(activation) ?? []
  return trial === undefined ? null : finish(trial.run())
}
