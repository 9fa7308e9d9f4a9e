/** `kontiki sql`: a shell for a replicated SQLite database. */
import { createInterface } from 'node:readline'
import {
  connectDatabase,
  type Database,
  defineDatabase,
  SqlError,
  type SqlValue,
} from '@kontiki/sqlite'
import { splitScript, statementsOf } from '@kontiki/sqlite/internal'
import { Command, Option } from 'commander'
import { connectStore, KontikiError } from 'kontiki'
import { printable } from 'kontiki/internal/base/printable.js'
import {
  addressList,
  type ClusterFlags,
  duration,
  serversOption,
  tlsOption,
  userOption,
} from '../cli/arguments.ts'
import { complain, reasonFor } from '../cli/errors.ts'
import { printLines, tableLines } from '../cli/output.ts'

interface SqlFlags extends ClusterFlags {
  readonly timeout: number
  readonly machine?: string
  readonly json?: true
}

const queries = new Map([
  ['.tables', "SELECT name FROM sqlite_schema WHERE type IN ('table', 'view')"],
  ['.schema', 'SELECT sql FROM sqlite_schema WHERE sql NOT NULL'],
])
const ofUser = "AND name NOT GLOB 'sqlite_*' AND name NOT GLOB '_kontiki_*'"
const commands = 'the commands are .tables, .schema, .compare, .import FILE and .quit'

export function sqlCommand(): Command {
  return new Command('sql')
    .description(
      'Runs SQL in a replicated SQLite database: that of the argument, of standard input, or of ' +
        'a prompt. Each statement is one transaction, and a script ends at its first error. ' +
        `Besides SQL, ${commands}. See docs/guide/sqlite.md.`,
    )
    .argument('[sql]', 'statements, separated by semicolons')
    .addOption(serversOption().makeOptionMandatory())
    .addOption(tlsOption())
    .option('--machine <name>', 'use the database with this name beside the store')
    .addOption(userOption())
    .addOption(
      new Option('--timeout <time>', 'time limit for each statement')
        .argParser(duration(1, 3_600_000))
        .default(30_000, '30s'),
    )
    .option('--json', 'print each row as a JSON object')
    .action(async (sql: string | undefined, flags: SqlFlags) => {
      const [db, connection] = connect(flags)
      await runShell(db, sql, flags).finally(() => connection.close())
    })
}

function connect(flags: SqlFlags): [Database, { close(): Promise<void> }] {
  const { servers, tls, user: login, timeout: timeoutMs, machine } = flags
  const settings = { servers: addressList(servers), tls, login, timeoutMs }
  if (machine === undefined) {
    const db = connectDatabase(settings)
    return [db, db]
  }
  const store = connectStore({ ...settings, machines: { [machine]: defineDatabase() } })
  return [store.machines[machine] as Database, store]
}

async function runShell(db: Database, script: string | undefined, flags: SqlFlags): Promise<void> {
  const { stdin: input, stdout: output } = process
  const isPrompt = script === undefined && input.isTTY
  const reader =
    script === undefined ? createInterface(isPrompt ? { input, output } : { input }) : null
  let [rest, isClosed] = ['', false]
  const prompt = (): void => {
    reader?.setPrompt(rest === '' ? 'sql> ' : '...> ')
    if (isPrompt && !isClosed) reader?.prompt()
  }
  const goesOn = async (statement: string): Promise<boolean> => {
    if (statement === '.quit') return false
    try {
      await execute(db, statement, flags)
      return true
    } catch (error) {
      complain('kontiki sql', problemOf(error))
      if (!isPrompt) process.exitCode = 1
      return isPrompt
    }
  }
  reader?.on('close', () => (isClosed = true))
  try {
    prompt()
    for await (const line of reader ?? script?.split('\n') ?? []) {
      const isCommand = rest === '' && line.trim().startsWith('.')
      const split = isCommand
        ? { statements: [line.trim()], rest }
        : splitScript(`${rest}${line}\n`)
      rest = split.rest
      for (const statement of split.statements) if (!(await goesOn(statement))) return
      prompt()
    }
    // At a prompt, Ctrl-C must not run half of a statement.
    if (!isPrompt) for (const statement of statementsOf(rest)) await goesOn(statement)
  } finally {
    reader?.close()
  }
}

async function execute(db: Database, statement: string, { json }: SqlFlags): Promise<void> {
  if (statement === '.compare') return db.compare()
  if (statement.startsWith('.import ')) {
    await db.get('SELECT 1')
    return db.import(statement.slice('.import '.length).trim())
  }
  const query = queries.get(statement)
  if (query === undefined && statement.startsWith('.')) throw new Error(commands)
  const { columns, rows, changes } = await db.table(query ? `${query} ${ofUser}` : statement)
  let lines: string[]
  if (json) {
    const member = (value: SqlValue, i: number) => `${JSON.stringify(columns[i])}:${jsonOf(value)}`
    lines = rows.map((row) => `{${row.map(member)}}`)
  } else if (query !== undefined) {
    lines = rows.flatMap(([text]) => `${text}${statement === '.schema' ? ';' : ''}`.split('\n'))
  } else if (columns.length > 0) {
    const titles = columns.map((title) => ({ title: printable(title) }))
    lines = tableLines(
      titles,
      rows.map((row) => row.map((value) => printable(textOf(value)))),
    )
  } else lines = [`changed rows: ${changes}`]
  if (lines.length > 0) printLines(lines)
}

function textOf(value: SqlValue): string {
  if (value instanceof Uint8Array) return `x'${Buffer.from(value).toString('hex')}'`
  return value === null ? 'NULL' : String(value)
}

function jsonOf(value: SqlValue): string {
  if (typeof value === 'bigint') return String(value)
  return JSON.stringify(value instanceof Uint8Array ? Buffer.from(value).toString('base64') : value)
}

function problemOf(error: unknown): string {
  if (error instanceof SqlError) return `${reasonFor(error)} (${error.code})`
  const isUnknown = error instanceof KontikiError && error.outcome === 'unknown'
  return `${isUnknown ? 'the statement may have been applied: ' : ''}${reasonFor(error)}`
}
