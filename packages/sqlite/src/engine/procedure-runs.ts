/**
 * Runs the procedure of an entry twice, to find out whether it is deterministic. A run that repeats
 * the statements of the previous one gets their recorded results, so SQLite runs them only once.
 */
import { bytesEqual } from 'kontiki/internal/base/bytes.js'
import { runTwice } from 'kontiki/internal/base/entry-time.js'
import { isBytes } from 'kontiki/internal/base/realms.js'
import { deterministicError, SqlError } from '../sql/errors.ts'
import type { Entry } from './functions.ts'
import { callProcedure, type Procedure } from './procedures.ts'
import { decode, encode, encodeError, isPlainObject, type PackedTable } from './values.ts'

/** The SQLite transaction of the entry. */
export interface EntryTransaction {
  execute(sql: string, params: unknown): PackedTable
  /** Undoes all statements of the entry. */
  restart(): void
}

interface ExecutedStatement {
  readonly sql: string
  readonly params: unknown
  readonly outcome: PackedTable | SqlError
}

interface Run {
  readonly statements: readonly ExecutedStatement[]
  /** The procedure's result, or the error of the call. */
  readonly outcome: unknown
  readonly encodedOutcome: Uint8Array
  readonly warning: string | undefined
}

/** The end of the last run. The transaction has the changes of that run. */
export interface ProcedureRuns extends Pick<Run, 'outcome' | 'warning'> {
  readonly areSame: boolean
}

/** Returns the error for runs that differ. It names no value, because all members compare it. */
export function nondeterministicError(): SqlError {
  return new SqlError(
    'PROCEDURE_FAILED',
    'the procedure is not deterministic: it gave different statements or results in two runs, so ' +
      'nothing was changed; pass values from crypto or the environment as arguments',
  )
}

export function runProcedureTwice(
  procedure: Procedure,
  args: readonly unknown[],
  entry: Entry,
  transaction: EntryTransaction,
): ProcedureRuns {
  const recording = new Recording(transaction)
  const run = (): Run => runOnce(procedure, args.map(copyOfArgument), recording)
  const { second, isSame } = runTwice(entry, run, isSameRun)
  recording.keepFirst(second.statements.length)
  return { outcome: second.outcome, warning: second.warning, areSame: isSame }
}

function runOnce(procedure: Procedure, args: readonly unknown[], recording: Recording): Run {
  const statements: ExecutedStatement[] = []
  let warning: string | undefined
  const execute = (sql: string, params: unknown): PackedTable => {
    const statement = recording.statementAt(statements.length, sql, params)
    statements.push(statement)
    if (statement.outcome instanceof SqlError) throw statement.outcome
    return copyOfTable(statement.outcome)
  }
  try {
    const result = callProcedure(procedure, args, execute, (text) => {
      warning = text
    })
    return { statements, outcome: result, encodedOutcome: encode([result]), warning }
  } catch (error) {
    // Any other error is no result of the entry, such as a full disk.
    if (!(error instanceof SqlError)) throw error
    return { statements, outcome: error, encodedOutcome: encodeError(error), warning }
  }
}

/** The statements whose changes are in the transaction. */
class Recording {
  readonly #transaction: EntryTransaction
  readonly #statements: ExecutedStatement[] = []

  constructor(transaction: EntryTransaction) {
    this.#transaction = transaction
  }

  /** Returns the recorded statement if it is the same. Otherwise executes this one in its place. */
  statementAt(position: number, sql: string, params: unknown): ExecutedStatement {
    const recorded = this.#statements[position]
    if (recorded?.sql === sql && isSameParams(recorded.params, params)) return recorded
    this.keepFirst(position)
    const statement = { sql, params: copyOfParams(params), outcome: this.#outcomeOf(sql, params) }
    this.#statements.push(statement)
    return statement
  }

  /** Undoes all but the first `count` statements. */
  keepFirst(count: number): void {
    if (count === this.#statements.length) return
    this.#statements.length = count
    this.#transaction.restart()
    for (const { sql, params } of this.#statements) this.#transaction.execute(sql, params)
  }

  #outcomeOf(sql: string, params: unknown): PackedTable | SqlError {
    try {
      return this.#transaction.execute(sql, params)
    } catch (error) {
      const failure = deterministicError(error)
      if (failure === null) throw error
      return failure
    }
  }
}

function isSameRun(one: Run, other: Run): boolean {
  const isSameAt = ({ sql, params }: ExecutedStatement, at: number): boolean => {
    const second = other.statements[at] as ExecutedStatement
    return sql === second.sql && (params === second.params || isSameParams(params, second.params))
  }
  return (
    bytesEqual(one.encodedOutcome, other.encodedOutcome) &&
    one.statements.length === other.statements.length &&
    one.statements.every(isSameAt)
  )
}

function isSameParams(one: unknown, other: unknown): boolean {
  if (Array.isArray(one) && Array.isArray(other)) {
    return one.length === other.length && one.every((value, at) => isSameValue(value, other[at]))
  }
  if (!isPlainObject(one) || !isPlainObject(other)) return isSameValue(one, other)
  return (
    isSameParams(Object.keys(one), Object.keys(other)) &&
    isSameParams(Object.values(one), Object.values(other))
  )
}

/** Objects other than bytes are all the same here, because a statement refuses or ignores them. */
function isSameValue(one: unknown, other: unknown): boolean {
  if (Object.is(one, other)) return true
  if (isBytes(one) && isBytes(other)) return bytesEqual(one, other)
  return [one, other].every((value) => Object(value) === value && !isBytes(value))
}

/* A procedure may change its arguments, its parameters, and the blobs that it has read. */

function copyOfArgument(value: unknown): unknown {
  return typeof value === 'object' ? decode(encode(value)) : value
}

function copyOfParams(params: unknown): unknown {
  if (Array.isArray(params)) return params.map(copyOfValue)
  if (!isPlainObject(params)) return params
  return Object.fromEntries(Object.entries(params).map(([name, one]) => [name, copyOfValue(one)]))
}

function copyOfTable(table: PackedTable): PackedTable {
  const [columns, rows, changes, lastInsertRowid] = table
  if (!rows.some((row) => row.some(isBytes))) return table
  return [columns, rows.map((row) => row.map(copyOfValue)), changes, lastInsertRowid]
}

function copyOfValue<Value>(value: Value): Value {
  return isBytes(value) ? (Uint8Array.prototype.slice.call(value) as Value) : value
}
