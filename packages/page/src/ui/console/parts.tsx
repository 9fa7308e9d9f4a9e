/** Small components that several views use. Keys and values are rendered only as text nodes. */
import type { Instance, Preview } from '@kontiki/server/internal/console/messages.js'
import { shortened } from 'kontiki/internal/base/shortened.js'
import type { ComponentChildren, JSX } from 'preact'
import { useState } from 'preact/hooks'
import { bytesOf, splitEscapes } from './bytes.ts'
import { health, type Live } from './connection.ts'
import { count, sentence, size } from './format.ts'

/** Keys longer than this are truncated for display. */
const nameBytesMax = 1024

interface TextProps {
  readonly of: Uint8Array | string
  readonly hasLines?: boolean
}

/** Shows text with invisible characters escaped, in a colour that real backslashes lack. */
export function Text({ of, hasLines = false }: TextProps): JSX.Element {
  return (
    <bdi class="text" dir="ltr">
      {splitEscapes(of, hasLines).map((part, at) => (at % 2 === 0 ? part : <i key={at}>{part}</i>))}
    </bdi>
  )
}

/** Shows the start of a long text, with a button for the rest. It cannot be inside a link. */
export function LongText(props: TextProps & { readonly lengthMax?: number }): JSX.Element {
  const { of, hasLines = false, lengthMax = 200 } = props
  const [isOpen, setOpen] = useState(false)
  if (of.length <= lengthMax) return <Text of={of} hasLines={hasLines} />
  const isText = typeof of === 'string'
  const start = isText ? shortened(of, lengthMax) : truncateUtf8(of, lengthMax)
  const length = isText ? `${count(of.length)} characters` : size(of.length)
  return (
    <span class={isOpen ? 'long open' : 'long'}>
      <Text of={isOpen ? of : start} hasLines={hasLines} />
      {isOpen ? ' ' : '… '}
      <button type="button" class="link" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        {isOpen ? 'Show less' : `Show all ${length}`}
      </button>
    </span>
  )
}

/** Shows a key, which is passed in base64. */
export function KeyName({ of }: { readonly of: string }): JSX.Element {
  return <LongText of={bytesOf(of)} lengthMax={nameBytesMax} />
}

/** Shows the start of a key or of a value, inside a link that leads to all of it. */
export function LinkText({ of }: { readonly of: string }): JSX.Element {
  const bytes = bytesOf(of)
  const start = truncateUtf8(bytes, nameBytesMax)
  return (
    <>
      <Text of={start} />
      {start.length < bytes.length && '…'}
    </>
  )
}

/** Truncates bytes to at most `length`, without splitting a UTF-8 character. */
export function truncateUtf8(bytes: Uint8Array, length: number): Uint8Array {
  let end = length
  while (end > length - 3 && (bytes[end] ?? 0) >> 6 === 2) end -= 1
  return bytes.subarray(0, end)
}

export function ValuePreview({ of }: { readonly of: Preview }): JSX.Element {
  if (of.size === 0) return <small>(empty)</small>
  return (
    <>
      <LinkText of={of.start} />
      {atob(of.start).length < of.size && '…'}
    </>
  )
}

export function InstanceName({ of }: { readonly of: Instance }): JSX.Element {
  const member = of.member === undefined ? '' : ` · member ${of.member}`
  return (
    <span>
      <Text of={of.host} />
      <small>
        <Text of={`process ${of.pid}${member}`} />
      </small>
    </span>
  )
}

interface TableProps {
  readonly name: string
  /** The rows. `cells` is keyed by column title, and the title '' marks the column of buttons. */
  readonly rows: readonly {
    readonly id: string
    readonly class?: string
    readonly cells: Readonly<Record<string, ComponentChildren>>
  }[]
}

/** A table. On a narrow screen, each row becomes a card with the titles beside its cells. */
export function Table({ name, rows }: TableProps): JSX.Element {
  return (
    <table class="box cards" aria-label={name}>
      <thead>
        <tr>
          {Object.keys(rows[0]?.cells ?? {}).map((title) => (
            <th key={title} scope="col">
              {title || <span class="unseen">Actions</span>}
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map((row) => (
          <tr key={row.id} class={row.class}>
            {Object.entries(row.cells).map(([title, cell]) => (
              <td key={title} data-title={title}>
                {cell}
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  )
}

interface PagesProps {
  /** The `skip` of each page up to the shown one, without the first page. */
  readonly skips: readonly number[]
  /** The `skip` of the next page, if there is one. */
  readonly next: number | null | undefined
  readonly onTurn: (skips: readonly number[]) => void
  /** What the pages contain, where the view has several lists. */
  readonly of?: string
}

export function Pages({ skips, next, onTurn, of = 'page' }: PagesProps): JSX.Element | null {
  if (skips.length === 0 && next == null) return null
  return (
    <nav class="pages" aria-label="Pages">
      {skips.length > 0 && (
        <button type="button" onClick={() => onTurn(skips.slice(0, -1))}>
          {`← Previous ${of}`}
        </button>
      )}
      {next != null && (
        <button type="button" onClick={() => onTurn([...skips, next])}>
          {`Next ${of} →`}
        </button>
      )}
    </nav>
  )
}

/** Says that a list omits what the user may not read. */
export function RolesNote({ of }: { readonly of: string }): JSX.Element | null {
  if (health.value?.isRoot !== false) return null
  return <p class="soft">This list omits the {of} that your roles may not read.</p>
}

/** The placeholder for an answer that is loading or has failed. */
export function Placeholder({ live }: { readonly live: Live<unknown> }): JSX.Element {
  if (live.problem === null) return <p class="box empty">Loading…</p>
  return (
    <p class="box empty" role="alert">
      {sentence(live.problem)}
    </p>
  )
}
