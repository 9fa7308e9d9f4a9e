/** The error of a statement, and the names of SQLite's result codes. */
import { KontikiError } from 'kontiki/internal/base/errors.js'
import { isError } from 'kontiki/internal/base/realms.js'
import { isLocalFailure } from 'kontiki/internal/consensus/state-machine/index.js'
import { type ErrorKind, kindOfStoredError } from './error-kinds.ts'

/**
 * The error of a statement, batch or procedure. Its `outcome` is `notApplied`, unless the cause may
 * be specific to the one member that has answered: `SQLITE_CORRUPT`, `SQLITE_NOMEM`,
 * `SQLITE_READONLY`, `SQLITE_INTERNAL` and `CRASHED` have the outcome `unknown`.
 */
export class SqlError extends KontikiError<string> {
  static override readonly brand: string = 'kontiki.SqlError'
  override readonly name = 'SqlError'
  /**
   * SQLite's code, such as `SQLITE_CONSTRAINT_UNIQUE`, or one of `REFUSED`, `BAD_INPUT`,
   * `TOO_LARGE`, `TOO_MUCH_WORK`, `CONDITION_FAILED`, `PROCEDURE_FAILED`, `NOT_ACTIVE`,
   * `MIGRATION_CHANGED`, `CONFLICT`, `TRIAL_FAILED`, `TIMEOUT`, `CRASHED` and `DIVERGED`.
   */
  declare readonly code: string
  /** The position of the failed statement in its batch or migration, from 0; otherwise null. */
  readonly statement: number | null

  constructor(code: string, message: string, statement: number | null = null) {
    super(code, mayBeLocalFailure(code) ? 'unknown' : 'notApplied', message)
    this.statement = statement
  }
}

/** Holds the kind of an error that the client itself has raised. It is no part of the API. */
const kindKey = Symbol('kind')

export function withKind(error: SqlError, kind: ErrorKind): SqlError {
  return Object.assign(error, { [kindKey]: kind })
}

export function kindOf(error: unknown): ErrorKind | null {
  if (!(error instanceof SqlError)) return null
  return Reflect.get(error, kindKey) ?? kindOfStoredError(error.code, error.message)
}

/** Returns the error for SQL that a replicated database cannot execute. */
export function refusal(what: string, reason: string): SqlError {
  return new SqlError('REFUSED', `${what} is refused: ${reason}`)
}

/** The codes that depend only on the statement and the data (https://sqlite.org/rescode.html). */
const deterministicCodes = new Map([
  [1, 'SQLITE_ERROR'],
  [4, 'SQLITE_ABORT'],
  [6, 'SQLITE_LOCKED'],
  [18, 'SQLITE_TOOBIG'],
  [19, 'SQLITE_CONSTRAINT'],
  [20, 'SQLITE_MISMATCH'],
  [21, 'SQLITE_MISUSE'],
  [23, 'SQLITE_AUTH'],
  [25, 'SQLITE_RANGE'],
  // Caused by a full-text index that the program has let get out of sync with its table.
  [267, 'SQLITE_CORRUPT_VTAB'],
  [275, 'SQLITE_CONSTRAINT_CHECK'],
  [787, 'SQLITE_CONSTRAINT_FOREIGNKEY'],
  [1299, 'SQLITE_CONSTRAINT_NOTNULL'],
  [1555, 'SQLITE_CONSTRAINT_PRIMARYKEY'],
  [1811, 'SQLITE_CONSTRAINT_TRIGGER'],
  [2067, 'SQLITE_CONSTRAINT_UNIQUE'],
  [2579, 'SQLITE_CONSTRAINT_ROWID'],
  [3091, 'SQLITE_CONSTRAINT_DATATYPE'],
])

/** The codes that describe one server's disk, files or locks. They are never a result. */
const localFailureCodes = new Map([
  [3, 'SQLITE_PERM'],
  [5, 'SQLITE_BUSY'],
  [10, 'SQLITE_IOERR'],
  [13, 'SQLITE_FULL'],
  [14, 'SQLITE_CANTOPEN'],
  [15, 'SQLITE_PROTOCOL'],
  [22, 'SQLITE_NOLFS'],
  [26, 'SQLITE_NOTADB'],
])

const codeNames = new Map([
  ...deterministicCodes,
  ...localFailureCodes,
  [7, 'SQLITE_NOMEM'],
  [8, 'SQLITE_READONLY'],
  [11, 'SQLITE_CORRUPT'],
])

/**
 * Messages for failures that can come from the statement, or from a fault of one server. They
 * become the entry's result, so a server that fails alone stops when results are compared. The
 * texts are fixed, because SQLite's own can differ between servers.
 */
const possiblyLocalMessages = {
  SQLITE_CORRUPT: 'a table or index is damaged: see PRAGMA integrity_check, and try REINDEX',
  SQLITE_NOMEM: 'the statement needs too much memory',
  SQLITE_READONLY: 'the statement writes to something that is read-only',
  SQLITE_INTERNAL: 'SQLite has reported an unexpected error',
  CRASHED: 'the statement has crashed the process that ran it, twice',
}

type PossiblyLocalCode = keyof typeof possiblyLocalMessages

/** Whether a failure may be specific to this server, so that the others must confirm it. */
export function mayBeLocalFailure(code: unknown): code is PossiblyLocalCode {
  return typeof code === 'string' && Object.hasOwn(possiblyLocalMessages, code)
}

export function possiblyLocalError(code: PossiblyLocalCode): SqlError {
  return new SqlError(code, possiblyLocalMessages[code])
}

/** Returns SQLite's code of an error, in the same form for both drivers. */
export function codeOf(error: unknown): string | undefined {
  const { errcode, code } = (error ?? {}) as { errcode?: number; code?: unknown }
  // better-sqlite3 has no name for a code that is newer than its own list.
  const number = errcode ?? Number(/^UNKNOWN_SQLITE_ERROR_(\d+)$/.exec(String(code))?.[1])
  if (!Number.isNaN(number)) return codeNames.get(number) ?? codeNames.get(number & 0xff)
  const primary = String(code).split('_', 2).join('_')
  const names = [...codeNames.values()]
  return names.find((name) => name === code) ?? names.find((name) => name === primary)
}

/** Returns the error as the result of a statement; null if it is certainly a local failure. */
export function deterministicError(error: unknown): SqlError | null {
  if (error instanceof SqlError) return error
  if (!isError(error) || isLocalFailure(error) || 'syscall' in error) return null
  const code = codeOf(error) ?? ''
  if ([...deterministicCodes.values()].includes(code)) return new SqlError(code, error.message)
  if ([...localFailureCodes.values()].includes(code)) return null
  if ('errcode' in error || error.name === 'SqliteError') {
    return possiblyLocalError(mayBeLocalFailure(code) ? code : 'SQLITE_INTERNAL')
  }
  // The driver itself has thrown, for example for a string that is too long for Node.
  return new SqlError('BAD_INPUT', 'the driver of SQLite cannot run this statement')
}
