/** The calls that a database and its transactions have in common. */
import type { OperationSettings, QuerySettings } from 'kontiki'
import { type CallClock, operationOptions } from 'kontiki/internal/api/calls/index.js'
import { paceMethods, realClock } from 'kontiki/internal/api/runtime/index.js'
import { knownOptions } from 'kontiki/internal/base/options.js'
import type { Step } from '../engine/commands.ts'
import {
  type GivenParams,
  objectOf,
  type PackedTable,
  type Params,
  type Row,
  type RunResult,
  resultOf,
  type Table,
  unpacked,
} from '../engine/values.ts'
import { SqlError } from '../sql/errors.ts'
import { withCallerStack } from './caller-stack.ts'
import { restoreColumnNames } from './column-names.ts'
import { withBareNames } from './parameter-names.ts'
import type { StatementReporter } from './telemetry.ts'

/** A statement of a batch. */
export interface BatchStatement<Values = Params> {
  /** The text of one SQL statement. */
  readonly sql: string
  /** The values for the statement's placeholders. */
  readonly params?: Values
  /** The batch fails unless the statement returns this many rows, or changes this many. */
  readonly expectRows?: number
}

export const noParams: Params = []

/** Returns a database's clock, so that the adapters can pace their own calls with it. */
export let clockOf: (db: Statements) => CallClock

/** The calls that run SQL, on a database or in one of its transactions. */
export abstract class Statements {
  readonly #clock: CallClock
  readonly #reporter: StatementReporter | undefined

  static {
    // Fall back to the real clock, since a program can pass a wrapper of its database.
    clockOf = (db) => (#clock in db ? db.#clock : realClock)
    paceMethods(Statements.prototype, (self) => self.#clock, ['present'])
  }

  /** @internal */
  constructor(clock: CallClock, reporter?: StatementReporter) {
    this.#clock = clock
    this.#reporter = reporter
  }

  /** Runs one statement. Resolves with the number of changed rows, and those of `RETURNING`. */
  async run<Shape = Row>(
    sql: string,
    params?: GivenParams,
    settings?: QuerySettings,
  ): Promise<RunResult<Shape>> {
    try {
      const table = await this.#statement(sql, params, settings, false)
      return this.present(restoreColumnNames(sql, table), resultOf<Shape>)
    } catch (error) {
      throw withCallerStack(error)
    }
  }

  /** Returns all rows of a statement. */
  async all<Shape = Row>(
    sql: string,
    params?: GivenParams,
    settings?: QuerySettings,
  ): Promise<Shape[]> {
    try {
      const table = await this.#statement(sql, params, settings, false)
      return resultOf<Shape>(restoreColumnNames(sql, table)).rows
    } catch (error) {
      throw withCallerStack(error)
    }
  }

  /** Returns the first row of a statement; undefined if it has none. */
  async get<Shape = Row>(
    sql: string,
    params?: GivenParams,
    settings?: QuerySettings,
  ): Promise<Shape | undefined> {
    try {
      const table = this.#statement(sql, params, settings, true)
      const [columns, [row]] = restoreColumnNames(
        sql,
        table instanceof Promise ? await table : table,
      )
      return row && (objectOf(columns, row) as Shape)
    } catch (error) {
      throw withCallerStack(error)
    }
  }

  /** Like `run`, with each row as an array. So columns can have equal names. */
  async table(sql: string, params?: GivenParams, settings?: QuerySettings): Promise<Table> {
    try {
      const table = await this.#statement(sql, params, settings, false)
      return this.present(restoreColumnNames(sql, table), unpacked)
    } catch (error) {
      throw withCallerStack(error)
    }
  }

  /** Runs several statements, of which all take effect or none. */
  async batch(
    statements: readonly BatchStatement<GivenParams>[],
    settings?: OperationSettings,
  ): Promise<RunResult[]> {
    return (await this.#batch(statements, settings)).map((table) =>
      this.present(table, resultOf<Row>),
    )
  }

  /** Like `batch`, with each row as an array. */
  async tables(
    statements: readonly BatchStatement<GivenParams>[],
    settings?: OperationSettings,
  ): Promise<Table[]> {
    return (await this.#batch(statements, settings)).map((table) => this.present(table, unpacked))
  }

  /** @internal Unpacks a result. A transaction overrides this to track reads of the counters. */
  protected present<Result extends object>(
    table: PackedTable,
    unpack: (table: PackedTable) => Result,
  ): Result {
    return unpack(table)
  }

  /** @internal */
  protected abstract execute(
    sql: string,
    params: GivenParams | undefined,
    settings: QuerySettings | undefined,
    isFirstOnly: boolean,
  ): PackedTable | Promise<PackedTable>

  /** @internal */
  protected abstract executeBatch(
    steps: readonly Step[],
    settings: OperationSettings,
  ): Promise<PackedTable[]>

  #statement(
    sql: string,
    params: GivenParams | undefined,
    settings: QuerySettings | undefined,
    isFirstOnly: boolean,
  ): PackedTable | Promise<PackedTable> {
    const execute = () => this.execute(sql, withBareNames(sql, params), settings, isFirstOnly)
    return this.#reporter?.statements([sql], execute) ?? execute()
  }

  async #batch(
    statements: readonly BatchStatement<GivenParams>[],
    given: OperationSettings = {},
  ): Promise<PackedTable[]> {
    if (!Array.isArray(statements)) throw badBatchError()
    // Unlike `map`, this visits the holes of a sparse array.
    const steps = Array.from(statements, (statement): Step => {
      const { sql, params = noParams, expectRows = null, ...others } = statement ?? {}
      const isCount = expectRows === null || (Number.isSafeInteger(expectRows) && expectRows >= 0)
      // Reject misspelt `params` and `expectRows`. Allow other fields, which query builders add.
      const isMisspelt = Object.keys(others).some((name) => /^(expect|param)/.test(name))
      if (typeof sql !== 'string' || !isCount || isMisspelt) throw badBatchError()
      return [sql, withBareNames(sql, params), expectRows]
    })
    const execute = () => this.executeBatch(steps, knownOptions('batch', given, operationOptions))
    try {
      const texts = steps.map(([sql]) => sql)
      const tables = await (this.#reporter?.statements(texts, execute) ?? execute())
      return tables.map((table, i) => restoreColumnNames(texts[i] ?? '', table))
    } catch (error) {
      throw withCallerStack(error)
    }
  }
}

function badBatchError(): SqlError {
  return new SqlError('BAD_INPUT', 'a batch must be an array of { sql, params?, expectRows? }')
}
