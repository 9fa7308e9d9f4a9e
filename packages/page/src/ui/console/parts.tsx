/** Small components that several views use. Keys and values are rendered only as text nodes. */
import type { Instance, Preview } from '@kontiki/server/internal/console/messages.js'
import type { ComponentChildren, JSX } from 'preact'
import { bytesOf, splitEscapes } from './bytes.ts'
import type { Live } from './connection.ts'
import { sentence } from './format.ts'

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

/** Shows a key, or the start of a value. It is passed in base64. */
export function KeyName({ of }: { readonly of: string }): JSX.Element {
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
      <KeyName of={of.start} />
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

/** The placeholder for an answer that is loading or has failed. */
export function Placeholder({ live }: { readonly live: Live<unknown> }): JSX.Element {
  if (live.problem === null) return <p class="box empty">Loading…</p>
  return (
    <p class="box empty" role="alert">
      {sentence(live.problem)}
    </p>
  )
}
