/**
 * Gives a connection outside the pool to each write on Knex's outer object that must wait for the
 * callback's transaction. Otherwise many such writes would fill the pool, and the callback's reads
 * would wait for them.
 *
 * The write cannot wait without a connection, because Knex compiles it only once it has one. It
 * would store what the callback has changed in its values meanwhile.
 */
import { randomUUID } from 'node:crypto'
import type { Params, Table } from '../../engine/values.ts'
import type { Session } from '../../session/session.ts'
import { mainVerbOf } from '../../sql/sql-text.ts'
import { Connection } from './connection.ts'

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
  connection?: Connection
  /** Runs the builder's statements on `connection`, or else on a connection from the pool. */
  run(): Promise<unknown>
}

class WaitingConnection extends Connection {
  /** Identifies the connection in Knex's events. */
  readonly __knexUid = randomUUID()

  /** Awaits nothing first, so that the write keeps its place among those that wait. */
  override execute(sql: string, params: Params): Promise<Table> {
    return this.session.table(sql, params)
  }
}

export class WaitingWrites {
  readonly #session: Session
  readonly #unfinished = new Set<Promise<unknown>>()

  constructor(session: Session) {
    this.#session = session
  }

  /** Makes the runner bypass the pool if it has such a write. Returns the runner. */
  withOwnConnection(runner: KnexRunner): KnexRunner {
    const { client, builder } = runner
    const isOuter = !('transacting' in client) && !builder._connection
    if (!isOuter || !this.#session.outerWrites.isInCallback || !changesRows(builder)) return runner
    const run = runner.run.bind(runner)
    runner.run = () => {
      const session = this.#session.acquire()
      runner.connection = new WaitingConnection(session)
      const write = run().finally(() => {
        session.foreignKeys.release()
        this.#unfinished.delete(write)
      })
      this.#unfinished.add(write)
      return write
    }
    return runner
  }

  /** Resolves when the writes that have begun are stored or refused. */
  async awaitAll(): Promise<void> {
    await Promise.allSettled(this.#unfinished)
  }
}

/** Other writes, such as changes of the schema, are rare, and use the pool. */
function changesRows({ _method = '', sql }: KnexBuilder): boolean {
  const verb = typeof sql === 'string' ? mainVerbOf(sql) : _method
  return /^(insert|replace|update|del|delete|truncate)$/.test(verb)
}
