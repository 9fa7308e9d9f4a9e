/** UI that only a simulation has: its question, its outcome, and the button to restore a run. */
import { changes } from 'virtual:code'
import type { JSX } from 'preact'
import { mistakes } from '../../lessons/mistakes.ts'
import { situations } from '../../lessons/situations.ts'
import { index, isOver, isReal, moment, moments, stopAt, time } from './player.ts'
import {
  abandonedRun,
  mistake,
  openSituation,
  restartWith,
  restartWithMistake,
  restoreAbandonedRun,
  run,
  situation,
  step,
} from './simulation.ts'

/** Shows the situation's question, or the rule that the run deliberately breaks. */
export function Introduction(): JSX.Element | null {
  const wrong = mistake.value
  if (wrong !== null) {
    const { isMistaken } = run.value
    return (
      <section class="card">
        <h3>{isMistaken ? wrong.title : 'With the right rule'}</h3>
        <p>
          The rule: {wrong.rule} <span class="section">§{wrong.section}</span>
        </p>
        {isMistaken && <CodeChange id={wrong.id} />}
        <button type="button" class="quiet" onClick={() => restartWithMistake(!isMistaken)}>
          {isMistaken ? 'Play the same with the right rule' : 'Break the rule again'}
        </button>
      </section>
    )
  }
  if (situation.value === null) return null
  const { title, about, question, answer, mistake: id, command, isRandom } = situation.value
  const harm = mistakes.find((one) => one.id === id)
  return (
    <section class="card">
      <h3>{title}</h3>
      {about !== question && <p>{about}</p>}
      {question !== '' && (
        <details key={title}>
          <summary>{question}</summary>
          <p>{answer}</p>
          {command !== undefined && (
            <p>
              In the terminal: <code>{command}</code>
            </p>
          )}
          {harm !== undefined && (
            <button type="button" class="quiet" onClick={() => openSituation(harm.id)}>
              Break the rule: {harm.title.replace(/^./, (letter) => letter.toLowerCase())}
            </button>
          )}
        </details>
      )}
      {isRandom === true && <RandomnessControls />}
    </section>
  )
}

/** The selectable election timeouts: the usual range, narrower ranges, and very short ones. */
const timeoutChoices: readonly (readonly [bounds: string, name: string])[] = [
  ['150-300', '150 to 300 ms'],
  ['150-200', '150 to 200 ms'],
  ['150-155', '150 to 155 ms'],
  ['150-150', 'all 150 ms'],
  ['30-60', '30 to 60 ms'],
  ['11-22', '11 to 22 ms'],
]

function RandomnessControls(): JSX.Element {
  return (
    <div class="chance">
      <label>
        Election timeouts
        <select
          value={run.value.timeouts ?? ''}
          onChange={({ currentTarget }) => restartWith({ timeouts: currentTarget.value || null })}
        >
          <option value="">as given</option>
          {timeoutChoices.map(([bounds, name]) => (
            <option key={bounds} value={bounds}>
              {name}
            </option>
          ))}
        </select>
      </label>
      <button type="button" class="quiet" onClick={() => restartWith({ seed: run.value.seed + 1 })}>
        Other random numbers
      </button>
    </div>
  )
}

/** Shows the lines of code that a deliberate bug changes. */
function CodeChange({ id }: { readonly id: string }): JSX.Element {
  const { file = '', replace = '', by = '' } = changes[id] ?? {}
  return (
    <details>
      <summary>Show the changed code</summary>
      <pre>
        <del>{replace.trim()}</del>
        <ins>{by.trim()}</ins>
      </pre>
      <p class="file">{file}</p>
    </details>
  )
}

/** Shows which guarantee was broken and why, or the next steps when a situation ends. */
export function Outcome(): JSX.Element | null {
  const { breach } = moment.value
  const wrong = mistake.value
  if (breach === null && isOver.value && index.value === moments.value.length - 1) {
    return <p class="card">The recording is full. Go back in time, or begin again.</p>
  }
  if (breach === null)
    return time.value === stopAt.value && step.value === null ? <ScriptEnd /> : null
  return (
    <section class="card breach" role="alert">
      <h3>{breach.guarantee} is broken</h3>
      <p>{breach.text}</p>
      {wrong !== null && <p>{wrong.lesson}</p>}
    </section>
  )
}

function ScriptEnd(): JSX.Element {
  const next = situations[situations.findIndex(({ id }) => id === run.value.situation) + 1]
  return (
    <section class="card end">
      <p>The situation ends here. Play on, and the cluster continues by itself.</p>
      {next !== undefined && (
        <button type="button" class="quiet" onClick={() => openSituation(next.id)}>
          Next: {next.title}
        </button>
      )}
    </section>
  )
}

/** A button that restores the run as it was before the user acted in the past. */
export function RestoreRunButton(): JSX.Element | null {
  if (abandonedRun.value === null || isReal.value) return null
  return (
    <button
      type="button"
      class="branch"
      onClick={restoreAbandonedRun}
      onPointerDown={(event) => event.stopPropagation()}
    >
      ↶ Restore the earlier history
    </button>
  )
}
