/** The view of the additional state machines and databases, with a prompt for queries. */
import type { Health, MachineRow, SqlResult } from '@kontiki/server/internal/console/messages.js'
import { counted } from 'kontiki/internal/base/counted.js'
import type { JSX } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import { call } from './connection.ts'
import { count, milliseconds, sentence, size } from './format.ts'
import { Table, Text } from './parts.tsx'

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
      <small>{purpose}</small>
      <small>{counted(waiting, 'call waits', 'calls wait')}</small>
    </>
  )
}

const tablesQuery = `SELECT name FROM sqlite_schema WHERE type IN ('table', 'view')
  AND name NOT GLOB 'sqlite_*' AND name NOT GLOB '_kontiki_*' ORDER BY name LIMIT 50`

function Prompt({ database }: { readonly database: string }): JSX.Element {
  const [sql, setSql] = useState('')
  const [tables, setTables] = useState<readonly string[]>([])
  const [outcome, setOutcome] = useState<SqlResult | Error | 'running' | null>(null)
  const queries = useRef(0)
  useEffect(() => {
    // Ignore errors here: a user without permission sees the error at the first query.
    call('sql', { database, sql: tablesQuery }).then(
      ({ rows }) => setTables(rows.map(([name]) => name?.text ?? '')),
      () => {},
    )
  }, [database])
  const run = async (text: string): Promise<void> => {
    const own = ++queries.current
    setSql(text)
    setOutcome('running')
    const answer = await call('sql', { database, sql: text }).catch((error: Error) => error)
    if (own === queries.current) setOutcome(answer)
  }
  const onKeyDown = ({ key, ctrlKey, metaKey }: KeyboardEvent): void => {
    if (key === 'Enter' && (ctrlKey || metaKey)) void run(sql)
  }
  return (
    <section class="box sql" aria-label={`Query ${database}`}>
      <header>
        <h3>Query {database}</h3>
        {tables.map((table) => (
          <button
            key={table}
            type="button"
            class="quiet"
            onClick={() => run(`SELECT * FROM "${table.replaceAll('"', '""')}" LIMIT 50`)}
          >
            <Text of={table} />
          </button>
        ))}
      </header>
      <textarea
        class="value"
        aria-label="SQL"
        placeholder="SELECT …"
        rows={3}
        autocapitalize="off"
        spellcheck={false}
        value={sql}
        onInput={({ currentTarget }) => setSql(currentTarget.value)}
        onKeyDown={onKeyDown}
      />
      <div class="tools">
        <span class="soft" role="status">
          {summarize(outcome)}
        </span>
        <button type="button" class="main" disabled={sql.trim() === ''} onClick={() => run(sql)}>
          Run
        </button>
      </div>
      {outcome instanceof Error && <p role="alert">{sentence(outcome.message)}</p>}
      {outcome instanceof Object && 'rows' in outcome && <Rows of={outcome} />}
    </section>
  )
}

function summarize(outcome: SqlResult | Error | 'running' | null): string {
  if (outcome === 'running') return 'Running…'
  if (outcome === null || outcome instanceof Error) return 'Read-only. Ctrl+Enter runs the query.'
  const { rows, rowCount, tookMs } = outcome
  const some = `The first ${rows.length} of ${count(rowCount)} rows`
  return `${rows.length < rowCount ? some : counted(rowCount, 'row')} · ${milliseconds(tookMs)}`
}

/** Shows a query's rows. Unlike `Table`, it allows duplicate column names, and can scroll. */
function Rows({ of: { columns, rows } }: { readonly of: SqlResult }): JSX.Element {
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must scroll the rows.
    <div class="result-rows" tabIndex={0}>
      <table aria-label="Result">
        <thead>
          <tr>
            {columns.map((column, at) => (
              <th key={at} scope="col" class={rows[0]?.[at]?.type === 'number' ? 'number' : ''}>
                <Text of={column} />
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, at) => (
            <tr key={at}>
              {row.map(({ type, text }, at) => (
                <td key={at} class={type === 'text' ? '' : type}>
                  <Text of={text} />
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  )
}
