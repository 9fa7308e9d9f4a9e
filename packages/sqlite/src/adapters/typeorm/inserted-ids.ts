/**
 * Gives the entities of an insert their own ids, or none.
 *
 * TypeORM counts back from the last inserted rowid, which is wrong if a row is ignored, updated, or
 * has an id of its own. Such an insert gets a RETURNING clause. TypeORM then selects the default
 * values by the ids, and throws if an entity has none. So that entity has a negative id meanwhile.
 */
import type { Table } from '../../engine/values.ts'

interface Column {
  readonly databaseName: string
  readonly isGenerated: boolean
  getEntityValue(entity: object): unknown
  setEntityValue(entity: object, value: unknown): void
}

export interface Metadata {
  readonly tableName: string
  readonly primaryColumns: readonly Column[]
  getInsertionReturningColumns(): readonly Column[]
}

export interface GeneratingDriver {
  createGeneratedMap(
    metadata: Metadata,
    lastRowid: unknown,
    position: number,
    count: number,
  ): object | undefined
}

export interface EntityMerger {
  merge(target: unknown, entity: object, ...sources: object[]): object
}

/** The entities of one statement. */
interface Insert {
  readonly metadata: Metadata
  /** The id of each entity; empty if they are unknown, and null if TypeORM's own are right. */
  readonly ids: readonly unknown[] | null
  /** The entities, and their generated values, by id. */
  readonly owners: Map<string, object[]>
}

interface Offer {
  readonly insert: Insert
  readonly position: number
}

const returnedId = 'kontiki_id'
const temporaryId = -1

/** The result that TypeORM has read last. It computes the ids in the same synchronous call. */
let currentTable: Table | null = null

/** The generated values that TypeORM is about to merge into their entity. */
const offered = new WeakMap<object, Offer>()

/** The entities and generated values into which TypeORM is about to merge default values. */
const awaitingDefaults = new WeakMap<object, Insert>()

function generatedIdOf({ primaryColumns }: Metadata): Column | undefined {
  return primaryColumns.find(({ isGenerated }) => isGenerated)
}

/** Makes an insert of TypeORM's query builder return its ids, unless they can be counted. */
export function withReturnedIds(sql: string, entities: readonly Metadata[]): string {
  const insert = sql.replace(/^\/\*.*?\*\/ /s, '')
  const [, table, firstColumn] = /^INSERT INTO "([^"]+)"[^(]*\("([^"]+)"/.exec(insert) ?? []
  if (table === undefined || !insert.includes(') VALUES (') || insert.includes(' RETURNING '))
    return sql
  // After a comment, the driver `sqlite` reports no rowid from which TypeORM could count.
  const cannotCount = insert !== sql || insert.includes(' ON CONFLICT ')
  if (!cannotCount && !insert.includes('), (')) return sql
  const metadata = entities.find(({ tableName }) => tableName === table)
  const id = metadata && generatedIdOf(metadata)?.databaseName
  const hasOnlyNewIds = id === firstColumn && !/(VALUES|\),) \((?!NULL\b)/.test(insert)
  if (id === undefined || (!cannotCount && hasOnlyNewIds)) return sql
  return `${sql} RETURNING "${id}" AS ${returnedId}`
}

export function hasReturnedIds({ columns }: Table): boolean {
  return columns[0] === returnedId
}

/** Lets the driver find the table of an insert's result, of which TypeORM passes only `raw`. */
export function linkResult(result: { raw: unknown }, table: Table): void {
  const { raw } = result
  const get = (): unknown => {
    currentTable = table
    return raw
  }
  Object.defineProperty(result, 'raw', { get, enumerable: true })
}

function idsOf(table: Table | null, count: number): Insert['ids'] {
  if (table === null) return null
  if (table.changes !== count) return []
  return hasReturnedIds(table) ? table.rows.flat() : null
}

export function offerIds(driver: GeneratingDriver): void {
  const create = driver.createGeneratedMap.bind(driver)
  let insert: Insert
  driver.createGeneratedMap = (metadata, lastRowid, position, count) => {
    if (position === 0) insert = { metadata, ids: idsOf(currentTable, count), owners: new Map() }
    currentTable = null
    const values = create(metadata, insert.ids === null ? lastRowid : 0, position, count) ?? {}
    if (insert.ids !== null || count > 1) offered.set(values, { insert, position })
    return values
  }
}

export function mergeIds(manager: EntityMerger): void {
  const merge = manager.merge.bind(manager)
  manager.merge = (target, entity, ...sources) => {
    const [source = {}] = sources
    const offer = offered.get(source)
    if (offer !== undefined) {
      offered.delete(source)
      completeValues(offer, entity, source)
      merge(target, entity, source)
      awaitDefaults(offer.insert, entity, source)
      return entity
    }
    const insert = awaitingDefaults.get(entity)
    if (insert === undefined) return merge(target, entity, ...sources)
    awaitingDefaults.delete(entity)
    const id = generatedIdOf(insert.metadata)
    if (id?.getEntityValue(entity) === temporaryId) id.setEntityValue(entity, undefined)
    // TypeORM expects the rows in the order of the entities, but SQLite sorts them by id.
    const owners = insert.owners.get(keyOf(insert.metadata, source)) ?? [entity]
    for (const owner of owners) merge(target, owner, ...sources)
    return entity
  }
}

/** Puts the id of an entity into its generated values. */
function completeValues({ insert, position }: Offer, entity: object, values: object): void {
  const id = generatedIdOf(insert.metadata)
  if (id === undefined || insert.ids === null) return
  const known = insert.ids[position] ?? id.getEntityValue(entity)
  id.setEntityValue(values, known ?? (selectsDefaults(insert) ? temporaryId : undefined))
}

function awaitDefaults(insert: Insert, entity: object, values: object): void {
  if (!selectsDefaults(insert)) return
  const key = keyOf(insert.metadata, entity)
  if (!insert.owners.get(key)?.push(entity, values)) insert.owners.set(key, [entity, values])
  awaitingDefaults.set(entity, insert).set(values, insert)
}

function selectsDefaults({ metadata }: Insert): boolean {
  return metadata.getInsertionReturningColumns().some(({ isGenerated }) => !isGenerated)
}

/** A row can have a string where its entity has a number, as for the type `bigint`. */
function keyOf({ primaryColumns }: Metadata, entity: object): string {
  const values = primaryColumns.map((column) => column.getEntityValue(entity))
  return JSON.stringify(values, (_, one) => (typeof one === 'object' ? one : String(one)))
}
