/**
 * Kysely copies the counters of each write into a result of its own. In a transaction, that would
 * make them conditions of the commit. A dialect has no hook there, so this module wraps the methods
 * that copy. The results of other dialects pass through the wrappers unchanged.
 */
import { withGetters } from '../client/recorded-statement.ts'
import type { Table } from '../engine/values.ts'
import { rowObjects } from './binding.ts'

export interface KyselyResult<Shape = object> {
  rows: Shape[]
  numAffectedRows: bigint
  insertId: bigint
}

interface Methods {
  execute(...all: unknown[]): Promise<object[]>
  withPlugin(plugin: object): Methods
  transformResult(given: { result: Pick<KyselyResult, 'rows'> }): Promise<object>
}

/** The source of each property in the result of a builder. */
const copiedCounters = {
  InsertQueryBuilder: { insertId: 'insertId', numInsertedOrUpdatedRows: 'numAffectedRows' },
  UpdateQueryBuilder: { numUpdatedRows: 'numAffectedRows' },
  DeleteQueryBuilder: { numDeletedRows: 'numAffectedRows' },
} as const

const deferred = new WeakSet<object>()
const wrapped = new WeakSet<Methods>()

export function kyselyResult(table: Table, isInTransaction: boolean): KyselyResult {
  const read = (name: string) => BigInt(name === 'insertId' ? table.lastInsertRowid : table.changes)
  const result = { rows: rowObjects(table), numAffectedRows: 0n, insertId: 0n }
  deferred.add(withGetters(result, ['numAffectedRows', 'insertId'], read))
  return isInTransaction ? result : { ...result }
}

/** Wraps each class of the module `kysely` once. A program may have passed only some classes. */
export function deferCounters(kysely: object): void {
  const once = (name: string, wrap: (prototype: Methods) => void): void => {
    const prototype = Reflect.get(kysely, name)?.prototype
    if (prototype === undefined || wrapped.has(prototype)) return
    wrapped.add(prototype)
    wrap(prototype)
  }
  for (const name of ['CamelCasePlugin', 'ParseJSONResultsPlugin']) once(name, wrapPlugin)
  for (const [name, sources] of Object.entries(copiedCounters)) {
    once(name, (prototype) => wrapBuilder(prototype, sources))
  }
}

function wrapPlugin(prototype: Methods): void {
  const { transformResult } = prototype
  prototype.transformResult = async function (given) {
    if (!deferred.has(given.result)) return transformResult.call(this, given)
    const onlyRows = { ...given, result: { rows: given.result.rows } }
    return Object.assign(given.result, await transformResult.call(this, onlyRows))
  }
}

function wrapBuilder(prototype: Methods, sources: Record<string, keyof KyselyResult>): void {
  const { execute } = prototype
  prototype.execute = async function (...all) {
    let hidden: KyselyResult | undefined
    const builder = this.withPlugin({
      transformQuery: ({ node }: { node: object }) => node,
      async transformResult({ result }: { result: KyselyResult }) {
        if (deferred.has(result)) hidden = result
        return hidden === undefined ? result : { rows: result.rows }
      },
    })
    const results = await execute.apply(builder, all)
    // With `returning`, Kysely returns the rows themselves.
    if (hidden === undefined || results === hidden.rows) return results
    const read = (name: string) => hidden?.[sources[name] as keyof KyselyResult]
    return results.map((result) => withGetters(result, Object.keys(sources), read))
  }
}
