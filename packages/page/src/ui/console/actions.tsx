/** The actions of the console. Each runs after a confirmation that names its effect. */
import type {
  ClearableState,
  LockRow,
  QueueRow,
  ShownEntry,
} from '@kontiki/server/internal/console/messages.js'
import { type Signal, signal } from '@preact/signals'
import { counted } from 'kontiki/internal/base/counted.js'
import type { ComponentChildren, JSX } from 'preact'
import { useRef, useState } from 'preact/hooks'
import { Dialog } from '../shared/dialog.tsx'
import { base64Of, bytesOf, isJson } from './bytes.ts'
import { actionCount, call, isCurrent, post } from './connection.ts'
import { count, sentence, size } from './format.ts'
import { KeyName, Text } from './parts.tsx'

interface Action {
  /** The title of the dialog, and the text of its button. */
  readonly title: string
  readonly effect: ComponentChildren
  /** A warning about a likely mistake. The dialog shows it above `effect`. */
  readonly warning?: string | false
  readonly isDestructive?: boolean
  /** Performs the action, and resolves with a success message. */
  readonly run: () => Promise<string>
}

const pendingAction: Signal<Action | null> = signal(null)
const statusMessage: Signal<string> = signal('')
const statusMessageMs = 6000
let statusMessageTimer: ReturnType<typeof setTimeout> | undefined

interface ButtonProps {
  /** Called on the click, so that the action uses the revision that is shown at that time. */
  readonly action: () => Action
  readonly label?: string
  readonly isPossible?: boolean
  readonly children: ComponentChildren
}

export function ActionButton({ action, label, isPossible, children }: ButtonProps): JSX.Element {
  const ask = (): void => {
    pendingAction.value = action()
  }
  const isDisabled = !(isPossible ?? isCurrent.value)
  return (
    <button type="button" class="quiet" aria-label={label} disabled={isDisabled} onClick={ask}>
      {children}
    </button>
  )
}

export function Confirmations(): JSX.Element {
  return (
    <>
      {pendingAction.value !== null && <Confirmation action={pendingAction.value} />}
      <p class="report" role="status">
        {statusMessage.value}
      </p>
    </>
  )
}

function Confirmation({ action }: { readonly action: Action }): JSX.Element {
  const [state, setState] = useState<'asking' | 'running' | Error>('asking')
  const buttons = useRef<HTMLDivElement>(null)
  const close = (): void => buttons.current?.closest('dialog')?.close()
  const confirm = async (): Promise<void> => {
    if (state === 'running') return
    setState('running')
    try {
      showStatusMessage(await action.run())
      close()
    } catch (error) {
      // Show the error in the dialog, or in the status line if the dialog was closed meanwhile.
      if (pendingAction.value === action) setState(error as Error)
      else showStatusMessage(`${action.title} has failed: ${(error as Error).message}.`)
    }
    actionCount.value += 1
  }
  const onClose = (): void => {
    pendingAction.value = null
  }
  return (
    <Dialog title={action.title} onClose={onClose}>
      {action.warning && <p class="caution">{action.warning}</p>}
      <p>{action.effect}</p>
      {state instanceof Error && <p role="alert">{sentence(state.message)}</p>}
      <div class="buttons" ref={buttons}>
        <button type="button" class="quiet" onClick={close}>
          {state === 'asking' ? 'Cancel' : 'Close'}
        </button>
        <button
          type="button"
          class={action.isDestructive ? 'main destructive' : 'main'}
          aria-disabled={state === 'running'}
          onClick={confirm}
        >
          {state === 'running' ? 'Waiting…' : action.title}
        </button>
      </div>
    </Dialog>
  )
}

function showStatusMessage(text: string): void {
  statusMessage.value = text
  clearTimeout(statusMessageTimer)
  statusMessageTimer = setTimeout(() => {
    statusMessage.value = ''
  }, statusMessageMs)
}

const notJsonWarning =
  'A program that reads this key as JSON, which is the default, will get an error. ' +
  'In JSON, a text needs double quotes: "dark".'

export function addKeyAction(key: string, value: Uint8Array, done: () => void): Action {
  return {
    title: 'Add the key',
    warning: !isJson(value) && `The value is not JSON. ${notJsonWarning}`,
    effect: (
      <>
        <KeyName of={key} /> is created with a value of {size(value.length)}, unless it exists
        already. All clients see it at once.
      </>
    ),
    run: async () => {
      await call('put', { key, modRevision: 0, value: base64Of(value) })
      done()
      return 'The key was added.'
    },
  }
}

export function changeKeyAction(
  key: string,
  old: ShownEntry,
  value: Uint8Array,
  done: () => void,
): Action {
  const { modRevision } = old
  const endsJson = isJson(bytesOf(old.value)) && !isJson(value)
  return {
    title: endsJson ? 'Save a value that is not JSON' : 'Change the key',
    warning: endsJson && `The current value is JSON, and the new one is not. ${notJsonWarning}`,
    effect: (
      <>
        <KeyName of={key} /> gets a new value of {size(value.length)}, unless it has changed since
        revision {modRevision}. All clients see it at once.
        {old.lease !== null && ' The key keeps its lease.'}
      </>
    ),
    isDestructive: endsJson,
    run: async () => {
      await call('put', { key, modRevision, value: base64Of(value) })
      done()
      return 'The key was changed.'
    },
  }
}

