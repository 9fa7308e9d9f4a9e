/** The two bindings of SQLite behind one interface: node:sqlite and better-sqlite3. */
import { createRequire } from 'node:module'
import { KontikiError } from 'kontiki/internal/base/errors.js'
import { settingName } from './setting-names.ts'
import { estimateBytes, reportMemory } from './statement-memory.ts'
import type { SqlValue } from './values.ts'

/** A binding of SQLite for Node.js. */
export type DriverName = 'node:sqlite' | 'better-sqlite3'

/** A prepared statement. Rows are arrays, and all integers are bigints. */
export interface Prepared {
  readonly columns: readonly string[]
  /** The declared type of each column; '' for an expression. */
  readonly types: readonly string[]
  /** The estimated memory of the statement in SQLite. */
  readonly bytes: number
  run(...values: SqlValue[]): { changes: number | bigint; lastInsertRowid: number | bigint }
  get(...values: SqlValue[]): SqlValue[] | undefined
  all(...values: SqlValue[]): SqlValue[][]
  iterate(...values: SqlValue[]): Iterable<SqlValue[]>
  /** Frees the driver's copy of the values of a finished run, if they are large. */
  release(values: readonly SqlValue[]): void
}

export interface Driver {
  /** `instructions` is the length of the bytecode, if known, for the estimate of the memory. */
  prepare(sql: string, instructions?: number): Prepared
  exec(sql: string): void
  /** Defines or replaces a function, with any number of arguments. */
  define(name: string, deterministic: boolean, call: (...values: SqlValue[]) => SqlValue): void
  inTransaction(): boolean
  /** Turns the defensive mode off, so that SQL can write to `sqlite_schema` and shadow tables. */
  allowSchemaWrites(): void
  close(): void
}

interface NativeStatement extends Omit<Prepared, 'columns' | 'types' | 'bytes' | 'release'> {
  columns(): { name: string; type: string | null }[]
  // Only in node:sqlite:
  setReadBigInts(on: true): void
  setReturnArrays(on: true): void
  // Only in better-sqlite3:
  readonly reader?: boolean
  safeIntegers(): void
  raw(): void
}

interface NativeDatabase {
  prepare(sql: string): NativeStatement
  exec(sql: string): void
  function(name: string, options: object, call: (...values: SqlValue[]) => SqlValue): void
  close(): void
  // Only in node:sqlite:
  enableDefensive(on: boolean): void
  readonly isTransaction?: boolean
  // Only in better-sqlite3:
  unsafeMode(on: boolean): void
  readonly inTransaction?: boolean
}

type Binding = new (path: string, options: object) => NativeDatabase

/** SQLite's busy timeout: how long a connection waits for another connection's lock. */
export const lockTimeoutMs = 5000

/** Loads a driver lazily, so that importing this module in a bundle does not fail. */
function load(name: string): ReturnType<NodeJS.Require> {
  return createRequire(import.meta.url)(name)
}

/** Returns the class of node:sqlite if it has the defensive mode, which is from Node 24.12. */
function builtInBinding(): Binding | null {
  if (Number.parseInt(process.versions.node, 10) < 24) return null
  const { DatabaseSync } = load('node:sqlite')
  return 'enableDefensive' in DatabaseSync.prototype ? DatabaseSync : null
}

function installedBinding(name: DriverName | undefined): Binding {
  const [upgrade, install] = ['use Node.js 24.12 or later', 'run: npm install better-sqlite3@12']
  if (name === 'node:sqlite') throw noDriver(`the driver node:sqlite is missing: ${upgrade}`)
  const loadInstalled = (path: string): ReturnType<typeof load> => {
    try {
      return load(path)
    } catch (cause) {
      if (name !== undefined) throw noDriver(`the driver ${name} is missing: ${install}`, cause)
      throw noDriver(`no driver for SQLite: ${upgrade}, or ${install}`, cause)
    }
  }
  checkBinding(loadInstalled('better-sqlite3/package.json').version, process.versions.node)
  return loadInstalled('better-sqlite3')
}

/** Throws if a version of better-sqlite3 would crash this version of Node.js. */
export function checkBinding(version: string, node: string): void {
  if (Number.parseInt(version, 10) < 13 || Number.parseInt(node, 10) >= 22) return
  const advice = 'upgrade Node.js, or run: npm install better-sqlite3@12'
  throw noDriver(`better-sqlite3 ${version} needs Node.js 22 or later: ${advice}`)
}

function noDriver(message: string, cause?: unknown): KontikiError<'NO_DRIVER'> {
  return new KontikiError('NO_DRIVER', 'notApplied', message, cause)
}

/** The oldest supported SQLite. better-sqlite3 12 and Node.js 24.12 ship at least this version. */
const sqliteVersionMin = '3.49.0'

