/** `kontiki sql`: a shell for a replicated SQLite database. */

import { createInterface } from 'node:readline'
import { Readable } from 'node:stream'
import {
  connectDatabase,
  type Database,
  defineDatabase,
  SqlError,
  type SqlValue,
} from '@kontiki/sqlite'
import {
  loadLeadingDump,
  malformed,
  requotedSchema,
  ShellSession,
  type StatementToRun,
  terminated,
  withServerAdvice,
} from '@kontiki/sqlite/internal'
import { Command, Option } from 'commander'
import { type ClientSettings, connectStore, KontikiError, type OperationSettings } from 'kontiki'
import { statusIn } from 'kontiki/internal/api/sharing/index.js'
import { printable } from 'kontiki/internal/base/printable.js'
import { isBytes } from 'kontiki/internal/base/realms.js'
import { sizeText } from 'kontiki/internal/base/space.js'
import { userPath } from 'kontiki/internal/cluster/disk/index.js'
import { StoreClient } from 'kontiki/internal/store/open-store/index.js'
import {
  accessSettings,
  addressList,
  type ClusterFlags,
  loopbackByDefault,
  serversOption,
  timeoutOption,
  tlsOption,
  userOption,
} from '../cli/arguments.ts'
import { complain, reasonFor } from '../cli/errors.ts'
import { printLines, printSql, showProgress, tableLines } from '../cli/output.ts'
import { Interrupted } from '../cli/signals.ts'
import { readSwitchFromEnv } from '../cli/switches.ts'
import { viewOf } from '../diagnosis/cluster-view.ts'
import { summarizeMachines } from '../diagnosis/machines.ts'
import { statementTimeoutMs } from '../service/libsql-http.ts'
import { exportDatabase } from './sql-export.ts'
import { parseExport } from './sql-export-request.ts'
import type { ListenFlags } from './sql-listen.ts'
import { requireAccessControl, unrestricted, whileRestricted } from './sql-restriction.ts'
import { checkSpaces, readScript, StatementSplitter } from './sql-script.ts'
import { clientsFor } from './status.ts'

interface SqlFlags extends ClusterFlags, Partial<ListenFlags> {
  readonly timeout: number
  readonly machine?: string | undefined
  readonly discover?: string
  readonly json?: true
  readonly fromBackup?: string
}

interface Shell {
  readonly db: Database
  readonly session: ShellSession
  readonly flags: SqlFlags
}

const statusTimeoutMs = 5000

const noCommitMessage = 'the transaction has no COMMIT, so it is rolled back'

/** A virtual table creates its shadow tables itself, so `.schema` leaves them out. */
const schemaQuery = `SELECT sql FROM sqlite_schema WHERE sql NOT NULL
  AND NOT (type = 'table' AND name IN (SELECT name FROM pragma_table_list WHERE type = 'shadow'))`
const dotCommandQueries = new Map([
  ['.tables', "SELECT name FROM sqlite_schema WHERE type IN ('table', 'view')"],
  ['.schema', schemaQuery],
])
const userObjectsFilter = "AND name NOT GLOB 'sqlite_*' AND name NOT GLOB '_kontiki_*'"
const commands =
  'the commands are .tables, .schema, .compare, .backup FILE, .dump, .import FILE and .quit'

export function sqlCommand(): Command {
  const insecure = new Option(
    '--insecure',
    'with --listen: accept a weak token, and other hosts without TLS (env: KONTIKI_INSECURE)',
  )
  return new Command('sql')
    .description(
      'Runs SQL in a replicated SQLite database: that of the argument, of standard input, or of ' +
        'a prompt. Outside of BEGIN and COMMIT, each statement is one transaction. A script ends ' +
        "at its first error, and can be the text of sqlite3's .dump. " +
        `Besides SQL, ${commands}. See docs/guide/sqlite.md.`,
    )
    .argument('[sql]', 'statements, separated by semicolons')
    .addOption(serversOption().makeOptionMandatory())
    .addOption(tlsOption())
    .option('--machine <name>', "the name of one of a store's databases (default: the only one)")
    .addOption(userOption())
    .addOption(timeoutOption('time limit for each statement', statementTimeoutMs, 3_600_000))
    .option('--json', 'print each row as a JSON object')
    .addOption(fromBackupOption())
    .addOption(listenOption())
    .option('--extended-codes', "with --listen: report SQLite's extended error codes")
    .option('--cert-file <file>', 'with --listen: use TLS, with the certificate in this PEM file')
    .option('--key-file <file>', 'the private key of --cert-file')
    .addOption(insecure)
    .action(async (sql: string | undefined, given: SqlFlags, command: Command) => {
      const { listen } = given
      checkListenFlags(sql, given, command)
      if (listen) readSwitchFromEnv(command, insecure)
      if (given.fromBackup !== undefined) return await exportFromBackup(sql, given, command)
      const flags = { ...given, machine: given.machine ?? (await findOnlyDatabase(given)) }
      // A port outlives deploys, which can change all addresses, so it repeats the look-up.
      const isDiscovered = !given.dataDir && command.getOptionValueSource('servers') === undefined
      const settings = connectionSettings(
        flags,
        listen && isDiscovered ? given.discover : undefined,
      )
      const [db, connection] = connect(settings, flags.machine)
      const isPrompt = sql === undefined && process.stdin.isTTY
      const shell = { db, session: new ShellSession(db), flags }
      try {
        if (listen) await serveIfReachable(shell, { ...flags, listen }, settings)
        else await (isPrompt ? runPrompt(shell) : runScript(shell, sql))
      } finally {
        await shell.session.execute('ROLLBACK')
        await connection.close()
      }
    })
}