export function deleteKeyAction(key: string, { modRevision }: ShownEntry): Action {
  return {
    title: 'Delete the key',
    effect: (
      <>
        <KeyName of={key} /> is deleted for all clients, unless it has changed since revision{' '}
        {modRevision}. The console cannot undo this.
      </>
    ),
    isDestructive: true,
    run: () => call('delete', { key, modRevision }).then(() => 'The key was deleted.'),
  }
}

export function releaseLockAction({ name, kind, holder, waiterCount }: LockRow): Action {
  const { key, createRevision, instance } = holder
  const client =
    instance === null ? (
      'its client'
    ) : (
      <>
        process {instance.pid} on <Text of={instance.host} />
      </>
    )
  const next = `It passes to the first of ${counted(waiterCount, 'waiting client')}.`
  return {
    title: kind === 'election' ? 'End the leadership' : 'Release the lock',
    effect: (
      <>
        The key <KeyName of={key} /> is deleted, so {client} loses <KeyName of={name} />.{' '}
        {waiterCount > 1 ? next : waiterCount === 1 && 'It passes to the waiting client.'} The
        former holder continues its work until it notices: only a check of the fencing token keeps
        the two apart.
      </>
    ),
    isDestructive: true,
    run: () => call('release', { key, createRevision }).then(() => 'The lock was released.'),
  }
}

export function runTaskAction(task: string): Action {
  return {
    title: 'Run the task now',
    effect: (
      <>
        One instance runs <Text of={task} /> once, in addition to its schedule. If no instance
        begins the run within a minute, the request ends.
      </>
    ),
    run: () => call('run', { task }).then(() => 'The run was requested.'),
  }
}

export function retryJobAction(queue: string, job: string): Action {
  return {
    title: 'Retry the job',
    effect: (
      <>
        <Text of={job} /> waits in <Text of={queue} /> again, with all its attempts.
      </>
    ),
    run: () => call('retry', { queue, job }).then(() => 'The job waits again.'),
  }
}

export function cancelJobAction(queue: string, job: string): Action {
  return {
    title: 'Delete the job',
    effect: (
      <>
        <Text of={job} /> is deleted from <Text of={queue} />, with its input and its error. The
        console cannot undo this.
      </>
    ),
    isDestructive: true,
    run: () => call('cancel', { queue, job }).then(() => 'The job was deleted.'),
  }
}

export function pauseAction({ name: queue, isPaused }: QueueRow): Action {
  const done = isPaused ? 'The queue was resumed.' : 'The queue is paused.'
  return {
    title: isPaused ? 'Resume the queue' : 'Pause the queue',
    effect: (
      <>
        The workers of <Text of={queue} />{' '}
        {isPaused ? 'take jobs again.' : 'finish their jobs and take no more. New jobs wait.'}
      </>
    ),
    run: () => call(isPaused ? 'resume' : 'pause', { queue }).then(() => done),
  }
}

export function retryAllAction({ name: queue, failed }: QueueRow): Action {
  return {
    title: 'Retry all failed jobs',
    effect: (
      <>
        All failed jobs of <Text of={queue} /> ({count(failed)} at the moment) wait again, with all
        their attempts.
      </>
    ),
    run: () => call('retryAll', { queue }).then(() => 'The jobs wait again.'),
  }
}

export function clearAction(queue: QueueRow, state: ClearableState): Action {
  return {
    title: `Delete all ${state} jobs`,
    warning: state === 'done' && 'Their ids become free, so a repeated add runs its job again.',
    effect: (
      <>
        All {state} jobs of <Text of={queue.name} /> ({count(queue[state])} at the moment) are
        deleted. The console cannot undo this.
      </>
    ),
    isDestructive: true,
    run: () => call('clear', { queue: queue.name, state }).then(() => 'The jobs were deleted.'),
  }
}

export function transferAction(to: string): Action {
  return {
    title: 'Transfer the leadership',
    effect:
      `${to} becomes the leader of the cluster. Writes wait until it is elected, ` +
      'which normally takes less than a second.',
    run: () => call('transfer', { to }).then(() => `${to} is the leader.`),
  }
}

export function backupAction(bytes: number): Action {
  return {
    title: 'Download a backup',
    effect:
      'A server takes a snapshot, and this browser saves it as a file. It is not encrypted, and ' +
      `contains all keys and values (about ${size(bytes)}), the users and their password hashes.`,
    run: async () => {
      const file = await (await post('backup', {})).blob()
      const download = `kontiki-${new Date().toISOString().replace(/[-:]|\.\d+/g, '')}.backup`
      const href = URL.createObjectURL(file)
      Object.assign(document.createElement('a'), { href, download }).click()
      setTimeout(() => URL.revokeObjectURL(href), 60_000)
      return `The backup has ${size(file.size)}. Use it with kontiki restore.`
    },
  }
}
