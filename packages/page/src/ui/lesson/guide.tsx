/** Shows a step of the first lesson. Its texts and buttons depend on the run and the time shown. */
import { computed, type ReadonlySignal } from '@preact/signals'
import type { ComponentChildren, JSX } from 'preact'
import { useEffect } from 'preact/hooks'
import { firstLesson, type Step, steps } from '../../lessons/first-lesson.ts'
import { isChanged } from '../../lessons/plan.ts'
import { hasCluster } from '../shared/server.ts'
import { openDialog } from './dialogs.tsx'
import * as player from './player.ts'
import { openSituation, prefersReducedMotion, run, stepStart } from './simulation.ts'

/** Where playback is within a step. `away`: the reader has changed the run, or left the step. */
type Phase = 'before' | 'during' | 'after' | 'away'

const phase: ReadonlySignal<Phase> = computed(() => {
  if (isChanged(run.value)) return 'away'
  const [start, now, end] = [stepStart.value, player.time.value, player.stopAt.value]
  if (start === null || now === start) return 'before'
  if (now < start || now > end) return 'away'
  return player.index.value === player.indexAt(end) ? 'after' : 'during'
})

export function Guide({ step }: { readonly step: number }): JSX.Element {
  const { title, text, result } = steps[step] as Step
  const unexplained = steps.slice(step + 1).flatMap(({ reveals }) => reveals ?? [])
  const [label, move] = mainButtonOf(step)
  const back = (): void => {
    if (step > 0) openStep(step - 1)
  }
  useEffect(() => {
    // Slow playback down during the lesson: a beginner needs more time to follow a message.
    const before = player.speed.peek()
    player.speed.value = 1 / 100
    return () => {
      player.speed.value = before
    }
  }, [])
  return (
    <section
      class="guide"
      data-step={step + 1}
      data-phase={phase.value}
      data-unexplained={phase.value === 'away' ? '' : unexplained.join(' ')}
      aria-label="Lesson"
      aria-busy={stepStart.value === null}
    >
      <div aria-live="polite">
        <h2>{`Step ${step + 1} of ${steps.length}`}</h2>
        <h3>{title}</h3>
        <p class="rule">{highlightTerms(text)}</p>
        {phase.value === 'after' && <p class="result">{highlightTerms(result)}</p>}
        {phase.value === 'away' && (
          <p class="result">
            You have left the path of this step. The play button lets the cluster run from here.
          </p>
        )}
      </div>
      <nav aria-label="Steps">
        {/* With `disabled`, the button would lose the keyboard focus in the first step. */}
        <button type="button" class="quiet" aria-disabled={step === 0} onClick={back}>
          Back
        </button>
        <button type="button" class="primary" onClick={unlessDoubleClick(move)}>
          {label}
        </button>
      </nav>
      <p class="note">
        The real code of Kontiki runs here, on a simulated network. From step 2 on, you can stop a
        server, cut a link or drop a message.
        {hasCluster && ' The servers that you started are in the other tab at the top.'}
      </p>
    </section>
  )
}

/** Returns the main button's label and action. Reusing one button keeps the keyboard focus. */
function mainButtonOf(step: number): [label: string, move: () => void] {
  const finish = (): void => {
    player.pause()
    player.goTo(player.stopAt.value)
  }
  const play = (): void => {
    if (stepStart.value === null) return
    if (prefersReducedMotion()) finish()
    else player.play()
  }
  const choose = (): void => {
    openDialog.value = 'situations'
  }
  switch (phase.value) {
    case 'before':
      return [(steps[step] as Step).action, play]
    case 'during':
      return player.isPlaying.value ? ['Skip to the result', finish] : ['Continue', play]
    case 'after':
      return step + 1 < steps.length
        ? ['Next', () => openStep(step + 1)]
        : ['Choose a situation', choose]
    case 'away':
      return ['Return to the step', () => openSituation(run.value.situation)]
  }
}

/** Ignores the second click of a double click, as the first one changes the button's action. */
function unlessDoubleClick(move: () => void): (event: MouseEvent) => void {
  return ({ detail }) => {
    if (detail !== 2) move()
  }
}

/** Opens a step, as a new entry in the browser's history. */
function openStep(step: number): void {
  history.pushState(null, '')
  openSituation(firstLesson[step]?.id ?? '')
}

function highlightTerms(text: string): ComponentChildren {
  return text.split('*').map((part, i) => (i % 2 === 0 ? part : <dfn key={part}>{part}</dfn>))
}