function fromBackupOption(): Option {
  const help = 'run .backup or .dump on a file of kontiki backup, without a cluster'
  // The empty list stands in for the required servers, and prevents their look-up.
  return new Option('--from-backup <file>', help)
    .implies({ servers: '' })
    .conflicts(['listen', 'dataDir'])
}

async function exportFromBackup(
  sql: string | undefined,
  flags: SqlFlags,
  command: Command,
): Promise<void> {
  for (const name of ['servers', 'discover']) {
    if (command.getOptionValueSource(name) !== 'cli') continue
    command.error(`error: use --from-backup or --${name}, not both`)
  }
  const request = parseExport(sql?.trim() ?? '')
  if (request === null) command.error("error: --from-backup needs '.backup FILE' or .dump")
  await exportDatabase(request, flags)
}

function listenOption(): Option {
  const help =
    "serve libSQL's clients at this port of 127.0.0.1, or at host:port. They need the token in " +
    'KONTIKI_AUTH_TOKEN, or else a generated one, which is printed. See docs/guide/libsql.md'
  return new Option('--listen <address>', help).argParser(loopbackByDefault).conflicts('json')
}

function checkListenFlags(sql: string | undefined, flags: SqlFlags, command: Command): void {
  const { listen, extendedCodes, certFile, keyFile } = flags
  if (listen && sql !== undefined) command.error('error: use --listen or SQL, not both')
  if (!listen && extendedCodes) command.error('error: --extended-codes needs --listen')
  if (!listen && flags.insecure) command.error('error: --insecure needs --listen')
  if (!listen && certFile !== undefined) command.error('error: --cert-file needs --listen')
  if ((certFile === undefined) !== (keyFile === undefined)) {
    command.error('error: --cert-file and --key-file need each other')
  }
}

/** Runs a query first, so that wrong flags fail here and not in each client. */
async function serveIfReachable(
  { db, flags }: Shell,
  listenFlags: ListenFlags,
  settings: ClientSettings,
): Promise<void> {
  await db.get('SELECT 1').catch((error: unknown) => {
    throw new Error(problemOf(error, flags))
  })
  // The port needs `node:http`, whose import would delay each start of the shell.
  const { serveLibsql } = await import('./sql-listen.ts')
  const portFlags = { ...listenFlags, clusterHasTls: await hasTls(flags) }
  if (flags.user === undefined) return await serveLibsql(db, portFlags)
  if (flags.dataDir !== undefined) throw unrestricted('use --servers in place of --data-dir')
  if (flags.machine === undefined) throw unrestricted('only a database in a store has users')
  const store = new StoreClient(settings)
  try {
    await requireAccessControl(store)
    await serveLibsql(db, portFlags, (handler) => whileRestricted(handler, store))
  } finally {
    await store.close()
  }
}

/** Whether the cluster has TLS. The connection to the member of `--data-dir` does not show that. */
async function hasTls(flags: SqlFlags): Promise<boolean> {
  if (flags.dataDir === undefined) return flags.tls !== undefined
  return (await statusIn(flags.dataDir)).certificateExpiresAt !== undefined
}

