/** The view of scheduled tasks: when each runs, and how its last run has ended. */
import type { TaskRow } from '@kontiki/server/internal/console/messages.js'
import type { JSX } from 'preact'
import { runTaskAction } from './actions.tsx'
import { ActionButton } from './confirmation.tsx'
import { health, isCurrent, useLive } from './connection.ts'
import { count, duration, time } from './format.ts'
import { InstanceName, Placeholder, RolesNote, Table, Text } from './parts.tsx'

export function Tasks(): JSX.Element {
  const live = useLive('tasks', {})
  if (live.answer === null) return <Placeholder live={live} />
  const now = health.value?.at ?? 0
  const rows = live.answer.rows.map((task) => ({
    id: task.name,
    cells: {
      Task: (
        <b>
          <Text of={task.name} />
        </b>
      ),
      Schedule: <Schedule of={task} />,
      'Next run': <NextRun of={task} now={now} />,
      'Last run': <LastRun of={task} now={now} />,
      Instance: task.last?.instance && <InstanceName of={task.last.instance} />,
      Result: task.last && <Result of={task} />,
      '': (
        <ActionButton
          action={() => runTaskAction(task.name)}
          label={`Run now: ${task.name}`}
          isPossible={
            isCurrent.value && task.schedule !== null && !task.running && !task.isRequested
          }
        >
          Run now…
        </ActionButton>
      ),
    },
  }))
  return (
    <>
      {rows.length > 0 && <Table name="Scheduled tasks" rows={rows} />}
      {rows.length === 0 && (
        <p class="box empty">
          There are no tasks. A task appears here when a program calls <code>store.every</code>.
        </p>
      )}
      {!live.answer.isComplete && <p class="soft">Only the first 2,000 keys of tasks are read.</p>}
      <RolesNote of="tasks" />
    </>
  )
}

interface CellProps {
  readonly of: TaskRow
  readonly now: number
}

function Schedule({ of: { schedule, timeZone } }: Pick<CellProps, 'of'>): JSX.Element {
  if (schedule === null) return <span class="soft">unknown</span>
  if (timeZone === null) {
    return (
      <span class="interval">
        every <Text of={schedule} />
      </span>
    )
  }
  return (
    <>
      <Text of={schedule} />
      <small>
        <Text of={timeZone} />
      </small>
    </>
  )
}

function NextRun({ of: { running, isRequested, isOverdue, nextAt }, now }: CellProps): JSX.Element {
  if (running !== null) {
    const { beganAt, instance } = running
    return (
      <>
        <span class="state running">running for {duration(now - beganAt)}</span>
        {instance !== null && (
          <small>
            on <Text of={instance.host} />, process {instance.pid}
          </small>
        )}
      </>
    )
  }
  if (isRequested) return <span class="state">requested</span>
  if (nextAt === null) return <span class="soft">unknown</span>
  return (
    <>
      {isOverdue && <span class="state late">overdue</span>}
      {!isOverdue && (nextAt - now < 1000 ? 'now' : `in ${duration(nextAt - now)}`)}
      <small>{time(nextAt)}</small>
    </>
  )
}

function LastRun({ of: { last }, now }: CellProps): JSX.Element {
  if (last === null) return <span class="soft">none yet</span>
  const { beganAt, tookMs, isRequested } = last
  const took = tookMs === null ? '' : tookMs < 10_000 ? `${count(tookMs)} ms` : duration(tookMs)
  const details = [time(beganAt), took && `took ${took}`, isRequested && 'on request']
  return (
    <>
      {duration(now - beganAt)} ago
      <small>{details.filter(Boolean).join(' · ')}</small>
    </>
  )
}

/** A task stores this many characters of its result or error, and then an ellipsis. */
const storedLengthMax = 500

const outcomes = {
  ok: ['succeeded', ''],
  failed: ['failed', ''],
  stopped: ['stopped', 'The program has stopped the run.'],
  lost: ['interrupted', 'The instance has crashed, or has lost the cluster.'],
  unknown: ['unknown', 'The run has left no result.'],
} as const

function Result({ of: { last, failures } }: Pick<CellProps, 'of'>): JSX.Element {
  const { outcome = 'unknown', text = '' } = last ?? {}
  const [word, explanation] = outcomes[outcome]
  return (
    <div class="result">
      <span class={`state ${outcome}`}>
        {word}
        {outcome === 'failed' && failures > 1 && ` ${count(failures)} times in a row`}
      </span>
      {explanation !== '' ? (
        <small>{explanation}</small>
      ) : (
        text !== '' && <Text of={text} hasLines />
      )}
      {text.length >= storedLengthMax && text.endsWith('…') && (
        <small>The task stores only the first {storedLengthMax} characters.</small>
      )}
    </div>
  )
}
