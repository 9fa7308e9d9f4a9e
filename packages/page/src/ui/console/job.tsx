/** One job with its complete texts, and the parts that the list of jobs shows too. */
import type { JobDetails, ShownJob } from '@kontiki/server/internal/console/messages.js'
import { counted } from 'kontiki/internal/base/counted.js'
import type { JSX } from 'preact'
import { Dialog } from '../shared/dialog.tsx'
import { deleteJobAction, retryJobAction } from './actions.tsx'
import { indentedJson } from './bytes.ts'
import { ActionButton } from './confirmation.tsx'
import { isCurrent, useLive } from './connection.ts'
import { count, sentence, time } from './format.ts'
import { LongText, Placeholder, Text } from './parts.tsx'

/** A queue stores at most this many characters of an error, and of its stack trace. */
const storedLengthMax = 2000

const noInputNote = 'The queue deletes the input when a job is done.'

interface JobProps {
  readonly queue: string
  readonly id: string
}

export function JobDialog(props: JobProps & { readonly onClose: () => void }): JSX.Element {
  const { queue, id, onClose } = props
  const live = useLive('job', { queue, job: id })
  const job = live.answer?.job
  return (
    <div class="job">
      <Dialog title="Job" onClose={onClose}>
        <p>
          <Text of={id} /> in <Text of={queue} />
        </p>
        {!isCurrent.value && <p class="outdated">Old data: the job may have changed since.</p>}
        {job === undefined && <Placeholder live={live} />}
        {job === null && <p class="empty">The queue has no job with this id.</p>}
        {job != null && <Details of={job} />}
        {job?.state === 'failed' && (
          <div class="buttons">
            <FailedJobButtons queue={queue} id={id} />
          </div>
        )}
      </Dialog>
    </div>
  )
}

function Details({ of: job }: { readonly of: JobDetails }): JSX.Element {
  const { name, state, progress, error, stack, input, result, resultError } = job
  const block = (text: string | null, note?: string | false) => {
    if (text === null) return null
    return (
      <>
        {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must scroll the text. */}
        <pre class="value" tabIndex={0}>
          <Text of={text} hasLines />
        </pre>
        {note && <small>{note}</small>}
      </>
    )
  }
  // A cut never splits a character, so a cut text can be one shorter than the limit.
  const isCut = (error?.length ?? 0) >= storedLengthMax - 1
  const limit = `${count(storedLengthMax)} characters`
  const fields = {
    Name: name === null ? null : <Text of={name} />,
    State: <JobState of={job} />,
    Priority: job.priority,
    Progress: progress && <Progress of={progress} />,
    ...Object.fromEntries(timesOf(job).map(([event, at]) => [event, time(at)])),
    Error: block(error, isCut && `The queue stores only the first ${limit} of an error.`),
    'Stack trace': block(stack, `The queue stores the innermost calls, in up to ${limit}.`),
    Input: state === 'done' ? <small>{noInputNote}</small> : block(input && indentedJson(input)),
    Result: block(result && indentedJson(result)),
    'No result': resultError && <Text of={sentence(resultError)} />,
  }
  return (
    <dl>
      {Object.entries(fields)
        .filter(([, value]) => value !== null)
        .map(([title, value]) => (
          <div key={title} data-title={title}>
            <dt>{title}</dt>
            <dd>{value}</dd>
          </div>
        ))}
    </dl>
  )
}

export function FailedJobButtons({ queue, id }: JobProps): JSX.Element {
  return (
    <>
      <ActionButton action={() => retryJobAction(queue, id)}>Retry…</ActionButton>{' '}
      <ActionButton action={() => deleteJobAction(queue, id)}>Delete…</ActionButton>
    </>
  )
}

const stateClasses = {
  due: '',
  delayed: '',
  retrying: 'late',
  running: 'running',
  done: 'ok',
  failed: 'failed',
} as const

export function JobState({ of: { state, attempt } }: { readonly of: ShownJob }): JSX.Element {
  return (
    <>
      <span class={`state ${stateClasses[state]}`}>{state}</span>{' '}
      {attempt > 0 && (
        <small>{state === 'running' ? `attempt ${attempt}` : counted(attempt, 'attempt')}</small>
      )}
    </>
  )
}

/** Shows a job's progress, which is any JSON. A number has no unit: it need not be a percentage. */
export function Progress(props: { readonly of: string; readonly lengthMax?: number }): JSX.Element {
  return (
    <div class="progress">
      <LongText lengthMax={Infinity} {...props} />
    </div>
  )
}

/** Returns the times that a job has, each with its title. */
export function timesOf(job: ShownJob): [event: string, at: number][] {
  const { state, attempt, addedAt, startedAt, dueAt, finishedAt } = job
  const isWaiting = state === 'due' || state === 'delayed' || state === 'retrying'
  const times = {
    Added: addedAt,
    Started: startedAt,
    [attempt > 0 ? 'Next attempt' : 'Due']: isWaiting ? dueAt : null,
    [state === 'failed' ? 'Failed' : 'Done']: finishedAt,
  }
  return Object.entries(times).flatMap(([event, at]) => (at === null ? [] : [[event, at]]))
}