/** Returns the name of the store's only database, from the first server that answers. */
async function findOnlyDatabase(flags: SqlFlags): Promise<string | undefined> {
  const clients = addressList(flags.servers).map((server) => clientsFor(flags)([server]))
  const answers = clients.map(async (client) => {
    const reports = await client.status({ timeoutMs: Math.min(flags.timeout, statusTimeoutMs) })
    const machines = summarizeMachines(viewOf(reports))
    const names = machines.flatMap(({ kind, name }) => (kind === 'database' ? [name] : []))
    if (names.length === 0) throw new Error('the server has reported no database')
    return names
  })
  // If no server reports a database, the first statement fails with the reason.
  const names = await Promise.any(answers).catch(() => [])
  await Promise.all(clients.map((client) => client.close()))
  if (names.length > 1) throw new Error(`choose a database with --machine: ${names.join(', ')}`)
  return names[0] ?? undefined
}

function connectionSettings(flags: SqlFlags, discover?: string): ClientSettings {
  const { servers, timeout: timeoutMs } = flags
  const location = discover === undefined ? { servers: addressList(servers) } : { discover }
  return { ...location, ...accessSettings(flags), timeoutMs }
}

function connect(
  settings: ClientSettings,
  machine?: string,
): [Database, { close(): Promise<void> }] {
  if (machine === undefined) {
    const db = connectDatabase(settings)
    return [db, db]
  }
  const store = connectStore({ ...settings, machines: { [machine]: defineDatabase() } })
  return [store.machines[machine] as Database, store]
}

/** Runs the SQL in `text`, or else in standard input, and stops at the first error. */
async function runScript(shell: Shell, text: string | undefined): Promise<void> {
  const { db, session, flags } = shell
  const input = text === undefined ? process.stdin : Readable.from([Buffer.from(text)])
  const hasLines = text === undefined || text.trim().includes('\n')
  const target = { db, showProgress, importFile: (path: string) => importFile(db, path, {}) }
  /** The statements that have been read, and have not succeeded yet. */
  const pending: StatementToRun[] = []
  try {
    for await (const statement of loadLeadingDump(target, readScript(input))) {
      const { sql, joinsNext } = statement
      if (sql === '.quit') break
      pending.push(statement)
      if (joinsNext) continue
      if (text !== undefined) checkTypedText(sql)
      checkSpaces(sql)
      const running =
        pending.length > 1 ? executeChanges(session, pending, flags) : execute(shell, sql)
      await running.catch(async (error: unknown) => {
        const recover = pending[0]?.recover
        if (recover === undefined) throw error
        await session.execute('ROLLBACK')
        await recover(error)
      })
      pending.length = 0
    }
    if (session.inTransaction) throw new Error(noCommitMessage)
  } catch (error) {
    if (error instanceof Interrupted) throw error
    const place = hasLines && pending[0] ? `line ${pending[0].line}: ` : ''
    complain('kontiki sql', place + problemOf(error, flags))
    process.exitCode = 1
  } finally {
    input.destroy()
  }
}

/** Sends statements together, and removes those that succeed from the list. */
async function executeChanges(
  session: ShellSession,
  statements: StatementToRun[],
  { json }: SqlFlags,
): Promise<void> {
  const lines: string[] = []
  let doneCount = 0
  const flush = (): void => {
    if (lines.length > 0) printLines(lines.splice(0))
  }
  const texts = statements.map(({ sql }) => sql)
  try {
    await session.executeChanges(texts, ({ changes }) => {
      doneCount += 1
      // One write for each line would take longer than the statements.
      if (!json && lines.push(changesLine(changes)) === 1) setImmediate(flush)
    })
  } finally {
    flush()
    statements.splice(0, doneCount)
  }
}

function changesLine(changes: number): string {
  return `changed rows: ${changes}`
}

/** Runs the interactive prompt. An error discards the rest of the line. */
async function runPrompt(shell: Shell): Promise<void> {
  const reader = createInterface({ input: process.stdin, output: process.stdout })
  const splitter = new StatementSplitter()
  let isClosed = false
  let running: AbortController | null = null
  const prompt = (): void => {
    reader.setPrompt(splitter.isInsideStatement ? '...> ' : 'sql> ')
    if (!isClosed) reader.prompt()
  }
  reader.on('close', () => (isClosed = true))
  reader.on('SIGINT', () => {
    if (running !== null) return running.abort()
    if (!splitter.isInsideStatement && reader.line === '') return reader.close()
    splitter.discard()
    reader.write(null, { ctrl: true, name: 'e' })
    reader.write(null, { ctrl: true, name: 'u' })
    prompt()
  })
  prompt()
  lines: for await (const line of reader) {
    running = new AbortController()
    try {
      for (const { sql } of splitter.add([line])) {
        if (sql === '.quit') break lines
        checkTypedText(sql)
        checkSpaces(sql)
        await execute(shell, sql, { signal: running.signal })
      }
    } catch (error) {
      if (error instanceof Interrupted) {
        reader.close()
        throw error
      }
      complain('kontiki sql', problemOf(error, shell.flags))
      splitter.discard()
    }
    running = null
    prompt()
  }
  reader.close()
  if (shell.session.inTransaction) complain('kontiki sql', noCommitMessage)
}

