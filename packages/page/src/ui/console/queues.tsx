/** The view of job queues: their counts and actions, above the jobs of one queue. */
import type { QueueRow, ShownJobState } from '@kontiki/server/internal/console/messages.js'
import type { ComponentChildren, JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { clearAction, pauseAction } from './actions.tsx'
import { ActionButton } from './confirmation.tsx'
import { useLive } from './connection.ts'
import { count, duration } from './format.ts'
import { countOf, Jobs } from './jobs.tsx'
import { Pages, Placeholder, RolesNote, Table, Text } from './parts.tsx'

/** The listed jobs. */
interface Selection {
  readonly name: string
  readonly state: ShownJobState
}

export function Queues(): JSX.Element {
  const [skips, setSkips] = useState<readonly number[]>([])
  const live = useLive('queues', { skip: skips.at(-1) ?? 0 })
  const queues = live.answer?.rows ?? []
  const [selection, select] = useState<Selection | null>(null)
  const shown = queues.find(({ name }) => name === selection?.name)
  useEffect(() => {
    const first = queues.find(({ failed }) => failed > 0) ?? queues[0]
    if (shown === undefined && first !== undefined) select(selectionIn(first))
  }, [live.answer])
  if (live.answer === null) return <Placeholder live={live} />
  const show = (chosen: Selection): void => {
    select(chosen)
    document.getElementById('jobs')?.scrollIntoView()
  }
  const hasPages = skips.length > 0 || live.answer.next !== null
  const rows = queues.map((queue) => ({ id: queue.name, cells: cellsOf(queue, show) }))
  return (
    <>
      {rows.length > 0 && <Table name="Queues" rows={rows} />}
      {rows.length === 0 && hasPages && <p class="box empty">This page has no queues.</p>}
      {rows.length === 0 && !hasPages && (
        <p class="box empty">
          There are no queues. A queue appears here when a program uses <code>store.queue</code>.
        </p>
      )}
      <Pages of="queues" skips={skips} next={live.answer.next} onTurn={setSkips} />
      <RolesNote of="queues" />
      {shown !== undefined && selection !== null && (
        <Jobs
          key={shown.name}
          of={shown}
          state={selection.state}
          onSelect={(state) => select({ name: shown.name, state })}
        />
      )}
    </>
  )
}

/** Selects the most interesting state that has jobs. */
function selectionIn(queue: QueueRow): Selection {
  const states = ['failed', 'running', 'due', 'delayed', 'done'] as const
  return { name: queue.name, state: states.find((state) => countOf(queue, state)) ?? 'due' }
}

function cellsOf(
  queue: QueueRow,
  show: (selection: Selection) => void,
): Record<string, ComponentChildren> {
  const { name, isPaused, delayed, running, failed, workers, oldest } = queue
  const clearable = (state: 'waiting' | 'done') => (
    <>
      {count(queue[state])}{' '}
      {queue[state] > 0 && (
        <ActionButton action={() => clearAction(queue, state)} label={`Clear ${state}: ${name}`}>
          Clear…
        </ActionButton>
      )}
      {state === 'waiting' && delayed > 0 && <small>{count(delayed)} delayed</small>}
    </>
  )
  const toggle = isPaused ? 'Resume' : 'Pause'
  return {
    Queue: (
      <b>
        <button type="button" class="link name" onClick={() => show(selectionIn(queue))}>
          <Text of={name} />
        </button>{' '}
        {isPaused && <span class="state late">paused</span>}
      </b>
    ),
    Waiting: clearable('waiting'),
    Running: count(running),
    Done: clearable('done'),
    Failed:
      failed > 0 ? (
        <button type="button" class="state failed" onClick={() => show({ name, state: 'failed' })}>
          {count(failed)} failed
        </button>
      ) : (
        0
      ),
    Workers: workers > 0 ? count(workers) : <span class={oldest ? 'flag' : 'soft'}>none</span>,
    'Oldest waiting job': oldest && (
      <>
        <Text of={oldest.id} />
        <small>due for {duration(oldest.dueForMs)}</small>
      </>
    ),
    '': (
      <ActionButton action={() => pauseAction(queue)} label={`${toggle} ${name}`}>
        {`${toggle}…`}
      </ActionButton>
    ),
  }
}
