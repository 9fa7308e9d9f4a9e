/**
 * Runs the callback of a Drizzle transaction. With better-sqlite3, that callback must be
 * synchronous, so a program that has moved from that driver awaits none of its statements.
 */
import { isAsyncFunction } from 'node:util/types'
import type { CallClock } from 'kontiki/internal/api/calls/index.js'
import { UnawaitedStatements, unawaitedError } from '../../client/unawaited-statements.ts'
import { refusal, type SqlError } from '../../sql/errors.ts'
import { isRead } from '../../sql/sql-text.ts'

const statementMethods = ['run', 'all', 'get', 'values'] as const

/** The methods that run a lazy query, or make it a part of something else. */
const useMethods = ['execute', 'getSQL', 'prepare', 'toSQL'] as const

type Methods<Result> = Record<(typeof statementMethods)[number], (...all: unknown[]) => Result>

/** A result of `tx.run(sql)`, `findFirst` or their relatives. It runs only when it is awaited. */
type LazyQuery = Partial<Record<(typeof useMethods)[number], () => unknown>>

interface RawQuery extends LazyQuery {
  getQuery(): { readonly sql: string }
}

interface UnusedQuery {
  readonly isOnlyRead: () => boolean
  /** Whether the program has treated it as a promise, as RxJS does before it subscribes. */
  isRecognized: boolean
}

type Finder = Record<'findFirst' | 'findMany', (...all: unknown[]) => LazyQuery>

interface Transaction extends Methods<RawQuery> {
  query: Record<PropertyKey, Finder | undefined>
  /** The session through which Drizzle's query builders run their statements. */
  readonly session: {
    prepareQuery(query: { sql: string }, ...rest: unknown[]): Methods<Promise<unknown>>
  }
}

/** The promises of the statements that the callback on the stack has started. */
let startedInCall: Set<unknown> | null = null

export class DrizzleCallback {
  readonly #statements: UnawaitedStatements
  readonly #outer: DrizzleCallback | undefined
  readonly #hasWritten: () => boolean
  /** The lazy queries that are unused so far. */
  readonly #unusedQueries = new Map<LazyQuery, UnusedQuery>()
  /** A possible mistake of a nested callback, which counts once the transaction has written. */
  #nestedMistake: SqlError | null = null
  /** Whether a callback that is not `async` is on the stack. */
  #isInSynchronousCall = false
  /** Resolves after the synchronous nested transactions that this call has begun so far. */
  #nestedEnded: Promise<unknown> | null = null
  /** Starts each statement that still waits for such a transaction. */
  readonly #held = new Set<() => void>()
  /** Whether such statements have started inside a nested transaction. */
  #hasOverlap = false
  #hasUndoneOverlap = false

  constructor(clock: CallClock, hasWritten: () => boolean, outer?: DrizzleCallback) {
    this.#statements = new UnawaitedStatements(clock, (mistake) => this.#noteMistake(mistake))
    this.#hasWritten = hasWritten
    this.#outer = outer
  }

