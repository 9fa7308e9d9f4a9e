/** The jobs of one queue: the pages of each state, and a search by id. */
import type { JobRow, QueueRow, ShownJobState } from '@kontiki/server/internal/console/messages.js'
import type { ComponentChildren, JSX } from 'preact'
import { useState } from 'preact/hooks'
import { clearAction, retryAllAction } from './actions.tsx'
import { ActionButton } from './confirmation.tsx'
import { useLive } from './connection.ts'
import { count, time } from './format.ts'
import { FailedJobButtons, JobDialog, JobState, Progress, timesOf } from './job.tsx'
import { Pages, Placeholder, Table, Text, ValuePreview } from './parts.tsx'

const stateTitles: Readonly<Record<ShownJobState, string>> = {
  due: 'Due',
  delayed: 'Delayed',
  retrying: 'Retrying',
  running: 'Running',
  done: 'Done',
  failed: 'Failed',
}

/** Retrying jobs are not counted, because that needs a read of each delayed job. */
export function countOf(queue: QueueRow, state: ShownJobState): number | null {
  if (state === 'retrying') return null
  return state === 'due' ? queue.waiting - queue.delayed : queue[state]
}

interface JobsProps {
  readonly of: QueueRow
  readonly state: ShownJobState
  readonly onSelect: (state: ShownJobState) => void
}

export function Jobs({ of, state, onSelect }: JobsProps): JSX.Element {
  const [searched, setSearched] = useState('')
  const [opened, open] = useState<string | null>(null)
  const find = (event: Event): void => {
    event.preventDefault()
    open(searched)
  }
  return (
    <section class="jobs">
      <h2 id="jobs">
        Jobs of <Text of={of.name} />
      </h2>
      <div class="tools">
        <div class="switch" role="group" aria-label="State of the jobs">
          {(Object.keys(stateTitles) as ShownJobState[]).map((one) => {
            const total = countOf(of, one)
            return (
              <button
                key={one}
                type="button"
                aria-pressed={one === state}
                onClick={() => onSelect(one)}
              >
                {total === null ? stateTitles[one] : `${stateTitles[one]} ${count(total)}`}
              </button>
            )
          })}
        </div>
        {state === 'failed' && of.failed > 0 && (
          <>
            <ActionButton action={() => retryAllAction(of)}>Retry all…</ActionButton>
            <ActionButton action={() => clearAction(of, 'failed')}>Clear all…</ActionButton>
          </>
        )}
        <form class="prefix" onSubmit={find}>
          <input
            type="search"
            aria-label="Id of a job"
            placeholder="Id of a job"
            autocapitalize="off"
            spellcheck={false}
            value={searched}
            onInput={({ currentTarget }) => setSearched(currentTarget.value)}
          />
          <button type="submit" class="quiet" disabled={searched === ''}>
            Find
          </button>
        </form>
      </div>
      <JobList key={state} of={of} state={state} onOpen={open} />
      {opened !== null && <JobDialog queue={of.name} id={opened} onClose={() => open(null)} />}
    </section>
  )
}

interface ListProps extends Omit<JobsProps, 'onSelect'> {
  readonly onOpen: (id: string) => void
}

function JobList({ of, state, onOpen }: ListProps): JSX.Element {
  const [skips, setSkips] = useState<readonly number[]>([])
  const skip = skips.at(-1) ?? 0
  const live = useLive('jobs', { queue: of.name, state, skip })
  const jobs = live.answer?.rows
  const rows = jobs?.map((job) => ({ id: job.id, cells: cellsOf(of.name, job, onOpen) })) ?? []
  const total = countOf(of, state)
  const range = `Jobs ${count(skip + 1)} to ${count(skip + rows.length)}`
  const order = state === 'done' || state === 'failed' ? ', the latest first' : ''
  return (
    <>
      <div class="tools">
        <span class="soft">
          {rows.length > 0 && `${range}${total ? ` of ${count(total)}` : ''}${order}`}
        </span>
        <Pages skips={skips} next={live.answer?.next} onTurn={setSkips} />
      </div>
      {jobs === undefined && <Placeholder live={live} />}
      {jobs?.length === 0 && (
        <p class="box empty">{`There are no ${skip > 0 ? 'more ' : ''}${state} jobs.`}</p>
      )}
      {rows.length > 0 && <Table name="Jobs" rows={rows} />}
    </>
  )
}

function cellsOf(
  queue: string,
  job: JobRow,
  onOpen: (id: string) => void,
): Record<string, ComponentChildren> {
  const { id, name, state, progress, error, data } = job
  return {
    Job: (
      <>
        <button type="button" class="link name" onClick={() => onOpen(id)}>
          <Text of={id} />
        </button>
        {name !== null && (
          <small>
            <Text of={name} />
          </small>
        )}
      </>
    ),
    State: (
      <>
        <JobState of={job} />
        {progress !== null && <Progress of={progress} lengthMax={60} />}
      </>
    ),
    Error: error && <ValuePreview of={error} />,
    [state === 'done' ? 'Result' : 'Input']: data && <ValuePreview of={data} />,
    Times: timesOf(job).map(([event, at]) => <small key={event}>{`${event} ${time(at)}`}</small>),
    '': (
      <>
        <button type="button" class="quiet" aria-label={`Open ${id}`} onClick={() => onOpen(id)}>
          Open
        </button>{' '}
        {state === 'failed' && <FailedJobButtons queue={queue} id={id} />}
      </>
    ),
  }
}
