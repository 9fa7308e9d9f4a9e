/** One key: its value as text, JSON or bytes, its editor, and its history. */
import type { KeyDetails, ShownEntry } from '@kontiki/server/internal/console/messages.js'
import type { JSX } from 'preact'
import { useEffect, useMemo, useRef, useState } from 'preact/hooks'
import { ActionButton, changeKeyAction, deleteKeyAction } from './actions.tsx'
import { bytesOf, bytesOfHex, hexOf, indentedJson, isJson, textOf } from './bytes.ts'
import { isCurrent, useLive } from './connection.ts'
import { size } from './format.ts'
import { KeyName, Placeholder, Text, truncateUtf8, ValuePreview } from './parts.tsx'
import { linkTo, place } from './place.ts'

/** A value longer than this is truncated for display, except in the editor. */
const shownBytesMax = 64 * 1024

export function KeyPanel({ name }: { readonly name: string }): JSX.Element {
  const [revision, setRevision] = useState(0)
  /** The entry on which the editor's text is based. */
  const [edited, setEdited] = useState<ShownEntry | null>(null)
  const live = useLive('key', { key: name, revision })
  const known = useRef<KeyDetails | null>(null)
  known.current = live.answer ?? known.current
  const panel = useRef<HTMLElement>(null)
  useEffect(() => {
    if (edited === null) panel.current?.focus()
  }, [edited])
  const entry = live.answer?.entry
  return (
    <section class="box key" aria-label="Key" ref={panel} tabIndex={-1}>
      <header>
        <h3>
          <KeyName of={name} />
        </h3>
        <a href={linkTo({ ...place.value, key: '' })} aria-label="Close the key">
          ✕
        </a>
      </header>
      {edited !== null ? (
        <Editor name={name} old={edited} now={entry} onEnd={() => setEdited(null)} />
      ) : entry === undefined ? (
        <Placeholder live={live} />
      ) : entry === null ? (
        <p class="empty">This key does not exist.</p>
      ) : (
        <Value entry={entry}>
          {revision === 0 ? (
            <>
              <button
                type="button"
                class="quiet"
                disabled={!isCurrent.value}
                onClick={() => setEdited(entry)}
              >
                Edit
              </button>
              <ActionButton action={() => deleteKeyAction(name, entry)}>Delete…</ActionButton>
            </>
          ) : (
            <span class="flag">An earlier value</span>
          )}
        </Value>
      )}
      {edited === null && <History of={known.current} revision={revision} onSelect={setRevision} />}
    </section>
  )
}

const valueFormats = ['Text', 'JSON', 'Bytes'] as const

function Value(props: { readonly entry: ShownEntry; readonly children: JSX.Element }): JSX.Element {
  const { value, version, createRevision, modRevision, lease } = props.entry
  const [chosen, setChosen] = useState<(typeof valueFormats)[number] | null>(null)
  const { length, shown } = useMemo(() => {
    const all = bytesOf(value)
    const start = truncateUtf8(all, shownBytesMax)
    const text = textOf(start)
    const json = text === null || start.length < all.length ? null : indentedJson(text)
    return { length: all.length, shown: { Text: text, JSON: json, Bytes: hexOf(start) } }
  }, [value])
  const best = shown.JSON !== null ? 'JSON' : shown.Text !== null ? 'Text' : 'Bytes'
  const form = chosen !== null && shown[chosen] !== null ? chosen : best
  return (
    <>
      <p class="soft">
        {size(length)} · version {version} · revision {modRevision}, created at {createRevision}
        {lease !== null && ` · lease ${lease}`}
      </p>
      <div class="tools">
        <div class="switch" role="group" aria-label="Form of the value">
          {valueFormats.map((one) => (
            <button
              key={one}
              type="button"
              aria-pressed={one === form}
              disabled={shown[one] === null}
              onClick={() => setChosen(one)}
            >
              {one}
            </button>
          ))}
        </div>
        {props.children}
      </div>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must scroll the value. */}
      <pre class="value" tabIndex={0}>
        <Text of={shown[form] ?? ''} hasLines />
      </pre>
      {length > shownBytesMax && <p class="soft">These are the first {size(shownBytesMax)}.</p>}
    </>
  )
}

interface EditorProps {
  readonly name: string
  readonly old: ShownEntry
  readonly now: ShownEntry | null | undefined
  readonly onEnd: () => void
}

/** Edits a value. A value with control characters is edited in hexadecimal, to preserve them. */
function Editor({ name, old, now, onEnd }: EditorProps): JSX.Element {
  const { isText, first } = useMemo(() => {
    const bytes = bytesOf(old.value)
    const text = textOf(bytes)
    const isText = text !== null && !/(?![\n\t])\p{Cc}/u.test(text)
    return { isText, first: isText ? text : hexOf(bytes) }
  }, [old])
  const [text, setText] = useState(first)
  const field = useRef<HTMLTextAreaElement>(null)
  useEffect(() => field.current?.focus(), [])
  const value = isText ? new TextEncoder().encode(text) : bytesOfHex(text)
  const wasJson = useMemo(() => isJson(bytesOf(old.value)), [old])
  const hints = [
    now !== undefined && now?.modRevision !== old.modRevision && 'The key has changed meanwhile.',
    value === null && 'Each byte needs two hexadecimal digits.',
    wasJson && value !== null && !isJson(value) && 'The value is no longer JSON.',
  ]
  return (
    <>
      <textarea
        ref={field}
        class="value"
        aria-label={isText ? 'Value' : 'Value in hexadecimal'}
        rows={12}
        autocapitalize="off"
        spellcheck={false}
        value={text}
        onInput={({ currentTarget }) => setText(currentTarget.value)}
      />
      <div class="tools">
        <span class="flag" role="status">
          {hints.filter(Boolean).join(' ')}
        </span>
        <ActionButton
          action={() => changeKeyAction(name, old, value as Uint8Array, onEnd)}
          isPossible={value !== null && isCurrent.value}
        >
          Save…
        </ActionButton>
        <button type="button" class="quiet" onClick={onEnd}>
          Cancel
        </button>
      </div>
    </>
  )
}

const historyEndTexts = {
  created: '',
  compacted: 'Earlier values are compacted.',
  limit: 'Only the last 20 values are listed.',
} as const

interface HistoryProps {
  readonly of: KeyDetails | null
  readonly revision: number
  readonly onSelect: (revision: number) => void
}

function History({ of, revision, onSelect }: HistoryProps): JSX.Element | null {
  if (of === null || of.history.length === 0) return null
  return (
    <>
      <h2>History</h2>
      <ol class="rows history">
        {of.history.map((one, at) => {
          const own = at === 0 ? 0 : one.revision
          return (
            <li key={own}>
              <button type="button" aria-current={own === revision} onClick={() => onSelect(own)}>
                <span class="soft">revision {one.revision}</span>
                <span>
                  <ValuePreview of={one} />
                </span>
                <small>{at === 0 ? 'now' : `version ${one.version}`}</small>
              </button>
            </li>
          )
        })}
      </ol>
      {of.historyEnd !== 'created' && <p class="soft">{historyEndTexts[of.historyEnd]}</p>}
    </>
  )
}
