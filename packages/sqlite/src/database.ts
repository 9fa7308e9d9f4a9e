/** The database as programs use it: in a member, through the network, and in a simulation. */
import { randomUUID } from 'node:crypto'
import { createReadStream, statSync } from 'node:fs'
import { resolve as absolute } from 'node:path'
import { type DiskCalls, KontikiError, type OperationSettings, type QuerySettings } from 'kontiki'
import { checkTime } from 'kontiki/internal/client'
import { knownOptions, onAbort, operationOptions, queryOptions } from 'kontiki/internal/library'
import type { Checksum, Position } from './checksum.ts'
import { type Command, decodeQuery, hashOfMigration, type Query, type Step } from './commands.ts'
import { changedMigration } from './engine.ts'
import { refusal, SqlError } from './errors.ts'
import { isRead, remembered } from './sql-text.ts'
import {
  decode,
  decodeResponse,
  encode,
  objectOf,
  type PackedTable,
  type Params,
  type Row,
  type RunResult,
  resultOf,
  type Table,
  unpacked,
} from './values.ts'

/** A statement of a batch. */
export interface BatchStatement {
  readonly sql: string
  readonly params?: Params
  /** The batch fails unless the statement returns this many rows, or changes this many. */
  readonly expectRows?: number
}

/** The settings of `Database.call`. */
export interface CallSettings extends OperationSettings {
  /** The version of the procedure. Default: the highest that all members have. */
  readonly version?: number
}

/** How a database reaches its cluster. */
export interface Route extends DiskCalls {
  /** The timeout of operations that set none themselves. */
  readonly timeoutMs: number
  /** Reads a member's own copy. Without it, queries go through `query`. */
  readonly read?: (query: Query, signal?: AbortSignal) => PackedTable | Promise<PackedTable>
  /** Writes a plain file from a member's own copy. */
  readonly backup?: (path: string, signal?: AbortSignal) => Promise<void>
  /** Compares the members' reports. Without it, only the servers compare their results. */
  readonly compare?: (settings: OperationSettings & { timeoutMs: number }) => Promise<void>
  /** Waits for what `ready` of a member waits for. */
  readonly ready?: (settings: OperationSettings) => Promise<void>
  /** Waits until a member's own copy has a command; null if it has. */
  readonly reaching?: (index: number) => Promise<void> | null
  /** The hashes of the migrations that a member's own copy has run. */
  readonly migrated?: readonly unknown[]
  /** Waits for the activation of a procedure. Without it, the call fails at once. */
  readonly pauseFor?: (name: string) => Promise<void> | undefined
}

const noParams: Params = []
const noSettings: QuerySettings = {}
const noBytes = new Uint8Array(0)
const endless = { timeoutMs: Number.POSITIVE_INFINITY }
const importPartBytes = 512 * 1024

/** Interval at which a call is repeated while its procedure is not active. */
export const activationPauseMs = 100

/**
 * A replicated SQLite database. Each write is applied exactly once, and is on the disks of a
 * majority when its promise resolves. Queries are linearizable by default.
 *
 * The methods reject with a {@link SqlError} if SQL has failed, and with a `KontikiError` if the
 * cluster has.
 */
export class Database {
  readonly #route: Route
  readonly #migrations: readonly string[]
  /** Whether a text of SQL is a query. */
  readonly #reads = new Map<string, boolean>()
  #isMigrated: boolean
  #migrating: Promise<void> | null = null

  /** @internal */
  constructor(route: Route, migrations: readonly string[]) {
    this.#route = route
    this.#migrations = migrations
    this.#isMigrated = this.#countRun(route.migrated ?? []) === migrations.length
  }

