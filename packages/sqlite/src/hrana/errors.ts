/** Errors with the codes of libSQL's server (libsql-server/src/hrana/stmt.rs). */
import { KontikiError } from 'kontiki'
import { withServerAdvice } from '../engine/server-advice.ts'
import { kindOf } from '../sql/errors.ts'

/** An error as the protocol sends it. */
export interface WireError {
  readonly message: string
  readonly code: string
}

/** The failure of one operation, with libSQL's code. Nothing was applied. */
export class StatementError extends Error implements WireError {
  readonly code: string

  constructor(code: string, message: string) {
    super(message)
    this.code = code
  }
}

/** The refusal of a whole HTTP request, before any of it has run. It ends the request's stream. */
export class RequestError extends StatementError {
  readonly status: number

  constructor(status: number, code: string, message: string) {
    super(code, message)
    this.status = status
  }
}

/** The refusal of a statement whose transaction has failed. It has the code of that failure. */
export class EarlierFailure extends Error {
  constructor(cause: unknown) {
    super('this statement has not run, because its transaction has failed: send ROLLBACK', {
      cause,
    })
  }
}

export function malformedRequest(problem: string): RequestError {
  return new RequestError(400, 'PROTOCOL_ERROR', `the request is malformed: ${problem}`)
}

export function requestTooLarge(what: string): RequestError {
  const message = `the request has more than ${what}: split it into several`
  return new RequestError(413, 'REQUEST_TOO_LARGE', message)
}

/** libSQL's codes for Kontiki's own. Codes without an equivalent, such as `REFUSED`, are kept. */
const equivalentCodes = new Map([
  ['CONFLICT', 'SQLITE_BUSY'],
  ['DENIED', 'SQLITE_AUTH'],
  ['DISK_FULL', 'SQLITE_FULL'],
  ['OVERLOADED', 'TRANSACTION_BUSY'],
  ['TIMEOUT', 'TRANSACTION_TIMEOUT'],
  ['TOO_LARGE', 'SQLITE_TOOBIG'],
])

const syntaxError = /: syntax error$|^incomplete input$|^unrecognized token: /

/** The errors for which SQLite reports a position in the SQL, which libSQL gives its own code. */
const inputErrors = [
  /^(no such column|no such function|ambiguous column name): /,
  /^(wrong number of arguments to|misuse of) /,
  /^(table|view) .* already exists$/,
]

/** Converts an error of a statement. Its code and its message each show an unknown outcome. */
export function toWireError(error: unknown, extendedCodes: boolean): WireError {
  if (error instanceof StatementError) return { message: error.message, code: error.code }
  if (error instanceof EarlierFailure) {
    const { message, code } = toWireError(error.cause, extendedCodes)
    return { message: `${message}; ${error.message}`, code }
  }
  if (!(error instanceof KontikiError)) throw error
  const { code, message, outcome } = error
  if (outcome !== 'notApplied') {
    const text = `the write may have been applied: ${message} (${code})`
    return { message: text, code: 'OUTCOME_UNKNOWN' }
  }
  if (code.startsWith('SQLITE_')) return sqliteError(code, message, extendedCodes)
  const kind = kindOf(error)
  if (kind === 'statementOfDump') {
    return { message: `${message}; to load a dump, pipe it into \`kontiki sql\``, code }
  }
  if (kind !== 'remoteLimit' && kind !== 'memberLimit') {
    return { message: withServerAdvice(message, error), code: equivalentCodes.get(code) ?? code }
  }
  const ofWrite = 'if this is a write, it was undone: let its RETURNING return less'
  return { message: `${message}; ${ofWrite}`, code: 'RESPONSE_TOO_LARGE' }
}

function sqliteError(code: string, message: string, extendedCodes: boolean): WireError {
  const ofSqlite = `SQLite error: ${message}`
  if (extendedCodes) return { message: ofSqlite, code }
  if (code !== 'SQLITE_ERROR') return { message: ofSqlite, code: code.split('_', 2).join('_') }
  if (syntaxError.test(message)) {
    return { message: `SQL string could not be parsed: ${message}`, code: 'SQL_PARSE_ERROR' }
  }
  if (inputErrors.some((pattern) => pattern.test(message))) {
    return { message: `SQL input error: ${message}`, code: 'SQL_INPUT_ERROR' }
  }
  return { message: ofSqlite, code: 'SQLITE_UNKNOWN' }
}
