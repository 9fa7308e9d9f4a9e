/**
 * An interactive transaction, on the client's side. Each statement runs in a trial, and is recorded
 * with the digest of its result. The commit is one entry of the log, which runs the statements
 * again and fails unless each has the same result.
 */

import { KontikiError, type OperationSettings, type QuerySettings } from 'kontiki'
import { checkTime } from 'kontiki/internal/client'
import { knownOptions, onAbort, operationOptions, queryOptions } from 'kontiki/internal/library'
import type { Call, Recorded, Start, Step } from '../engine/commands.ts'
import { quotedName } from '../engine/driver.ts'
import { refusal, SqlError } from '../engine/errors.ts'
import type { Place, Ticket, TrialRequest } from '../engine/requests.ts'
import { isRead, tokensOf } from '../engine/sql-text.ts'
import { parseSavepoint } from '../engine/transaction-commands.ts'
import { decode, decodeResponse, encode, type PackedTable, type Params } from '../engine/values.ts'
import { clockOf, countDown, type Route, runTrial } from './route.ts'
import { noParams, Statements } from './statements.ts'
import { keepTurn, leaveTurn } from './turn-taker.ts'

/** The settings of `Database.transaction` and `Database.begin`. */
export interface TransactionSettings extends OperationSettings {
  /**
   * How long the transaction keeps its turn while none of its statements runs. It can still commit
   * after that, unless another write has changed one of its results. Default: 2000.
   */
  readonly holdMs?: number | undefined
}

/** The database inside the callback of `Database.transaction`. */
export interface InteractiveTransaction extends Statements {
  /** Runs a statement and ignores its result, which therefore cannot cause a conflict. */
  exec(sql: string, params?: Params, settings?: OperationSettings): Promise<void>
}

export const transactionOptions = ['timeoutMs', 'signal', 'holdMs'] as const

const readsForeignKeys = /^\s*pragma\s+(main\.)?foreign_keys[\s;]*$/i
const cascadingTables = `SELECT name FROM sqlite_schema
  WHERE type = 'table' AND instr(lower(sql), 'cascade') ORDER BY name`
const defaultHoldMs = 2000
/** The commit must fit into one request, which has at most 1 MiB. */
const recordedBytesMax = 1_000_000
const digestAndFrameBytes = 20

/** The transaction that `Database.begin` returns. Its calls run one after the other. */
export class OpenTransaction extends Statements implements InteractiveTransaction {
  readonly #route: Route
  readonly #ticket: Ticket
  readonly #settings: OperationSettings
  readonly #recorded: Recorded[] = []
  readonly #stopRenewal: () => void
  readonly #stopListening: () => void
  #start: Start
  #recordedBytes = 0
  #hasWritten = false
  #place: Place = 'server'
  /** Whether the open trial has run all recorded statements, as far as this client knows. */
  #isTrialCurrent = true
  /** The last call in the queue, and the number of calls that have not ended. */
  #last: Promise<unknown> = Promise.resolve()
  #calls = 0
  #idleSince: number
  /** What all further calls reject with; null while the transaction is open. */
  #end: Error | null = null