/** Rejects SQL with U+FFFD, which Node substitutes for invalid UTF-8 in typed text. */
function checkTypedText(sql: string): void {
  if (!sql.includes('\ufffd') || /^select\b/i.test(sql)) return
  throw new Error('the SQL is not valid UTF-8; use a UTF-8 terminal, or char(65533) for U+FFFD')
}

async function execute(
  { db, session, flags }: Shell,
  statement: string,
  settings: OperationSettings = {},
): Promise<void> {
  if (statement === '.compare') {
    await db.compare(settings)
    printLines(['all members have the same content'])
    return
  }
  if (statement.startsWith('.import ')) {
    await db.get('SELECT 1', [], settings)
    return importFile(db, userPath(statement.slice('.import '.length).trim()), settings)
  }
  const exportRequest = parseExport(statement)
  if (exportRequest !== null) {
    if (session.inTransaction) throw new Error('an export has only committed rows: COMMIT first')
    return exportDatabase(exportRequest, flags, settings.signal)
  }
  const query = dotCommandQueries.get(statement)
  if (query === undefined && statement.startsWith('.')) throw new Error(commands)
  const sql = query ? `${query} ${userObjectsFilter}` : statement
  const { columns, rows, changes } = await session.execute(sql, [], settings)
  if (statement === '.schema' && !flags.json) {
    const definitions = requotedSchema(rows.map(([text]) => String(text)))
    printSql(definitions.map((text) => `${terminated(text)}\n`).join(''))
    return
  }
  let lines: string[]
  if (flags.json) {
    const member = (value: SqlValue, i: number) => `${JSON.stringify(columns[i])}:${jsonOf(value)}`
    lines = rows.map((row) => `{${row.map(member)}}`)
  } else if (query !== undefined) {
    lines = rows.flatMap(([text]) => String(text).split('\n'))
  } else if (columns.length > 0) {
    const titles = columns.map((title) => ({ title: printable(title) }))
    lines = tableLines(
      titles,
      rows.map((row) => row.map((value) => printable(textOf(value)))),
    )
  } else lines = [changesLine(changes)]
  if (lines.length > 0) printLines(lines)
}

async function importFile(db: Database, path: string, settings: OperationSettings): Promise<void> {
  let progress = 'importing'
  const onProgress = (bytes: number, totalBytes: number): void => {
    const sent = `importing: ${sizeText(bytes)} of ${sizeText(totalBytes)}`
    progress = bytes < totalBytes ? sent : 'importing: the members check the file'
  }
  const hideProgress = showProgress(() => progress)
  await db.import(path, { ...settings, onProgress }).finally(hideProgress)
}

function textOf(value: SqlValue): string {
  if (isBytes(value)) return `x'${Buffer.from(value).toString('hex')}'`
  return value === null ? 'NULL' : String(value)
}

function jsonOf(value: SqlValue): string {
  if (typeof value === 'bigint') return String(value)
  // JSON has no infinity, so write 9e999, as SQLite does.
  if (value === Infinity || value === -Infinity) return `${9 * Math.sign(value)}e999`
  return JSON.stringify(isBytes(value) ? Buffer.from(value).toString('base64') : value)
}

function problemOf(error: unknown, { machine }: SqlFlags): string {
  if (reasonFor(error) === malformed().message) {
    const advice = "kontiki serve needs --sql-listen; for a program's store, try --machine"
    return `these servers have reported no database: ${advice}`
  }
  if (error instanceof SqlError) {
    return `${withServerAdvice(reasonFor(error), error)} (${error.code})`
  }
  if (error instanceof KontikiError && error.code === 'NOT_ACTIVE') {
    const problem = `not all members have a database named ${machine} in their setting machines`
    return `${problem}; kontiki serve needs --sql-listen`
  }
  const isUnknown = error instanceof KontikiError && error.outcome === 'unknown'
  return `${isUnknown ? 'the statement may have been applied: ' : ''}${reasonFor(error)}`
}
