/**
 * Adds a run of programs to a seed. For the time of the safety phase, programs use the store while
 * they and the servers fail. Then all faults end, and the programs must get what they wait for.
 */
import { type Broken, type Overrides, type RunResult, runSeed } from '../sim/index.ts'
import { Fleet } from './fleet.ts'
import { Operator } from './operator.ts'
import { electionName, lockName } from './program.ts'
import { checkSharedState } from './shared-state.ts'
import { Stage } from './stage.ts'
import { dataPrefix, stateText } from './watches.ts'

const programsEverySeeds = 3

/** Time between two checks, at a pace of 1. */
const checkEveryMs = 50

/** Longer than the leases of all keys that can be left behind, and the silence of a connection. */
const settleMsMax = 60_000

/** Like `runSeed`, and with a run of programs for some seeds. */
export async function runWithPrograms(...given: Parameters<typeof runSeed>): Promise<RunResult> {
  const [seed, overrides] = given
  const result = runSeed(...given)
  if (result.failure !== null || !hasPrograms(seed, overrides)) return result
  const stage = new Stage(seed, overrides, result.marks)
  await play(stage)
  if (stage.failure === null) await checkSharedState(stage, seed)
  const { failure, told, world } = stage
  return {
    ...result,
    failure,
    clusterMs: result.clusterMs + world.now,
    events: result.events + world.events,
    programs: { failure, told },
  }
}

function hasPrograms(seed: number, overrides: Overrides): boolean {
  const { programs, members, discovery, foreign, faults, workload } = overrides
  if (programs != null) return programs
  const isPlain = [foreign, faults, workload].every((wish) => wish == null)
  return isPlain && members !== true && discovery !== true && seed % programsEverySeeds === 0
}

async function play(stage: Stage): Promise<void> {
  const fleet = new Fleet(stage)
  const operator = new Operator(stage)
  const check = (): void => {
    fleet.checks.holders.check()
    stage.world.later(checkEveryMs * stage.options.pace, check)
  }
  check()
  stage.spawn(fleet.disturb())
  stage.spawn(operator.intervene())
  const script = async (): Promise<void> => {
    await operator.runServers()
    stage.isSettling = true
    stage.tell('all faults end')
    fleet.repair()
    await settle(stage, fleet)
  }
  stage.time.begin()
  await Promise.race([script(), stage.failed])
  stage.world.onStart = () => {}
  const toldCount = stage.told.length
  fleet.end()
  operator.end()
  stage.time.end()
  stage.told.length = toldCount
}

async function settle(stage: Stage, fleet: Fleet): Promise<void> {
  const { pace } = stage.options
  const sinceMs = stage.now
  for (;;) {
    await stage.sleep(checkEveryMs * pace)
    const open = outstanding(stage, fleet, sinceMs)
    if (open === null) return
    if (stage.now > sinceMs + settleMsMax * pace) return stage.fail(...open)
  }
}

/** Returns something that must still happen after the faults have ended; null if there is none. */
function outstanding(stage: Stage, fleet: Fleet, sinceMs: number): [Broken, string] | null {
  const { history, options } = stage
  const { holders, intervals, keys } = fleet.checks
  for (const name of [lockName, electionName] as const) {
    if (!options.activities.includes(name) || holders.wasAcquiredSince(name, sinceMs)) continue
    return ['liveness', `no program has acquired ${name} after the faults`]
  }
  if (options.activities.includes('every')) {
    if (!intervals.hasRunSince(sinceMs)) return ['liveness', 'no interval has run after the faults']
    const missing = intervals.missing()
    if (missing !== null) {
      return ['one run in each interval', `the interval of ${missing} ms has no run and no error`]
    }
  }
  if (keys.left !== undefined) return ['leases last', `${keys.left} has never expired`]
  const state = stateText(history.existing(dataPrefix))
  const leader = history.existing(`${electionName}/`)[0]?.createRevision ?? 0
  for (const { name, watch, observed, observedLeader } of fleet.running) {
    const missing = watch?.missing
    if (missing !== undefined) {
      const change = `${missing.key} of revision ${missing.revision}`
      return ['watches are complete', `a watch of ${name} has never reported ${change}`]
    }
    if ((observed ?? state) !== state) {
      return ['observe reports the state', `${name} has last observed ${observed}, not ${state}`]
    }
    if ((observedLeader ?? leader) !== leader) {
      return ['observe reports the state', `${name} has not observed the leader ${leader}`]
    }
  }
  return null
}