  /** Calls `work` and waits for its statements. Throws if the transaction must not commit. */
  async run<Tx, Result>(work: (tx: Tx) => Promise<Result>, tx: Tx): Promise<Result> {
    this.#watchBuilders(tx as Transaction)
    this.#watchRawQueries(tx as Transaction)
    this.#watchFinders(tx as Transaction)
    try {
      const returned = this.#call(work, tx)
      // A returned query builder runs only now, and must not overtake the waiting statements.
      if (!(returned instanceof Promise)) await this.#nestedEnded
      const result = await this.#statements.afterCallback(returned)
      this.#checkUnusedQueries()
      if (this.#nestedMistake !== null) this.#noteMistake(this.#nestedMistake)
      if (!this.#hasUndoneOverlap) return result
      const problem = 'the rollback of a nested transaction has undone statements of the outer one'
      throw refusal('the commit', `${problem}; await each nested transaction before you go on`)
    } finally {
      this.#statements.close()
    }
  }

  #checkUnusedQueries(): void {
    const problem = 'has not awaited a query, which therefore has not run'
    for (const { isOnlyRead, isRecognized } of this.#unusedQueries.values()) {
      if (!isOnlyRead()) throw unawaitedError(problem)
      if (!isRecognized) this.#noteMistake(unawaitedError(problem))
    }
  }

  /** Throws if the transaction has written. An outer callback may still do that later. */
  #noteMistake(mistake: SqlError): void {
    if (this.#hasWritten()) throw mistake
    if (this.#outer !== undefined) this.#outer.#nestedMistake ??= mistake
  }

  /** Starts a statement. A synchronous callback expects its nested transactions to have ended. */
  inOrder<Result>(start: () => Promise<Result>): Promise<Result> {
    const earlier = this.#isInSynchronousCall ? this.#nestedEnded : null
    if (earlier === null) return start()
    return new Promise((resolve) => {
      const release = (): void => {
        if (this.#held.delete(release)) resolve(start())
      }
      this.#held.add(release)
      void earlier.then(release)
    })
  }

  /** Starts the nested transaction whose callback is `work`. */
  nest<Result>(work: unknown, start: () => Promise<Result>): Promise<Result> {
    const nested = this.inOrder(start)
    const ended = nested.catch(() => {
      this.#hasUndoneOverlap ||= this.#hasOverlap
    })
    if (this.#isInSynchronousCall && !isAsyncFunction(work)) this.#nestedEnded = ended
    return this.#watch(nested)
  }

  #call<Tx, Result>(work: (tx: Tx) => Result, tx: Tx): Result {
    const started = new Set<unknown>()
    startedInCall = started
    this.#isInSynchronousCall = !isAsyncFunction(work)
    try {
      const returned = work(tx)
      if (returned instanceof Promise && !started.has(returned)) this.#releaseAll()
      return returned
    } finally {
      startedInCall = null
      this.#isInSynchronousCall = false
    }
  }

  /** A callback with a promise of its own is asynchronous, and may wait for any held statement. */
  #releaseAll(): void {
    for (const release of this.#held) release()
    for (let outer = this.#outer; outer !== undefined; outer = outer.#outer) {
      outer.#hasOverlap ||= outer.#held.size > 0
      for (const release of outer.#held) release()
    }
  }

  #watch<Value>(running: Promise<Value>, method?: string, sql?: string): Promise<Value> {
    const promise = this.#statements.watch(running, method, sql)
    startedInCall?.add(promise)
    return promise
  }

  #watchBuilders({ session }: Transaction): void {
    const prepareQuery = session.prepareQuery.bind(session)
    session.prepareQuery = (...all) => {
      const prepared = prepareQuery(...all)
      for (const name of statementMethods) {
        const start = prepared[name].bind(prepared)
        prepared[name] = (...values) => this.#watch(start(...values), name, all[0].sql)
      }
      return prepared
    }
  }

  #watchRawQueries(tx: Transaction): void {
    for (const name of statementMethods) {
      const build = tx[name].bind(tx)
      tx[name] = (...all) => {
        const query = build(...all)
        const { execute } = query
        query.execute = () => this.#watch(execute?.() as Promise<unknown>, name)
        return this.#watchLazy(query, () => isRead(query.getQuery().sql))
      }
    }
  }

  /** Uses a proxy, because a schema can have hundreds of tables. */
  #watchFinders(tx: Transaction): void {
    const watched = (finder: Finder): Finder =>
      Object.assign(Object.create(finder), {
        findFirst: (...all: unknown[]) => this.#watchLazy(finder.findFirst(...all), () => true),
        findMany: (...all: unknown[]) => this.#watchLazy(finder.findMany(...all), () => true),
      })
    tx.query = new Proxy(tx.query, {
      get: (finders, key) => (finders[key]?.findFirst ? watched(finders[key]) : finders[key]),
    })
  }

  #watchLazy<Query extends LazyQuery>(query: Query, isOnlyRead: () => boolean): Query {
    const unused: UnusedQuery = { isOnlyRead, isRecognized: false }
    const then = Reflect.get(query, 'then')
    const get = (): unknown => {
      unused.isRecognized = true
      return then
    }
    this.#unusedQueries.set(query, unused)
    for (const name of useMethods) {
      const method = query[name]
      if (method === undefined) continue
      query[name] = () => {
        this.#unusedQueries.delete(query)
        return method.call(query)
      }
    }
    return Object.defineProperty(query, 'then', { get })
  }
}
