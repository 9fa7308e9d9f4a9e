/** The health line, with the findings and their remedies below it. */
import type { Health, ShownFinding } from '@kontiki/server/internal/console/messages.js'
import type { JSX } from 'preact'
import { ActionButton, releaseLockAction } from './actions.tsx'
import { health, healthProblem, refusal, unreachableSince } from './connection.ts'
import { time } from './format.ts'
import { linkTo, place } from './place.ts'

export interface Verdict {
  readonly level: 'good' | 'warning' | 'bad' | 'unknown'
  readonly line: string
  readonly detail: string
}

export function verdict(): Verdict {
  const known = health.value
  if (refusal.value !== null) return { level: 'unknown', line: 'No access', detail: refusal.value }
  if (healthProblem.value !== null) {
    return { level: 'unknown', line: 'This member is not current', detail: healthProblem.value }
  }
  if (unreachableSince.value !== null) {
    const server = known?.server ?? 'The server'
    const line = `${server} is unreachable since ${time(unreachableSince.value)}`
    const old = known === null ? '' : ` All figures are old: they are from ${time(known.at)}.`
    const detail = `It serves this page, so the state of the cluster is unknown.${old}`
    return { level: 'unknown', line, detail }
  }
  if (known === null) return { level: 'unknown', line: 'Asking the servers…', detail: '' }
  const { problems, server, at } = known
  const detail = `seen from ${server} at ${time(at)}`
  if (problems.length === 0) return { level: 'good', line: 'Healthy', detail }
  const level = problems.some(({ isOutage }) => isOutage) ? 'bad' : 'warning'
  return { level, line: problems.map(({ text }) => text).join(' · '), detail }
}

const levelSymbols = { good: '✓', warning: '!', bad: '✕', unknown: '?' } as const

export function HealthLine(): JSX.Element {
  const { level, line, detail } = verdict()
  const isKnown = level !== 'unknown'
  return (
    <section class={`health ${level}`} aria-label="Health">
      <span class="sign" aria-hidden="true">
        {levelSymbols[level]}
      </span>
      <div class="line">
        <h2 aria-live="polite">{line}</h2>
        {isKnown && <span class="soft">{detail}</span>}
      </div>
      {isKnown && health.value !== null ? <Findings of={health.value} /> : <p>{detail}</p>}
    </section>
  )
}

/** Lists the findings, faults first. Routine notes, such as on timeouts, are collapsed. */
function Findings({ of: { findings } }: { readonly of: Health }): JSX.Element {
  const faults = findings.filter(({ weight }) => weight === 'fault')
  const notes = findings.filter(({ weight }) => weight === 'note')
  const isRoutine = ({ code }: ShownFinding): boolean => code !== undefined
  const isGeneral = ({ server, lock, task }: ShownFinding): number =>
    Number(!server && !lock && !task)
  notes.sort((one, other) => isGeneral(one) - isGeneral(other))
  const folded = notes.filter(isRoutine)
  return (
    <div class="findings">
      <ul>{[...faults, ...notes.filter((one) => !isRoutine(one))].map(findingItem)}</ul>
      {folded.length > 0 && (
        <details>
          <summary>More</summary>
          <ul>{folded.map(findingItem)}</ul>
        </details>
      )}
    </div>
  )
}

function findingItem(finding: ShownFinding, at: number): JSX.Element {
  const { server, weight, text, lock, task, queue } = finding
  const view = task !== undefined ? 'tasks' : queue !== undefined ? 'queues' : null
  return (
    <li key={lock?.name ?? at} class={lock === undefined ? weight : 'fault'}>
      <span>
        {server !== null && <b>{server} </b>}
        {text}
      </span>
      {lock !== undefined && (
        <ActionButton action={() => releaseLockAction(lock)}>Release…</ActionButton>
      )}
      {view !== null && place.value.view !== view && <a href={linkTo({ view })}>Show the {view}</a>}
    </li>
  )
}
