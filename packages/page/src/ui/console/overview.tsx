/** The first view: the members, the plots of the last minutes, and the events. */
import type { Health, MemberRow } from '@kontiki/server/internal/console/messages.js'
import type { ComponentChildren, JSX } from 'preact'
import { backupAction, transferAction } from './actions.tsx'
import { ActionButton } from './confirmation.tsx'
import { hasPort, isCurrent } from './connection.ts'
import { count, date, duration, milliseconds, size, time } from './format.ts'
import { Table } from './parts.tsx'
import { minutesCovered, Plot } from './plot.tsx'

export function Overview({ health }: { readonly health: Health }): JSX.Element {
  const { members, store } = health
  const rows = members.map((member) => ({
    id: member.id,
    class: member.unreachableSince === null ? '' : 'unreachable',
    cells: cellsOf(member, health),
  }))
  const minutes = minutesCovered(health)
  const last = health.points.at(-1)
  const [requests, writes] = [last?.requestsPerSecond ?? 0, last?.writesPerSecond ?? 0]
  return (
    <>
      <div class="heading">
        <h2>Members</h2>
        {store !== null && health.isRoot && hasPort.value && (
          <ActionButton action={() => backupAction(health)}>Backup…</ActionButton>
        )}
      </div>
      <Table name="Members" rows={rows} />
      <h2>The last {minutes === 1 ? 'minute' : `${minutes} minutes`}</h2>
      <div class="plots">
        <Plot
          of={health}
          field="requestsPerSecond"
          title="Requests"
          format={(n) => `${count(n)} / s`}
        >
          {last?.requestsPerSecond == null
            ? 'reads and writes'
            : `reads ${count(requests - writes)} · writes ${count(writes)}`}
        </Plot>
        <Plot
          of={health}
          field="latencyMs"
          title="Latency"
          format={milliseconds}
          fallback="no answer"
        >
          of a linearizable read
        </Plot>
        <Plot of={health} field="syncMs" title="Syncs" format={milliseconds} fallback="none">
          mean of the slowest member
        </Plot>
        {store !== null && (
          <Plot
            of={health}
            field="bytes"
            title="Size of keys"
            format={size}
            limit={store.quotaBytes}
          >
            {Math.round((100 * store.bytes) / store.quotaBytes)} % of {size(store.quotaBytes)}
            {` · ${count(store.keys)} ${store.keys === 1 ? 'key' : 'keys'}`}
            {!isCurrent.value && ` in the old copy on ${health.server}`}
          </Plot>
        )}
        {store === null && (
          <p class="box empty">The size is unknown until this member can use its copy.</p>
        )}
      </div>
      <Events of={health} />
    </>
  )
}

function Events({ of: { events, hasEarlierEvents } }: { readonly of: Health }): JSX.Element {
  return (
    <>
      <h2>{hasEarlierEvents ? `The latest ${events.length} events` : 'Events'}</h2>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must scroll the list. */}
      <ol class="box events" aria-label="Events" tabIndex={0}>
        {events.map(({ at, server, text }) => (
          <li key={`${at} ${server} ${text}`}>
            <time>{time(at)}</time>
            <span>
              <b>{server}</b> {text}
            </span>
          </li>
        ))}
      </ol>
    </>
  )
}

const diskTexts = { well: 'ok', full: 'full', silent: 'hangs' } as const

/** Formats a certificate's expiry. The year 9999 means that it never expires. */
function expiryText(expiresAt: number): string {
  return new Date(expiresAt).getUTCFullYear() === 9999 ? 'no expiry' : `until ${date(expiresAt)}`
}

function cellsOf(member: MemberRow, health: Health): Record<string, ComponentChildren> {
  const { id, address, unreachableSince, isLagging, figures } = member
  const isReachable = unreachableSince === null
  const marked = (isBad: boolean, text: string) => <span class={isBad ? 'flag' : ''}>{text}</span>
  const expiresAt = figures?.certificateExpiresAt ?? null
  const isSoon = (expiresAt ?? Infinity) < health.at + 7 * 86_400_000
  const lag = figures?.lag ?? null
  const roundTripMs = figures?.roundTripMs ?? null
  const canLead = health.isRoot && isReachable && figures?.role === 'follower'
  const known = (cell: ComponentChildren) => (figures === null ? '–' : cell)
  return {
    Member: <b>{id}</b>,
    Address: address === null ? <span class="soft">no port</span> : <code>{address}</code>,
    Role: isReachable ? (
      <span class={`role ${figures?.role}`}>{figures?.role}</span>
    ) : (
      <>
        <span class="role lost">unreachable since {time(unreachableSince)}</span>
        {figures !== null && <small>old figures, from {time(figures.at)}</small>}
      </>
    ),
    Lag:
      lag === null
        ? member.isRemoved
          ? '–'
          : 'unknown'
        : marked(isLagging, lag === 1 ? '1 entry' : `${count(lag)} entries`),
    'Round trip':
      id === health.server ? 'local' : roundTripMs === null ? '–' : milliseconds(roundTripMs),
    Disk: known(marked(figures?.disk !== 'well', diskTexts[figures?.disk ?? 'well'])),
    Uptime: known(duration(figures?.uptimeMs ?? 0)),
    Version: known(figures?.version),
    Certificate: known(
      expiresAt === null ? (
        <span class="absent">no TLS</span>
      ) : (
        marked(isSoon, expiryText(expiresAt))
      ),
    ),
    '': canLead && (
      <ActionButton action={() => transferAction(id)} label={`Make leader: ${id}`}>
        Make leader…
      </ActionButton>
    ),
  }
}
