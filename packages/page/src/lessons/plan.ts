/** Turns the choice of a situation or a mistake into the plan of a simulated run. */
import type { Action, Plan } from '../engine/session.ts'
import { type Mistake, mistakes, scriptOf } from './mistakes.ts'
import type { Situation } from './situations.ts'

/** What the page shows: a situation or a mistake, and the actions of the user. */
export interface Run {
  readonly situation: string
  readonly seed: number
  /** False to run the script of a deliberate bug with the correct code. */
  readonly isMistaken: boolean
  /** The bounds of the election timeouts, such as `150-300`; null for those of the script. */
  readonly timeouts: string | null
  readonly actions: readonly Action[]
}

export const firstSeed = 42

/** The run of a situation or a mistake, before the user has changed anything. */
export function plainRun(situation: string): Run {
  return { situation, seed: firstSeed, isMistaken: true, timeouts: null, actions: [] }
}

/** Whether the run differs from the one that the texts of its situation or mistake describe. */
export function isChanged({ actions, seed, timeouts }: Run): boolean {
  return actions.length > 0 || seed !== firstSeed || timeouts !== null
}

export function mistakeOf({ situation }: Run): Mistake | null {
  return mistakes.find(({ id }) => id === situation) ?? null
}

/** Returns the plan of a run. `situations` must have its situation, unless that is a mistake. */
export function planOf(run: Run, situations: readonly Situation[]): Plan {
  const { seed, isMistaken, timeouts, actions } = run
  const wrong = mistakeOf(run)
  const situation = situations.find(({ id }) => id === run.situation)
  const script = wrong === null ? (situation?.script ?? '') : scriptOf(wrong, isMistaken)
  return {
    script: withTimeouts(script, timeouts),
    seed,
    mistake: wrong !== null && isMistaken ? wrong.id : null,
    actions,
    awaitsLeader: situation?.awaitsLeader === true,
  }
}

/** Replaces the election timeouts of a script. Heartbeats remain more frequent. */
function withTimeouts(script: string, timeouts: string | null): string {
  const [, min, max] = /^(\d+)-(\d+)$/.exec(timeouts ?? '') ?? []
  if (min === undefined) return script
  const heartbeat = Math.min(50, Math.ceil(Number(min) / 3))
  const options = `electionTimeoutMinMs=${min} electionTimeoutMaxMs=${max}`
  return script
    .replace(/^options election.*\n/m, '')
    .replace(/\n/, `\noptions ${options} heartbeatIntervalMs=${heartbeat}\n`)
}
