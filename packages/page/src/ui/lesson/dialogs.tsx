/** The dialogs that list situations, mistakes, messages to drop, and keyboard shortcuts. */
import { type Signal, signal } from '@preact/signals'
import type { JSX } from 'preact'
import { nameOf, protocolOf } from '../../engine/recording.ts'
import { mistakes } from '../../lessons/mistakes.ts'
import { groups } from '../../lessons/situations.ts'
import { Dialog } from '../shared/dialog.tsx'
import { drop, inFlight } from './player.ts'
import { loadScenarios, openSituation, run, scenarios } from './simulation.ts'
import { protocolNames } from './terms.ts'

export type DialogName = 'situations' | 'mistakes' | 'messages' | 'keys'

export const openDialog: Signal<DialogName | null> = signal(null)

const dialogs = { situations: Situations, mistakes: Mistakes, messages: Messages, keys: Shortcuts }

export function Dialogs(): JSX.Element | null {
  const Open = openDialog.value && dialogs[openDialog.value]
  return Open && <Open />
}

function close(): void {
  openDialog.value = null
}

/** Closes a dialog with its native `close`, which returns the focus to where it was before. */
function closeDialogOf(button: Element): void {
  button.closest('dialog')?.close()
  close()
}

interface ChoiceProps {
  readonly id: string
  readonly title: string
  readonly about: string
}

function Choice({ id, title, about }: ChoiceProps): JSX.Element {
  return (
    <li>
      <button
        type="button"
        class="choice"
        aria-current={run.value.situation === id}
        onClick={({ currentTarget }) => {
          closeDialogOf(currentTarget)
          openSituation(id)
        }}
      >
        <strong>{title}</strong>
        {about}
      </button>
    </li>
  )
}

function Situations(): JSX.Element {
  return (
    <Dialog title="Situations" onClose={close}>
      {groups.map(({ title, situations }) => (
        <section key={title}>
          <h3>{title}</h3>
          <ul>
            {situations
              .filter(({ step = 0 }) => step === 0)
              .map((one) => (
                <Choice key={one.id} id={one.id} title={one.title} about={one.about} />
              ))}
          </ul>
        </section>
      ))}
      <details onToggle={() => void loadScenarios()}>
        <summary>The scenarios of the tests</summary>
        <ul>
          {scenarios.value.map(({ id, title, about }) => (
            <Choice key={id} id={id} title={title} about={about.split(/(?<=[.:]) /, 1)[0] ?? ''} />
          ))}
        </ul>
      </details>
    </Dialog>
  )
}

function Mistakes(): JSX.Element {
  return (
    <Dialog title="Break a rule" onClose={close}>
      <p>
        Each of these runs the real code with one rule changed, until a guarantee of Raft breaks.
      </p>
      <ul>
        {mistakes.map(({ id, title, rule }) => (
          <Choice key={id} id={id} title={title} about={rule} />
        ))}
      </ul>
    </Dialog>
  )
}

function Messages(): JSX.Element {
  const messages = inFlight()
  return (
    <Dialog title="Drop a message" onClose={close}>
      {messages.length === 0 && (
        <p>No message is in flight. Play on, and pause when you see one.</p>
      )}
      <ul>
        {messages.map(({ id, from, to, text }) => {
          const protocol = protocolOf(from)
          return (
            <li key={id}>
              <button
                type="button"
                class="choice"
                onClick={({ currentTarget }) => {
                  closeDialogOf(currentTarget)
                  drop(id)
                }}
              >
                <strong>
                  {protocol !== null && `${protocolNames[protocol]}: `}
                  {`${nameOf(from)} → ${nameOf(to)}`}
                </strong>
                {text}
              </button>
            </li>
          )
        })}
      </ul>
    </Dialog>
  )
}

const shortcuts: readonly (readonly [key: string, what: string])[] = [
  ['Space', 'play or pause'],
  ['← →', 'one event back or forward'],
  ['Shift + ← →', 'to the previous or next headline'],
  ['Home, End', 'to the beginning or end of the recording'],
  ['1 to 9', 'select a server'],
  ['?', 'this list'],
]

const legendEntries: readonly (readonly [mark: string, what: string])[] = [
  ['Filled disc', 'the leader. A double ring is a server that wrongly believes that it leads.'],
  ['Segments', 'the votes of a candidate'],
  ['Arc', 'what is left of the election timeout'],
  ['Square', 'a message with entries. A ring is a heartbeat or a vote request, a dot an answer.'],
  ['Filled entry', 'committed, as far as that server knows. A dashed one is not on disk yet.'],
  ['Triangle', 'where the selected leader continues with each follower (nextIndex)'],
]

function Shortcuts(): JSX.Element {
  return (
    <Dialog title="Keys and marks" onClose={close}>
      {[shortcuts, legendEntries].map((list) => (
        <dl key={list[0]?.[0]}>
          {list.map(([name, what]) => (
            <div key={name}>
              <dt>{name}</dt>
              <dd>{what}</dd>
            </div>
          ))}
        </dl>
      ))}
      <p>
        Click a message to drop it, or a link to cut it. Draw a line across the cluster to divide
        the network. Every action is part of the link that you copy.
      </p>
    </Dialog>
  )
}
