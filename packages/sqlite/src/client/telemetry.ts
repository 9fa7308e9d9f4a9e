/**
 * The spans and durations of a database's calls, by OpenTelemetry's conventions for databases:
 * https://opentelemetry.io/docs/specs/semconv/db/database-spans/
 */
import {
  bindAsyncContext,
  createDurations,
  errorAttributes,
  markFailed,
  type Reporting,
  type Span,
  type SpanAttributes,
  spanKinds,
  startActiveSpan,
  type Tracer,
} from 'kontiki/internal/api/runtime/index.js'
import { SqlError } from '../sql/errors.ts'
import { memoized } from '../sql/sql-text.ts'
import { type SqlSummary, sqlLengthMax, summarizeSql } from './sql-summary.ts'

export interface StatementReporter {
  /** Reports a statement or a batch, which `run` executes. */
  statements<Result>(texts: readonly string[], run: () => Result | Promise<Result>): Promise<Result>
}

interface Description {
  readonly operation: string
  readonly summary: string
  readonly details?: SpanAttributes
}

type Failure = { readonly error: unknown } | null

/** A call whose span has started. */
interface RunningCall {
  readonly span: Span | null
  end(failure: Failure): void
}

/** The span of a batch describes this many different statements. */
const batchTextsMax = 20

/** Errors that occur only after SQLite has accepted the statement's text. */
const executionCodes = /^(SQLITE_CONSTRAINT|TOO_MUCH_WORK$)/

const transaction: Description = { operation: 'TRANSACTION', summary: 'TRANSACTION' }

/** Reports the calls of one database. A database without telemetry has no such object. */
export class SqlReporter implements StatementReporter {
  readonly #tracer: Tracer | undefined
  readonly #durations: ReturnType<typeof createDurations> | undefined
  readonly #lockWaits: ReturnType<typeof createDurations> | undefined
  readonly #details: SpanAttributes
  readonly #summaries = new Map<string, SqlSummary>()
  /** The statements that SQLite has accepted. In others, a badly quoted value looks like a name. */
  readonly #accepted = new WeakSet<SqlSummary>()

  constructor({ reporter, details }: Reporting) {
    const { tracer, meter } = reporter.telemetry
    this.#tracer = tracer
    this.#durations = meter && createDurations(meter, 'db.client.operation.duration')
    this.#lockWaits =
      meter &&
      createDurations(
        meter,
        'kontiki.write_lock.wait.duration',
        'Time that a call waits for the write lock',
      )
    this.#details = details
  }

  /** Measures a wait for the write lock, until the returned function is called. */
  lockWait(operation: 'TRANSACTION' | 'WRITE'): () => void {
    const labels = { 'db.system.name': 'sqlite', 'db.operation.name': operation }
    const start = performance.now()
    return () => this.#lockWaits?.record((performance.now() - start) / 1000, labels)
  }

