/** The logs of all servers as a grid, and how many disks hold each entry of the leader. */
import { computed, type ReadonlySignal } from '@preact/signals'
import type { JSX } from 'preact'
import { useEffect, useRef } from 'preact/hooks'
import {
  clustersOf,
  type EntryView,
  isLeading,
  isMajority,
  type Moment,
  nameOf,
  protocolOf,
  type ServerView,
} from '../../engine/recording.ts'
import { moment, selected } from './player.ts'
import { highlighted } from './story.tsx'
import { protocolNames, termColor } from './terms.ts'

/** The minimum number of columns, even if all logs are shorter. */
const columnsMin = 8
/** The maximum number of entries shown for a log. Older entries are hidden. */
const columnsMax = 60

const lastIndex: ReadonlySignal<number> = computed(() => {
  return Math.max(0, ...moment.value.servers.map(({ baseIndex, log }) => baseIndex + log.length))
})

/** The log indexes shown as columns. They depend only on the highest index, to avoid redraws. */
const shownIndexes: ReadonlySignal<readonly number[]> = computed(() => {
  const last = lastIndex.value
  const first = Math.max(1, last - columnsMax + 1)
  const columns = Math.max(columnsMin, last - first + 2)
  return Array.from({ length: columns }, (_, i) => first + i)
})

export function Logs(): JSX.Element {
  const box = useRef<HTMLDivElement>(null)
  const last = lastIndex.value
  useEffect(() => {
    // Scroll to the column after the last entry, not to the empty columns beyond it.
    const next = box.current?.querySelector<HTMLElement>(`[data-index="${last + 1}"]`)
    if (box.current === null || next == null) return
    box.current.scrollTo({ left: next.offsetLeft + next.offsetWidth - box.current.clientWidth })
  }, [last])
  return (
    <div class="logs" ref={box}>
      {clustersOf(moment.value.servers).map((servers) => (
        <Table key={protocolOf(servers[0]?.id ?? '')} servers={servers} />
      ))}
      <p class="legend">
        <i class="entry volatile" /> in memory <i class="entry" /> on disk{' '}
        <span class="of-commit">
          <i class="entry committed" /> committed
        </span>{' '}
        <span class="of-term">
          <small>2</small>&nbsp;term&nbsp;2
        </span>
      </p>
    </div>
  )
}

/** The logs of one cluster. */
function Table({ servers }: Pick<Moment, 'servers'>): JSX.Element {
  const indexes = shownIndexes.value
  const { servers: meant, index } = highlighted.value
  const leader = servers.find((server) => server.id === selected.value)
  const protocol = protocolOf(servers[0]?.id ?? '')
  return (
    <table>
      <thead>
        <tr>
          <th scope="col">
            {protocol === null ? (
              <span class="unseen">Server</span>
            ) : (
              <strong>{protocolNames[protocol]}</strong>
            )}
          </th>
          {indexes.map((index) => (
            <th key={index} scope="col" data-index={index}>
              {index}
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {servers.map((server) => (
          <Row
            key={server.id}
            server={server}
            indexes={indexes}
            highlightedIndex={meant.length === 0 || meant.includes(server.id) ? index : null}
            next={leader?.peers.find((peer) => peer.id === server.id)?.nextIndex ?? null}
          />
        ))}
      </tbody>
      <ReplicaCounts servers={servers} indexes={indexes} />
    </table>
  )
}

interface RowProps {
  readonly server: ServerView
  readonly indexes: readonly number[]
  /** The index of the highlighted entry; null if there is none. */
  readonly highlightedIndex: number | null
  /** The selected leader's nextIndex for this server. */
  readonly next: number | null
}

/** One server's log. It reads a signal, so Preact redraws it only if that or a prop changes. */
function Row({ server, indexes, highlightedIndex, next }: RowProps): JSX.Element {
  const { id, status, log, baseIndex, commitIndex, durableIndex } = server
  return (
    <tr class={status}>
      <th scope="row">
        <button
          type="button"
          aria-pressed={selected.value === id}
          onClick={() => {
            selected.value = id
          }}
        >
          {nameOf(id)}
        </button>
      </th>
      {indexes.map((index) => {
        const entry = log[index - 1 - baseIndex]
        const marks = [
          index <= commitIndex ? 'committed' : '',
          index <= durableIndex ? '' : 'volatile',
          index === highlightedIndex ? 'meant' : '',
          index === next ? 'next' : '',
        ]
        return (
          <Cell
            key={index}
            entry={entry}
            isCompacted={index <= baseIndex}
            marks={marks.join(' ')}
          />
        )
      })}
    </tr>
  )
}

/** The symbols for entries without a command. */
const symbols: Readonly<Record<string, string>> = { noop: '·', configuration: '⚙' }

interface CellProps {
  readonly entry: EntryView | undefined
  readonly isCompacted: boolean
  readonly marks: string
}

function Cell({ entry, isCompacted, marks }: CellProps): JSX.Element {
  if (entry === undefined) {
    const title = isCompacted ? 'in a snapshot' : undefined
    return <td class={`${isCompacted ? 'covered' : 'empty'} ${marks}`} title={title} />
  }
  const { index, term, kind, text } = entry
  const what = kind === 'noop' ? 'an empty entry' : kind === 'command' ? text : `voters: ${text}`
  const state = marks.includes('committed')
    ? 'committed'
    : marks.includes('volatile')
      ? 'not on disk yet'
      : 'on disk'
  return (
    <td
      class={`entry ${marks}`}
      style={{ '--c': termColor(term) }}
      title={`Entry ${index} of term ${term}: ${what || 'a command'}. ${state}.`}
    >
      <span class="text">{symbols[kind] ?? text}</span>
      <span class="of-term">{term}</span>
    </td>
  )
}

/** How many disks hold each entry of the latest leader. */
function ReplicaCounts({
  servers,
  indexes,
}: {
  readonly servers: Moment['servers']
  readonly indexes: readonly number[]
}): JSX.Element | null {
  const leaders = servers.filter(isLeading)
  const leader = leaders.sort((a, b) => b.currentTerm - a.currentTerm)[0]
  if (leader === undefined) return null
  const copiesOf = (index: number): number | null => {
    const entry = leader.log[index - 1 - leader.baseIndex]
    if (entry === undefined) return null
    return servers.filter(({ log, baseIndex, durableIndex }) => {
      return durableIndex >= index && log[index - 1 - baseIndex]?.term === entry.term
    }).length
  }
  return (
    <tfoot>
      <tr>
        <th scope="row" title={`How many of ${servers.length} disks have the entry of the leader`}>
          disks
        </th>
        {indexes.map((index) => {
          const copies = copiesOf(index)
          const isEnough = copies !== null && isMajority(copies, servers.length)
          return (
            <td key={index} class={isEnough ? 'enough' : ''}>
              {copies === null ? '' : `${copies}/${servers.length}`}
            </td>
          )
        })}
      </tr>
    </tfoot>
  )
}
