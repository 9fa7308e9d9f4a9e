/** The verdicts of `kontiki explore`, as text and as exit statuses. */
import type { Breach, Exploration, NamedScope } from '../sim/index.ts'

export const exitStatus = { holds: 0, broken: 1, incomplete: 3 } as const

export interface Verdict {
  readonly status: number
  readonly text: string
}

/** Judges a search. A named scope also states what the search has to reach, or to break. */
export function verdictOn(result: Exploration, scope?: NamedScope): Verdict {
  const { breach, isExhausted, milestones } = result
  if (breach !== null) {
    return breach.invariant === scope?.breaks
      ? { status: exitStatus.holds, text: 'shows its documented limit' }
      : { status: exitStatus.broken, text: 'BROKEN' }
  }
  if (!isExhausted) return { status: exitStatus.incomplete, text: 'stopped at --states-max' }
  const missing = scope?.breaks ?? scope?.reaches.find((one) => !milestones.includes(one))
  if (missing === undefined) return { status: exitStatus.holds, text: 'exhausted' }
  return { status: exitStatus.incomplete, text: `exhausted, but never reached "${missing}"` }
}

/** Reports a search, or the total of several, in one line. */
export function formatRow(name: string, states: number, cpuSeconds: number, text: string): string {
  const count = `${states.toLocaleString('en').padStart(10)} states`
  return `${name.padEnd(26)}${count}${cpuSeconds.toFixed(1).padStart(7)} CPU s  ${text}`
}

export function formatBreach({ invariant, detail }: Breach): string {
  return `broken       ${invariant}: ${detail}`
}

function formatMissProbability({ missProbability }: Exploration): string {
  return missProbability.toExponential(0)
}

/** Reports one search in full. */
export function formatReport(result: Exploration, seconds: number): string {
  const { states, transitions, depth, localStates, messages, breach } = result
  const number = (value: number) => value.toLocaleString('en')
  const lines = [
    `states       ${number(states)} of the cluster, from ${number(localStates)} of single servers`,
    `transitions  ${number(transitions)}, with ${number(messages)} distinct messages`,
    `depth        ${depth}`,
    `seconds      ${seconds.toFixed(1)}`,
  ]
  if (breach !== null) {
    lines.push(formatBreach(breach), '', ...breach.trace)
  } else if (result.isExhausted) {
    lines.push('exhausted    yes: every guarantee holds in every state of the scope')
    lines.push(
      `             (probability that a state was missed: below ${formatMissProbability(result)})`,
    )
  } else {
    lines.push('exhausted    no: stopped at --states-max; no guarantee was broken so far')
  }
  return lines.join('\n')
}