  /** @internal */
  constructor(route: Route, ticket: Ticket, dateMs: number, settings: TransactionSettings) {
    super()
    const { holdMs = defaultHoldMs, ...others } = settings
    const clock = clockOf(route)
    this.#route = route
    this.#ticket = ticket
    this.#settings = others
    this.#start = [ticket, dateMs, true]
    this.#idleSince = clock.now()
    this.#stopRenewal = keepTurn(route, ticket, () => {
      return this.#calls > 0 || clock.now() - this.#idleSince < holdMs
    })
    this.#stopListening = onAbort(settings.signal, () => {
      const aborted = new KontikiError('ABORTED', 'notApplied', 'the transaction was aborted')
      queueMicrotask(() => this.#finish(aborted))
    })
  }

  /** Whether a conflict has ended the transaction, so that it may succeed if it is run again. */
  get hasConflict(): boolean {
    return this.#end instanceof SqlError && this.#end.code === 'CONFLICT'
  }

  /** Runs a statement and ignores its result, which therefore cannot cause a conflict. */
  async exec(sql: string, params: Params = noParams, given: OperationSettings = {}): Promise<void> {
    const settings = knownOptions('exec', given, operationOptions)
    const call = copyCall(sql, params, 'none')
    await this.#enqueue(() => this.#run(call, settings))
  }

  /** Applies all statements at once. Resolves when they are on the disks of a majority. */
  commit(): Promise<void> {
    return this.#enqueue(async () => {
      try {
        // The last statement ran on one state together with all earlier ones, so reads are done.
        if (!this.#hasWritten) return
        this.#route.answer?.(['end', this.#ticket]).catch(() => {})
        const command = encode(['commit', this.#start, this.#recorded])
        decodeResponse(await this.#route.propose(command, this.#settings))
      } catch (error) {
        this.#finish(error as Error)
        throw error
      } finally {
        this.#finish(ended())
      }
    })
  }

  /** Discards all statements. After the end of the transaction, it does nothing. */
  async rollback(): Promise<void> {
    await this.#enqueue(async () => this.#finish(ended())).catch(() => {})
  }

  /** Calls `rollback`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.rollback()
  }

  /** @internal */
  protected execute(
    sql: string,
    params: Params = noParams,
    given: QuerySettings = {},
    isFirstOnly: boolean,
  ): Promise<PackedTable> {
    const settings = knownOptions('a statement', given, queryOptions)
    const call = copyCall(sql, params, isFirstOnly ? 'first' : 'all')
    return this.#enqueue(() => this.#run(call, settings))
  }

  /** @internal */
  protected executeBatch(
    steps: readonly Step[],
    settings: OperationSettings,
  ): Promise<PackedTable[]> {
    const calls = steps.map(([sql, params]) => copyCall(sql, params, 'all'))
    const control = (sql: string) => this.#run(copyCall(`${sql} " batch"`, [], 'none'), settings)
    return this.#enqueue(async () => {
      const tables: PackedTable[] = []
      await control('SAVEPOINT')
      try {
        for (const [i, call] of calls.entries()) {
          if (parseSavepoint(call.call[0])) throw refusal('a savepoint', 'it is inside a batch')
          tables.push(checkRows(await this.#run(call, settings), i, steps[i]?.[2] ?? null))
        }
      } catch (error) {
        if (this.#end !== null || !(error instanceof SqlError)) throw error
        await control('ROLLBACK TO')
        await control('RELEASE')
        throw new SqlError(error.code, error.message, tables.length)
      }
      await control('RELEASE')
      return tables
    })
  }

  #enqueue<Result>(work: () => Promise<Result>): Promise<Result> {
    const run = (): Promise<Result> => (this.#end === null ? work() : Promise.reject(this.#end))
    const done = (): void => {
      this.#calls -= 1
      this.#idleSince = clockOf(this.#route).now()
    }
    this.#calls += 1
    const result = this.#last.then(run)
    this.#last = result.then(done, done)
    return result
  }

  async #run({ call, bytes }: CopiedCall, settings: OperationSettings): Promise<PackedTable> {
    const [sql] = call
    if (settings.timeoutMs !== undefined) checkTime('timeoutMs', settings.timeoutMs)
    const keys = parseForeignKeys(sql)
    if (keys === 'off' && this.#start[2]) await this.#turnKeysOff(settings)
    if (keys !== null) return [[], [], 0, 0]
    // As a recorded result, this value would conflict with a later `PRAGMA foreign_keys = OFF`.
    if (readsForeignKeys.test(sql)) return [['foreign_keys'], [[Number(this.#start[2])]], 0, 0]
    const isWrite = parseSavepoint(sql) === null && !isRead(sql)
    this.#recordedBytes += bytes + digestAndFrameBytes
    const answer = await this.#try(call, settings).catch((error) => {
      this.#finish(error)
      throw error
    })
    if (answer[0] === 'passed') throw new SqlError('BAD_INPUT', 'the answer is not for a statement')
    this.#recorded.push([call, answer[1]])
    if (answer[0] === 'failed') throw new SqlError(answer[2], answer[3])
    this.#hasWritten ||= isWrite
    return answer[2]
  }

  /**
   * SQLite ignores the pragma inside a transaction, so the trial has to begin again without foreign
   * keys. That would undo the cascades of earlier statements, which the sizes of the tables reveal.
   */
  async #turnKeysOff(settings: OperationSettings): Promise<void> {
    const run = (sql: string) => this.#run(copyCall(sql, [], 'all'), settings)
    const recordedBefore = this.#recorded.length
    const mayCascade = this.#recorded.some(([[sql]]) => /\b(delete\s+from|replace)\b/i.test(sql))
    const [, children] = mayCascade ? await run(cascadingTables) : [[], []]
    for (const [name] of children) await run(`SELECT count(*) FROM ${quotedName(String(name))}`)
    this.#start = [this.#start[0], this.#start[1], false]
    this.#isTrialCurrent = false
    try {
      await run('SELECT 1')
    } catch (error) {
      if (!this.hasConflict) throw error
      const problem =
        'an earlier statement has another effect without foreign keys, or its data has changed'
      const advice = 'turn foreign keys off in a transaction of its own'
      throw new SqlError('CONFLICT', `${problem}; nothing was changed, so ${advice}`)
    }
    // As conditions of the commit, the sizes would conflict with other writes.
    this.#recorded.length = recordedBefore
    this.#isTrialCurrent = false
  }

  async #try(call: Call, settings: OperationSettings): ReturnType<typeof runTrial> {
    if (this.#recordedBytes > recordedBytesMax) {
      const problem = `a transaction has at most ${recordedBytesMax} bytes of SQL and values`
      throw new SqlError('TOO_LARGE', `${problem}: split it into several`)
    }
    const { timeoutMs = this.#settings.timeoutMs, signal = this.#settings.signal } = settings
    const left = countDown(this.#route, { timeoutMs, signal })
    return runTrial(this.#route, left, (place, leftMs): TrialRequest => {
      const isCurrent = place === null && this.#isTrialCurrent
      const [from, replayed] = isCurrent ? [this.#recorded.length, []] : [0, [...this.#recorded]]
      this.#place = place ?? this.#place
      this.#isTrialCurrent = true
      const seen = this.#recorded.at(-1)?.[1] ?? new Uint8Array(0)
      return ['step', this.#ticket, this.#place, leftMs, this.#start, from, replayed, call, seen]
    })
  }

  #finish(end: Error): void {
    if (this.#end !== null) return
    this.#end = end
    this.#stopRenewal()
    this.#stopListening()
    leaveTurn(this.#route, this.#ticket)
  }
}

interface CopiedCall {
  readonly call: Call
  readonly bytes: number
}

/** The copy keeps later changes of the caller's values out of the commit. */
function copyCall(sql: string, params: unknown, rows: Call[2]): CopiedCall {
  if (typeof sql !== 'string') throw new SqlError('BAD_INPUT', 'the SQL must be a string')
  const bytes = encode([sql, params, rows])
  return { call: decode(bytes) as Call, bytes: bytes.length }
}

function checkRows(table: PackedTable, position: number, expectRows: number | null): PackedTable {
  const rows = table[0].length > 0 ? table[1].length : table[2]
  if (rows === (expectRows ?? rows)) return table
  const problem = `statement ${position} has ${rows} rows, and expects ${expectRows}`
  throw new SqlError('CONDITION_FAILED', problem)
}

/** Returns the value of `PRAGMA foreign_keys = …`; null for other statements. */
export function parseForeignKeys(sql: string): 'on' | 'off' | null {
  if (sql.length > 1000 || !/foreign_keys/i.test(sql)) return null
  const words = tokensOf(sql).map(({ name }) => name)
  const value = /^pragma (?:main \. )?foreign_keys [=(] (\w+)( \))?( ;)*$/.exec(
    words.join(' '),
  )?.[1]
  if (value === undefined) return null
  return /^(off|0|false|no)$/.test(value) ? 'off' : 'on'
}

function ended(): SqlError {
  return refusal('this call', 'the transaction has ended; await each of its calls before its end')
}
