/** The view of the additional state machines and databases, with a prompt for queries. */
import type { Health, MachineRow } from '@kontiki/server/internal/console/messages.js'
import { counted } from 'kontiki/internal/base/counted.js'
import type { JSX } from 'preact'
import { milliseconds, size } from './format.ts'
import { Table, Text } from './parts.tsx'
import { Prompt } from './sql.tsx'

const kinds = {
  memory: 'state machine in memory',
  disk: 'on-disk state machine',
  database: 'SQLite database',
} as const

export function Machines({ health: { machines } }: { readonly health: Health }): JSX.Element {
  if (machines.length === 0) {
    return (
      <p class="box empty">
        The store has no additional state machine or database. Add one with the setting{' '}
        <code>machines</code> of <code>openStore</code>.
      </p>
    )
  }
  const hasDatabase = machines.some(({ kind }) => kind === 'database')
  const rows = machines.map((machine) => ({
    id: machine.name ?? '',
    cells: {
      Name: <b>{machine.name}</b>,
      Kind: kinds[machine.kind],
      Version: <Version of={machine} />,
      Size: (
        <>
          {machine.bytes === null ? <span class="soft">unknown</span> : size(machine.bytes)}
          {machine.isFromSnapshot && <small>in the last snapshot</small>}
        </>
      ),
      ...(hasDatabase && { 'Write lock': <WriteLock of={machine} /> }),
    },
  }))
  const databases = machines.filter(({ kind, version }) => kind === 'database' && version !== null)
  return (
    <>
      <Table name="State machines and databases" rows={rows} />
      {databases.map(({ name }) => (
        <Prompt key={name} database={name ?? ''} />
      ))}
    </>
  )
}

function Version({ of }: { readonly of: MachineRow }): JSX.Element {
  const { version, waiting, sqlite, migrations } = of
  const active = migrations === null ? version : counted(migrations, 'migration')
  const lacking = waiting?.members.length ? `waits for ${waiting.members.join(', ')}` : 'waits'
  return (
    <>
      {version === null ? 'not active' : active}
      {sqlite !== null && <small>SQLite {sqlite}</small>}
      {waiting !== null && (
        <small class="flag">
          version {waiting.version} {lacking}
        </small>
      )}
    </>
  )
}

function WriteLock({ of: { kind, writeLock } }: { readonly of: MachineRow }): JSX.Element | null {
  if (kind !== 'database') return null
  if (writeLock === undefined) return <span class="soft">no known holder</span>
  const { holder, purpose, heldMs, waiting } = writeLock
  return (
    <>
      {holder}, for {milliseconds(heldMs)}
      <small>
        <Text of={purpose} />
      </small>
      <small>{counted(waiting, 'call waits', 'calls wait')}</small>
    </>
  )
}
