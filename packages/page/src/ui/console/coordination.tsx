/** The views of locks and elections, and of leases. */
import type { LockCandidate, LockRow } from '@kontiki/server/internal/console/messages.js'
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { releaseLockAction } from './actions.tsx'
import { ActionButton } from './confirmation.tsx'
import { health, useLive } from './connection.ts'
import { count, duration } from './format.ts'
import {
  InstanceName,
  KeyName,
  LinkText,
  Pages,
  Placeholder,
  RolesNote,
  Table,
  ValuePreview,
} from './parts.tsx'
import { linkToKey } from './place.ts'

export function Locks(): JSX.Element {
  const live = useLive('locks', {})
  if (live.answer === null) return <Placeholder live={live} />
  const rows = live.answer.rows.map((lock) => ({
    id: lock.name,
    cells: {
      Name: (
        <b>
          <KeyName of={lock.name} />
        </b>
      ),
      Kind: lock.kind,
      Holder: <Candidate of={lock.holder} />,
      'Fencing token': lock.holder.createRevision,
      'Held for': heldFor(lock),
      Waiting: (
        <ShortList
          total={lock.waiterCount}
          items={lock.waiters.map((one) => <Candidate key={one.key} of={one} />)}
        />
      ),
      '': <ReleaseButton of={lock} />,
    },
  }))
  return (
    <>
      {rows.length > 0 && <Table name="Locks and elections" rows={rows} />}
      {rows.length === 0 && <p class="box empty">No lock is held, and no election has a leader.</p>}
      {!live.answer.isComplete && (
        <p class="soft">
          There may be more locks: the console lists at most 100, and searches at most 100,000
          leases. To release another lock, delete its holder's key under Keys.
        </p>
      )}
      <RolesNote of="locks and elections" />
    </>
  )
}

export function ReleaseButton({ of }: { readonly of: LockRow }): JSX.Element {
  return (
    <ActionButton action={() => releaseLockAction(of)}>
      {of.kind === 'election' ? 'End…' : 'Release…'}
    </ActionButton>
  )
}

function heldFor({ heldSince }: LockRow): string {
  return `at least ${duration((health.value?.at ?? 0) - heldSince)}`
}

function Candidate({ of }: { readonly of: LockCandidate }): JSX.Element {
  const { key, value, lease, instance } = of
  return (
    <a href={linkToKey(key)}>
      {lease === null ? (
        <LinkText of={key} />
      ) : instance !== null ? (
        <InstanceName of={instance} />
      ) : value.size > 0 ? (
        <ValuePreview of={value} />
      ) : (
        <>
          lease <code>{lease}</code>
        </>
      )}
    </a>
  )
}

/** Shows the first items of a list, and how many more there are. */
function ShortList({ total, items }: { readonly total: number; readonly items: JSX.Element[] }) {
  return (
    <div class="some">
      {items}
      {total === 0 && <span class="soft">none</span>}
      {total > items.length && <span class="soft">and {count(total - items.length)} more</span>}
    </div>
  )
}

export function Leases(): JSX.Element {
  const [skips, setSkips] = useState<readonly number[]>([])
  const skip = skips.at(-1) ?? 0
  const live = useLive('leases', { skip })
  const rows = live.answer?.rows.map(({ id, ttlSeconds, remainingMs, keys, keyCount }) => {
    const links = keys.map((key) => (
      <a key={key} href={linkToKey(key)}>
        <LinkText of={key} />
      </a>
    ))
    const cells = {
      Lease: <code>{id}</code>,
      'Time to live': duration(ttlSeconds * 1000),
      'Ends in': remainingMs === null ? 'unknown' : duration(remainingMs),
      Keys: <ShortList total={keyCount} items={links} />,
    }
    return { id, cells }
  })
  return (
    <>
      {rows === undefined && <Placeholder live={live} />}
      {rows?.length === 0 && <p class="box empty">There are no {skip > 0 && 'more '}leases.</p>}
      {rows !== undefined && rows.length > 0 && <Table name="Leases" rows={rows} />}
      <Pages skips={skips} next={live.answer?.next} onTurn={setSkips} />
    </>
  )
}