/** Throws if a version of SQLite is too old. */
export function checkVersion(version: string): void {
  // `localeCompare` would load ICU's collation data into each helper process.
  const padded = (text: string): string => text.replace(/\d+/g, (part) => part.padStart(4, '0'))
  if (padded(version) >= padded(sqliteVersionMin)) return
  const setting = `${settingName('driver')} to better-sqlite3`
  const advice = `run npm install better-sqlite3@12, and set ${setting}`
  throw noDriver(`the driver has SQLite ${version}, and ${sqliteVersionMin} is needed: ${advice}`)
}

/** SQLite's limit for a path, without the eight bytes that the name of a journal adds. */
const pathBytesMax = 504

function openFile(Database: Binding, path: string): NativeDatabase {
  try {
    return new Database(path, { defensive: true, timeout: lockTimeoutMs })
  } catch (cause) {
    if (Buffer.byteLength(path) <= pathBytesMax) throw cause
    const problem = `SQLite cannot open a path of more than ${pathBytesMax} bytes: ${path}`
    const advice = `use a shorter ${settingName('dataDir')}`
    throw new KontikiError('UNUSABLE', 'notApplied', `${problem}; ${advice}`, cause)
  }
}

type StatementCalls = Pick<Prepared, 'run' | 'get' | 'all' | 'iterate' | 'release'>

function callsOfInstalled(statement: NativeStatement): StatementCalls {
  statement.safeIntegers()
  if (statement.reader) statement.raw()
  return {
    run: statement.run.bind(statement),
    get: statement.get.bind(statement),
    all: statement.all.bind(statement),
    iterate: statement.iterate.bind(statement),
    release: () => {},
  }
}

function callsOfBuiltIn(statement: NativeStatement): StatementCalls {
  statement.setReadBigInts(true)
  statement.setReturnArrays(true)
  return {
    run: statement.run.bind(statement),
    get: statement.get.bind(statement),
    all: statement.all.bind(statement),
    iterate: (...values) => iterateBuiltIn(statement, values),
    release: (values) => releaseValues(statement, values),
  }
}

function* iterateBuiltIn(statement: NativeStatement, values: SqlValue[]): Generator<SqlValue[]> {
  const rows = statement.iterate(...values) as IterableIterator<SqlValue[]>
  try {
    yield* rows
  } finally {
    // Close the iterator, or node:sqlite would repeat an error at the statement's next use.
    rows.return?.()
  }
}

/** A statement may keep strings and blobs of this total length after it has run. */
const keptValuesLengthMax = 8192

/** Frees large values, of which node:sqlite keeps a copy until the statement's next use. */
function releaseValues(statement: NativeStatement, values: readonly SqlValue[]): void {
  let length = 0
  for (const value of values) {
    if (typeof value === 'string' || typeof value === 'object') length += value?.length ?? 0
  }
  // This clears the bindings. The statement does not run, since no row is requested.
  if (length > keptValuesLengthMax) statement.iterate()
}

/** Opens a database file. Without `name`, uses node:sqlite if this version of Node has it. */
export function openDriver(path: string, name?: DriverName): Driver {
  const own = name === 'better-sqlite3' ? null : builtInBinding()
  const db = openFile(own ?? installedBinding(name), path)
  return {
    prepare(sql, instructions = 0) {
      const statement = db.prepare(sql)
      const names = statement.reader === false ? [] : statement.columns()
      const bytes = estimateBytes(sql, names.length, instructions)
      reportMemory(statement, bytes)
      return {
        columns: names.map(({ name }) => name),
        types: names.map(({ type }) => type ?? ''),
        bytes,
        ...(own === null ? callsOfInstalled(statement) : callsOfBuiltIn(statement)),
      }
    },
    exec: (sql) => void db.exec(sql),
    define(name, deterministic, call) {
      const options = { deterministic, varargs: true, safeIntegers: true, useBigIntArguments: true }
      db.function(name, options, call)
    },
    inTransaction: () => db.isTransaction ?? db.inTransaction === true,
    allowSchemaWrites: () => void (own === null ? db.unsafeMode(true) : db.enableDefensive(false)),
    close: () => void db.close(),
  }
}

/** Names the build of SQLite. ICU changes the results of `upper`, `lower` and LIKE. */
export function versionOf(driver: Driver): string {
  const icu = `iif(sqlite_compileoption_used('ENABLE_ICU'), ' with ICU', '')`
  return String(driver.prepare(`SELECT sqlite_version() || ${icu}`).get()?.[0])
}

/** Returns a name as an identifier of SQL. */
export function quotedName(name: unknown): string {
  return `"${String(name).replaceAll('"', '""')}"`
}