  statements<Result>(
    texts: readonly string[],
    run: () => Result | Promise<Result>,
  ): Promise<Result> {
    const distinct = [...new Set(texts)]
    const summaries = distinct.slice(0, batchTextsMax).map((sql) => this.#summaryOf(sql))
    const single = texts.length === 1 ? summaries[0] : undefined
    const description =
      single ?? describeBatch(distinct.length > batchTextsMax ? [] : summaries, texts.length)
    return this.#report(description, async (span) => {
      try {
        const result = await run()
        for (const one of summaries) this.#accepted.add(one)
        return result
      } catch (error) {
        const hasRun = error instanceof SqlError && executionCodes.test(error.code)
        if (single && hasRun) this.#accepted.add(single)
        throw error
      } finally {
        if (span !== null) this.#addText(span, summaries)
      }
    })
  }

  procedure<Result>(name: string, run: () => Promise<Result>): Promise<Result> {
    const details = { 'db.stored_procedure.name': name }
    return this.#report({ operation: 'CALL', summary: `CALL ${name}`, details }, run)
  }

  /** Reports `db.transaction`, with all runs of its callback. */
  transaction<Result>(run: () => Promise<Result>): Promise<Result> {
    return this.#report(transaction, run)
  }

  /** Reports `db.begin`. The transaction that `open` returns ends the span. */
  begin<Result>(open: (span: TransactionSpan) => Promise<Result>): Promise<Result> {
    return this.#start(transaction, async (call) => {
      try {
        return await open(new TransactionSpan(this, call))
      } catch (error) {
        call.end({ error })
        throw error
      }
    })
  }

  #summaryOf(given: string): SqlSummary {
    const sql = typeof given === 'string' ? given : ''
    return memoized(this.#summaries, sql, () => summarizeSql(sql))
  }

  #addText(span: Span, summaries: readonly SqlSummary[]): void {
    if (!summaries.some((one) => one.text !== null && this.#accepted.has(one))) return
    const texts = summaries.map((one) => (this.#accepted.has(one) && one.text) || one.summary)
    span.setAttributes({ 'db.query.text': [...new Set(texts)].join('; ').slice(0, sqlLengthMax) })
  }

  #report<Result>(
    description: Description,
    run: (span: Span | null) => Promise<Result>,
  ): Promise<Result> {
    return this.#start(description, async (call) => {
      let failure: Failure = null
      try {
        return await run(call.span)
      } catch (error) {
        failure = { error }
        throw error
      } finally {
        call.end(failure)
      }
    })
  }

  #start<Result>(
    { operation, summary, details }: Description,
    run: (call: RunningCall) => Result,
  ): Result {
    const labels = { 'db.system.name': 'sqlite', 'db.operation.name': operation }
    const start = performance.now()
    const runWith = (span: Span | null): Result => {
      const end = (failure: Failure): void => {
        const ofError = failure && errorAttributes(failure.error)
        if (span !== null && ofError !== null) markFailed(span, withStatusCode(ofError))
        span?.end()
        this.#durations?.record((performance.now() - start) / 1000, { ...labels, ...ofError })
      }
      return run({ span, end })
    }
    if (this.#tracer === undefined) return runWith(null)
    const attributes = { ...labels, ...this.#details, ...details, 'db.query.summary': summary }
    return startActiveSpan(this.#tracer, summary, { kind: spanKinds.client, attributes }, runWith)
  }
}

/** The span of a transaction without a callback. The ORMs use such transactions. */
export class TransactionSpan implements StatementReporter {
  readonly #reporter: SqlReporter
  readonly #call: RunningCall
  readonly #inContext = bindAsyncContext((action: () => unknown) => action())
  #lastStatementFailure: Failure = null

  /** Must be called while the transaction's span is active. */
  constructor(reporter: SqlReporter, call: RunningCall) {
    this.#reporter = reporter
    this.#call = call
  }

  /** Makes the transaction's span the parent of the spans that an action starts. */
  within<Result>(action: () => Result): Result {
    return this.#inContext(action) as Result
  }

  async statements<Result>(
    texts: readonly string[],
    run: () => Result | Promise<Result>,
  ): Promise<Result> {
    this.#lastStatementFailure = null
    try {
      return await this.within(() => this.#reporter.statements(texts, run))
    } catch (error) {
      this.#lastStatementFailure = { error }
      throw error
    }
  }

  /** Ends the span. A rollback that follows a failed statement gets the error of that statement. */
  end(how: 'commit' | 'rollback' | Error): void {
    if (typeof how !== 'string') {
      this.#call.end({ error: how })
      return
    }
    this.#call.span?.setAttributes({ 'kontiki.transaction.end': how })
    this.#call.end(how === 'rollback' ? this.#lastStatementFailure : null)
  }
}

/** Names a batch after its statements if they are alike, as in `BATCH INSERT users`. */
function describeBatch(summaries: readonly SqlSummary[], size: number): Description {
  const shared = (field: 'operation' | 'summary'): string | null => {
    const values = [...new Set(summaries.map((one) => one[field]))]
    return values.length === 1 ? `BATCH ${values[0]}` : null
  }
  const operation = shared('operation') ?? 'BATCH'
  const details = { 'db.operation.batch.size': size }
  return { operation, summary: shared('summary') ?? operation, details }
}

function withStatusCode(ofError: Record<string, string>): SpanAttributes {
  const code = ofError['error.type']
  return code?.startsWith('SQLITE_') ? { ...ofError, 'db.response.status_code': code } : ofError
}
