/** The view of job queues: their counts and actions, and the failed jobs of one queue. */
import type { QueueRow } from '@kontiki/server/internal/console/messages.js'
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import {
  ActionButton,
  cancelJobAction,
  clearAction,
  pauseAction,
  retryAllAction,
  retryJobAction,
} from './actions.tsx'
import { useLive } from './connection.ts'
import { count, duration, time } from './format.ts'
import { Placeholder, Table, Text, ValuePreview } from './parts.tsx'

export function Queues(): JSX.Element {
  const live = useLive('queues', {})
  const [chosen, choose] = useState('')
  if (live.answer === null) return <Placeholder live={live} />
  const failing = live.answer.rows.filter(({ failed }) => failed > 0)
  const shown = failing.find(({ name }) => name === chosen) ?? failing[0]
  const rows = live.answer.rows.map((queue) => {
    const { name, isPaused, running, failed, workers, oldest } = queue
    const clearable = (state: 'waiting' | 'done') => (
      <>
        {count(queue[state])}{' '}
        {queue[state] > 0 && (
          <ActionButton action={() => clearAction(queue, state)} label={`Clear ${state}: ${name}`}>
            Clear…
          </ActionButton>
        )}
      </>
    )
    const toggle = isPaused ? 'Resume' : 'Pause'
    const cells = {
      Queue: (
        <b>
          <Text of={name} /> {isPaused && <span class="state late">paused</span>}
        </b>
      ),
      Waiting: clearable('waiting'),
      Running: count(running),
      Done: clearable('done'),
      Failed: failed > 0 ? <FailedCount of={queue} shown={shown} choose={choose} /> : 0,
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
    return { id: name, cells }
  })
  return (
    <>
      {rows.length > 0 && <Table name="Queues" rows={rows} />}
      {rows.length === 0 && (
        <p class="box empty">
          There are no queues. A queue appears here when a program uses <code>store.queue</code>.
        </p>
      )}
      {!live.answer.isComplete && <p class="soft">Only the first 100 queues are read.</p>}
      {shown && <FailedJobs of={shown} />}
    </>
  )
}

interface CountProps {
  readonly of: QueueRow
  readonly shown: QueueRow | undefined
  readonly choose: (name: string) => void
}

function FailedCount({ of, shown, choose }: CountProps): JSX.Element {
  const show = (): void => {
    choose(of.name)
    document.getElementById('failed')?.scrollIntoView()
  }
  return (
    <button type="button" class="state failed" aria-pressed={of === shown} onClick={show}>
      {count(of.failed)} failed
    </button>
  )
}

function FailedJobs({ of }: { readonly of: QueueRow }): JSX.Element {
  const { name, failed } = of
  const live = useLive('failedJobs', { queue: name })
  const rows = live.answer?.map(({ id, attempt, failedAt, input, error, stack }) => ({
    id,
    cells: {
      Job: <Text of={id} />,
      Error: (
        <>
          <Text of={error} hasLines />
          {stack !== '' && (
            <details>
              <summary>Stack trace</summary>
              <Text of={stack} hasLines />
            </details>
          )}
        </>
      ),
      Input: <ValuePreview of={input} />,
      Attempts: attempt,
      'Failed at': failedAt && time(failedAt),
      '': (
        <>
          <ActionButton action={() => retryJobAction(name, id)}>Retry…</ActionButton>{' '}
          <ActionButton action={() => cancelJobAction(name, id)}>Cancel…</ActionButton>
        </>
      ),
    },
  }))
  return (
    <>
      <h2 id="failed">
        Failed jobs of <Text of={name} />
      </h2>
      <p>
        <ActionButton action={() => retryAllAction(of)}>Retry all…</ActionButton>{' '}
        <ActionButton action={() => clearAction(of, 'failed')}>Clear all…</ActionButton>
      </p>
      {rows === undefined ? <Placeholder live={live} /> : <Table name="Failed jobs" rows={rows} />}
      {failed > 50 && <p class="soft">Only the first 50 failed jobs are shown, by their ids.</p>}
    </>
  )
}
