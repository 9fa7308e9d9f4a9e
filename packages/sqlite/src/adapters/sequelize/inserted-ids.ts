/**
 * Gives the instances of an insert their own ids, or none. Sequelize counts back from the last
 * inserted rowid, which is wrong if a row is ignored, updated, or has an id of its own. It also
 * keeps a key that it has sent, such as a new UUID, if another row was updated instead. Such an
 * insert gets a RETURNING clause.
 */
import { refusal } from '../../engine/errors.ts'
import type { Table } from '../../engine/values.ts'
import {
  checkIncludes,
  type Include,
  type Instance,
  ignoredParentError,
} from './ignored-parents.ts'

interface Options {
  readonly ignoreDuplicates?: boolean
  readonly updateOnDuplicate?: unknown
  /** The columns by which an upsert finds an existing row. */
  readonly upsertKeys?: readonly string[]
  readonly returning?: unknown
  readonly include?: readonly Include[]
  readonly model?: {
    readonly primaryKeyAttributes: readonly string[]
    readonly primaryKeyAttribute: string
    readonly primaryKeyField: string
  }
  readonly instance?: Instance
  /** Set here for a bulk insert, unless the program has turned the hooks off. */
  insertedInstances?: readonly Instance[]
  /** Set here for a bulk insert. Sequelize passes the same options on to the query. */
  insertedRows?: { readonly count: number; readonly idField: string }
}

type Attributes = Record<string, { readonly autoIncrement?: boolean; readonly field: string }>
type Row = Record<string, unknown>

interface QueryGenerator {
  quoteIdentifier(name: string): string
  insertQuery(table: unknown, row: Row, columns?: Attributes, options?: Options): { query: string }
  bulkInsertQuery(table: unknown, rows: Row[], options?: Options, columns?: Attributes): string
}

interface Query {
  readonly options: Options
  run(sql: string, params: unknown): Promise<unknown>
  _handleQueryResponse(statement: Counters, ...rest: unknown[]): unknown
}

export interface Dialect {
  readonly queryGenerator: QueryGenerator
  Query: new () => Query
}

export interface Hooks {
  addHook(name: 'beforeCreate', hook: (instance: Instance, options: Options) => void): unknown
  addHook(name: 'beforeBulkCreate', hook: (all: Instance[], options: Options) => void): unknown
}

/** What the package sqlite3 reports of a write, and the ids that this adapter has asked for. */
interface Counters {
  readonly lastID: unknown
  readonly changes: number
  readonly ids?: readonly unknown[]
}

const returnedId = 'kontiki_id'

export function countersOf({ columns, rows, changes, lastInsertRowid }: Table): Counters {
  if (columns[0] !== returnedId) return { lastID: Number(lastInsertRowid), changes }
  const ids = rows.flat().map((id) => (typeof id === 'bigint' ? withoutBigint(id) : id))
  return { lastID: ids.at(-1) ?? null, changes, ids }
}

/** A key beyond 2^53 becomes a text, because as a number it could be that of another row. */
function withoutBigint(id: bigint): number | string {
  return Number.isSafeInteger(Number(id)) ? Number(id) : String(id)
}

export function reportOwnIds(sequelize: Hooks & { readonly dialect: Dialect }): void {
  const { dialect } = sequelize
  sequelize.addHook('beforeCreate', (one, options) => checkIncludes(one, options.ignoreDuplicates))
  sequelize.addHook('beforeBulkCreate', (instances, options) => {
    for (const instance of instances) checkIncludes(instance, options.ignoreDuplicates)
    options.insertedInstances = instances
  })
  const generator = dialect.queryGenerator
  const original = (): QueryGenerator => Object.getPrototypeOf(generator)
  const returning = (sql: string, field: string): string =>
    `${sql.replace(/;$/, '')} RETURNING ${generator.quoteIdentifier(field)} AS ${returnedId};`
  generator.insertQuery = (table, row, columns, options) => {
    const insert = original().insertQuery.call(generator, table, row, columns, options)
    const idField = mayConflict(options) ? (idFieldOf(columns) ?? unsureKeyOf(options)) : undefined
    return idField === undefined ? insert : { ...insert, query: returning(insert.query, idField) }
  }
  generator.bulkInsertQuery = (table, rows, options, columns) => {
    const sql = original().bulkInsertQuery.call(generator, table, rows, options, columns)
    const idField = idFieldOf(columns) ?? unsureKeyOf(options)
    if (idField === undefined || !options?.model) return sql
    options.insertedRows = { count: rows.length, idField }
    const ownIds = rows.filter((row) => (row[idField] ?? null) !== null).length
    const hasUnsureIds = ownIds > 0 && unsureKeyOf(options) !== undefined
    if (!options.insertedInstances) checkWithoutHooks(options, hasUnsureIds, ownIds < rows.length)
    const canCount = ownIds === rows.length ? !hasUnsureIds : ownIds === 0 && !mayConflict(options)
    return canCount ? sql : returning(sql, idField)
  }
  dialect.Query = class extends dialect.Query {
    override _handleQueryResponse(statement: Counters, ...rest: unknown[]): unknown {
      const response = super._handleQueryResponse(statement, ...rest)
      const { changes, ids } = statement
      const { insertedRows } = this.options
      if (ids) correctKeys(this.options, ids)
      if (insertedRows === undefined) return response
      if (changes !== insertedRows.count) return [[], changes]
      return ids ? [ids.map((id) => ({ [insertedRows.idField]: id })), changes] : response
    }
  }
}

/** Returns the column of the primary key, if an upsert can update a row with another key. */
function unsureKeyOf({ model, updateOnDuplicate, upsertKeys }: Options = {}): string | undefined {
  if (!updateOnDuplicate || model?.primaryKeyAttributes.length !== 1) return undefined
  return upsertKeys?.includes(model.primaryKeyField) ? undefined : model.primaryKeyField
}

/** Sequelize would not replace a key that an instance already has. */
function correctKeys(options: Options, ids: readonly unknown[]): void {
  const { model, instance, insertedInstances: instances = instance ? [instance] : [] } = options
  if (!model || unsureKeyOf(options) === undefined || ids.length !== instances.length) return
  for (const [at, { dataValues }] of instances.entries())
    dataValues[model.primaryKeyAttribute] = ids[at]
}

/** Only a hook shows the instances of a bulk insert. */
function checkWithoutHooks(options: Options, hasUnsureIds: boolean, lacksIds: boolean): void {
  const types = options.include?.map(({ association }) => association.associationType) ?? []
  if (options.ignoreDuplicates && lacksIds && types.some((type) => type !== 'BelongsTo'))
    throw ignoredParentError()
  if (!hasUnsureIds || options.returning === false) return
  const advice = 'leave that option out, or pass returning: false and use none of the ids'
  const problem = 'the instance of an updated row would keep an id that is in no row'
  throw refusal('updateOnDuplicate with hooks: false', `${problem}; ${advice}`)
}

function mayConflict(options?: Options): boolean {
  return Boolean(options?.ignoreDuplicates || options?.updateOnDuplicate)
}

/** The query interface passes null for an insert without an instance. */
function idFieldOf(columns?: Attributes | null): string | undefined {
  return Object.values(columns ?? {}).find((column) => column.autoIncrement)?.field
}