  /** Runs one statement. Resolves with the number of changed rows, and those of `RETURNING`. */
  async run<Shape = Row>(
    sql: string,
    params?: Params,
    settings?: QuerySettings,
  ): Promise<RunResult<Shape>> {
    return resultOf(await this.#execute(sql, params, settings, false))
  }

  /** Returns all rows of a statement. */
  async all<Shape = Row>(sql: string, params?: Params, settings?: QuerySettings): Promise<Shape[]> {
    return resultOf<Shape>(await this.#execute(sql, params, settings, false)).rows
  }

  /** Returns the first row of a statement; undefined if it has none. */
  async get<Shape = Row>(
    sql: string,
    params?: Params,
    settings?: QuerySettings,
  ): Promise<Shape | undefined> {
    const table = this.#execute(sql, params, settings, true)
    const [columns, [row]] = table instanceof Promise ? await table : table
    return row && (objectOf(columns, row) as Shape)
  }

  /** Like `run`, with each row as an array. So columns can have equal names. */
  async table(sql: string, params?: Params, settings?: QuerySettings): Promise<Table> {
    return unpacked(await this.#execute(sql, params, settings, false))
  }

  /** Runs statements in one transaction: all of them take effect, or none. */
  async batch(
    statements: readonly BatchStatement[],
    settings?: OperationSettings,
  ): Promise<RunResult[]> {
    return (await this.#batch(statements, settings)).map((table) => resultOf(table))
  }

  /** Like `batch`, with each row as an array. */
  async tables(
    statements: readonly BatchStatement[],
    settings?: OperationSettings,
  ): Promise<Table[]> {
    return (await this.#batch(statements, settings)).map(unpacked)
  }

  /** Runs a procedure of the members in one transaction, and resolves with its result. */
  async call<Result = unknown>(
    name: string,
    args: readonly unknown[] = [],
    given: CallSettings = {},
  ): Promise<Result> {
    const { version = null, ...settings } = knownOptions('call', given, callOptions)
    if (typeof name !== 'string' || !Array.isArray(args)) {
      throw new SqlError('BAD_INPUT', 'call takes the name of a procedure, and an array')
    }
    for (let waitedMs = activationPauseMs; ; waitedMs += activationPauseMs) {
      try {
        return (await this.#write(['call', name, version, args], settings)) as Result
      } catch (error) {
        const isEarly = error instanceof SqlError && error.code === 'NOT_ACTIVE'
        const hasTime = waitedMs < (settings.timeoutMs ?? this.#route.timeoutMs)
        const pause = isEarly && hasTime ? this.#route.pauseFor?.(name) : undefined
        if (pause === undefined) throw error
        await pause
      }
    }
  }

  /** Resolves when the cluster answers and the migrations have run. By default, without a limit. */
  async ready(given: OperationSettings = {}): Promise<void> {
    const settings = { ...endless, ...knownOptions('ready', given, operationOptions) }
    await catchUp(this.#route, settings)
    if (!this.#isMigrated) await this.#migrated(settings)
    await this.#route.ready?.(settings)
  }

  /**
   * Compares the checksums of the whole content, while writes go on. Resolves if all members have
   * the same, and rejects with the code `DIVERGED` if not. The timeout applies to each part.
   */
  async compare(given: OperationSettings = {}): Promise<void> {
    const settings = knownOptions('compare', given, operationOptions)
    const { compare, timeoutMs } = this.#route
    if (compare === undefined) await runChecksums(this.#route, [''], settings)
    else await compare({ ...settings, timeoutMs: settings.timeoutMs ?? timeoutMs })
  }

  /**
   * On a member, writes a plain SQLite file with every write that was completed before. Writes go
   * on. The timeout applies only to the wait for those writes.
   */
  async backup(path: string, given: OperationSettings = {}): Promise<void> {
    const settings = knownOptions('backup', given, operationOptions)
    const { backup } = this.#route
    if (backup === undefined) throw refusal('a backup', 'another process has the data directory')
    await catchUp(this.#route, settings)
    await backup(absolute(path), settings.signal)
  }

  /**
   * Replaces the database by a SQLite file of this machine. No table of the database may have rows,
   * and no program may use the file. There is no timeout by default.
   */
  async import(path: string, given: OperationSettings = {}): Promise<void> {
    const settings = { ...endless, ...knownOptions('import', given, operationOptions) }
    for (const log of [`${path}-wal`, `${path}-journal`]) {
      if (!statSync(log, { throwIfNoEntry: false })?.size) continue
      throw new SqlError('REFUSED', `${log} has changes: open and close the file with SQLite first`)
    }
    const id = randomUUID()
    let offset = 0
    for await (const part of createReadStream(path, { highWaterMark: importPartBytes })) {
      await propose(this.#route, ['part', id, offset, part], settings)
      offset += part.length
    }
    await propose(this.#route, ['import', id, offset], settings)
    this.#isMigrated = this.#migrations.length === 0
    this.#migrating = null
  }

  #execute(
    sql: string,
    params: Params = noParams,
    given: QuerySettings = noSettings,
    isFirstOnly: boolean,
  ): PackedTable | Promise<PackedTable> {
    const settings = knownOptions('a statement', given, queryOptions)
    if (typeof sql !== 'string') throw new SqlError('BAD_INPUT', 'the SQL must be a string')
    if (!(this.#reads.get(sql) ?? remembered(this.#reads, sql, () => isRead(sql)))) {
      const { consistency: _, ...others } = settings
      const tables = this.#write(['batch', [sql, params, null]], others) as Promise<[PackedTable]>
      return tables.then(([table]) => table)
    }
    const { timeoutMs = this.#route.timeoutMs, signal } = settings
    checkTime('timeoutMs', timeoutMs)
    const query: Query = [sql, params, isFirstOnly, Math.ceil(Math.min(timeoutMs, 2 ** 31))]
    const { read } = this.#route
    const isDirect = settings.consistency === 'stale' && this.#isMigrated && signal === undefined
    if (read !== undefined && isDirect) return read(query)
    // The copy keeps later changes of the caller's values out of the query.
    const bytes = encode(query)
    if (this.#isMigrated) return this.#query(bytes, settings)
    return this.#migrated(settings).then(() => this.#query(bytes, settings))
  }

  async #query(query: Uint8Array, settings: QuerySettings): Promise<PackedTable> {
    const route = this.#route
    if (route.read === undefined) {
      return decodeResponse(await route.query(query, settings)) as PackedTable
    }
    if (settings.consistency !== 'stale') await catchUp(route, settings)
    return route.read(decodeQuery(query), settings.signal)
  }

  #batch(
    statements: readonly BatchStatement[],
    given: OperationSettings = {},
  ): Promise<PackedTable[]> {
    if (!Array.isArray(statements)) throw badBatch()
    const steps = statements.map((statement): Step => {
      const { sql, params = noParams, expectRows = null, ...others } = statement ?? {}
      const isCount = expectRows === null || (Number.isSafeInteger(expectRows) && expectRows >= 0)
      // A misspelt condition must not be ignored. Query builders pass larger objects.
      const isMisspelt = Object.keys(others).some((name) => /^(expect|param)/.test(name))
      if (typeof sql !== 'string' || !isCount || isMisspelt) throw badBatch()
      return [sql, params, expectRows]
    })
    const settings = knownOptions('batch', given, operationOptions)
    return this.#write(['batch', ...steps], settings) as Promise<PackedTable[]>
  }

  async #write(command: Command, settings: OperationSettings): Promise<unknown> {
    const bytes = encode(command)
    if (!this.#isMigrated) await this.#migrated(settings)
    return decodeResponse(await this.#route.propose(bytes, settings))
  }

  /** Returns how many of the migrations have run. Throws if one of them had another text. */
  #countRun(hashes: readonly unknown[]): number {
    const run = this.#migrations.slice(0, hashes.length)
    const changed = run.findIndex((script, i) => hashOfMigration(script) !== hashes[i])
    if (changed !== -1) throw changedMigration(changed + 1)
    return run.length
  }

  /** Waits for the migrations. They go on if this call gives up. */
  #migrated({ timeoutMs = this.#route.timeoutMs, signal }: OperationSettings): Promise<void> {
    this.#migrating ??= this.#migrate()
    const problem = 'the migrations have not ended: they take long, or there is no majority'
    return within(this.#migrating, timeoutMs, signal, problem)
  }

  async #migrate(): Promise<void> {
    const sql = 'SELECT hash FROM _kontiki_migrations ORDER BY number'
    let done = 0
    try {
      const [, rows] = await this.#query(encode([sql, [], false, 2 ** 31]), endless)
      for (done = this.#countRun(rows.flat()); done < this.#migrations.length; done++) {
        await propose(this.#route, ['migrate', done + 1, this.#migrations[done] ?? ''], endless)
      }
      await catchUp(this.#route, endless)
      this.#isMigrated = true
    } catch (error) {
      // A migration that has failed would fail again. Other errors can pass.
      if (!(error instanceof SqlError)) this.#migrating = null
      else if (error.code !== 'MIGRATION_CHANGED') {
        throw new SqlError(error.code, `migration ${done + 1}: ${error.message}`, error.statement)
      }
      throw error
    }
  }
}

const callOptions = [...operationOptions, 'version'] as const

function badBatch(): SqlError {
  return new SqlError('BAD_INPUT', 'a batch must be an array of { sql, params?, expectRows? }')
}

/** Waits for a promise until the timeout or the signal. */
function within(
  promise: Promise<void>,
  timeoutMs: number,
  signal: AbortSignal | undefined,
  problem: string,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const end = (): void => {
      clearTimeout(timer)
      stopListening()
    }
    const giveUp = (code: 'TIMEOUT' | 'ABORTED') => () => {
      reject(new KontikiError(code, 'notApplied', problem))
      queueMicrotask(end)
    }
    const timer = timeoutMs < 2 ** 31 ? setTimeout(giveUp('TIMEOUT'), timeoutMs) : undefined
    const stopListening = onAbort(signal, giveUp('ABORTED'))
    void promise.then(resolve, reject).then(end)
  })
}

/** Waits until the cluster answers, and a member's own copy has all writes that were completed. */
async function catchUp(route: Route, settings: QuerySettings = {}): Promise<void> {
  const { timeoutMs = route.timeoutMs, signal } = settings
  const deadline = performance.now() + timeoutMs
  const index = await route.query(noBytes, settings)
  const reaching = route.reaching?.(decode(index) as number)
  if (!reaching) return
  const problem = 'this server has not applied the latest writes yet'
  await within(reaching, Math.max(1, deadline - performance.now()), signal, problem)
}

export async function propose(
  calls: DiskCalls,
  command: Command,
  settings?: OperationSettings,
): Promise<unknown> {
  return decodeResponse(await calls.propose(encode(command), settings))
}

/** Makes the servers compare one part of the content. Returns the position of the next. */
export async function comparePart(
  calls: DiskCalls,
  from: Position,
  run: string,
  settings?: OperationSettings,
): Promise<Position | null> {
  return ((await propose(calls, ['checksum', from, run], settings)) as Checksum)[1]
}

/** Does that for all parts from a position on. Returns the name of this run. */
export async function runChecksums(
  calls: DiskCalls,
  from: Position,
  settings: OperationSettings,
): Promise<string> {
  const run = randomUUID()
  for (let at: Position | null = from; at !== null; )
    at = await comparePart(calls, at, run, settings)
  return run
}
