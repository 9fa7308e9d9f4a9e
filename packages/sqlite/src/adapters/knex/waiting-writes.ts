/**
 * Makes a write on Knex's outer object wait for the callback's commit before it takes a connection.
 * Otherwise many such writes would fill the pool. The callback's reads would then wait for them,
 * and a write that got its connection after a rollback would be stored.
 */
import type { OuterWrites } from '../../client/outer-writes.ts'
import { mainVerbOf } from '../../sql/sql-text.ts'

/** Knex's query builder, raw query or schema builder. */
interface KnexBuilder {
  readonly _method?: string
  /** The connection that the program has chosen, if any. */
  readonly _connection?: unknown
  /** The text of a raw query. */
  readonly sql?: unknown
}

export interface KnexRunner {
  readonly client: object
  readonly builder: KnexBuilder
  /** Takes a connection from the pool, and runs the builder's statements on it. */
  ensureConnection(...all: unknown[]): Promise<unknown>
}

export function withWaitingWrite(runner: KnexRunner, outerWrites: OuterWrites): KnexRunner {
  const { client, builder } = runner
  const isOuter = !('transacting' in client) && !builder._connection
  if (!isOuter || !outerWrites.isInCallback || !changesRows(builder)) return runner
  const run = runner.ensureConnection.bind(runner)
  runner.ensureConnection = (...all) => outerWrites.awaitCommit({}).then(() => run(...all))
  return runner
}

/** Other writes, such as changes of the schema, are rare, and wait with their connection. */
function changesRows({ _method = '', sql }: KnexBuilder): boolean {
  const verb = typeof sql === 'string' ? mainVerbOf(sql) : _method
  return /^(insert|replace|update|del|delete|truncate)$/.test(verb)
}
