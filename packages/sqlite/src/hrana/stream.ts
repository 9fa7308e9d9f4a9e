/** A stream: one client's connection and stored SQL, which can span several HTTP requests. */
import type { CallClock } from 'kontiki/internal/api/calls/index.js'
import { clockOf } from '../client/statements.ts'
import { type BatchContext, checkResponseSize, runBatch, type StepOutcome } from './batch.ts'
import { isClosingBatch, runClosingBatch } from './closing-batch.ts'
import { Connection, type SharedState } from './connection.ts'
import { describe } from './describe.ts'
import { toWireError, type WireError } from './errors.ts'
import type { Operation, Step } from './requests.ts'
import { countedError, rowOverheadBytes } from './response-size.ts'
import { StoredTexts } from './stored-texts.ts'

export class Stream {
  readonly texts: StoredTexts = new StoredTexts()
  readonly #aborter = new AbortController()
  readonly #connection: Connection
  readonly #clock: CallClock
  readonly #extendedCodes: boolean
  #isClosed = false

  constructor(shared: SharedState, extendedCodes: boolean) {
    this.#connection = new Connection(shared, this.#aborter.signal)
    this.#clock = clockOf(shared.db)
    this.#extendedCodes = extendedCodes
  }

  get hasOpenTransaction(): boolean {
    return this.#connection.hasOpenTransaction
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  /** Runs all operations, even after one has failed. Returns their results. */
  async pipeline(operations: readonly Operation[]): Promise<object[]> {
    const context = this.#newContext('pipeline')
    const results: object[] = []
    const lastWithSteps = operations.findLast((operation) => 'steps' in operation)
    const end = operations.at(-1)?.type === 'close' ? 'close' : 'pipeline'
    const isClosing = isClosingBatch(operations)
    for (const operation of operations) {
      await this.#clock.pace?.()
      try {
        const fields = await this.#perform(context, operation, isClosing)
        results.push({ type: 'ok', response: { type: operation.type, ...fields } })
      } catch (error) {
        results.push({ type: 'error', error: this.#toWire(error, context) })
      }
      if (operation === lastWithSteps) this.#connection.endRequest(end)
    }
    return results
  }

  /** Runs a batch, and returns its results as the entries of a cursor. */
  async cursor(steps: readonly Step[]): Promise<Iterable<object>> {
    const context = this.#newContext('cursor')
    try {
      const outcomes = await runBatch(context, steps)
      return this.#entriesOf(outcomes, context)
    } catch (error) {
      return [{ type: 'error', error: this.#toWire(error, context) }]
    } finally {
      this.#connection.endRequest('cursor')
    }
  }

  /** Ends the transaction, so that its next statement gets an error. No request may be running. */
  failTransaction(error: Error): Promise<void> {
    return this.#connection.abort(error)
  }

  /** Makes ROLLBACK fail on a new stream, because no transaction of its client has preceded it. */
  expectNoRollback(): Promise<void> {
    return this.#connection.rollback()
  }

  /** Rolls the transaction back. No request may be running. */
  close(): Promise<void> {
    this.#isClosed = true
    return this.#connection.rollback()
  }

  /** Makes the running statement and all later ones fail, because the client has gone. */
  abort(): void {
    this.#aborter.abort()
  }

  #newContext(endpoint: keyof typeof rowOverheadBytes): BatchContext {
    return {
      connection: this.#connection,
      clock: this.#clock,
      rowOverheadBytes: rowOverheadBytes[endpoint],
      responseBytes: 0,
    }
  }

  /** Returns the fields of an operation's response, apart from its type. */
  async #perform(context: BatchContext, operation: Operation, isClosing: boolean): Promise<object> {
    switch (operation.type) {
      case 'execute':
      case 'sequence': {
        const outcomes = await runBatch(context, operation.steps)
        for (const outcome of outcomes) if (outcome.kind === 'error') throw outcome.error
        return operation.type === 'execute' ? { result: outcomes.map(resultOf)[0] } : {}
      }
      case 'batch': {
        const run = isClosing ? runClosingBatch : runBatch
        const outcomes = await run(context, operation.steps)
        const errors = outcomes.map((one) =>
          one.kind === 'error' ? this.#toWire(one.error, context) : null,
        )
        return { result: { step_results: outcomes.map(resultOf), step_errors: errors } }
      }
      case 'describe': {
        checkResponseSize(context)
        const result = await describe(this.#connection, operation.sql)
        context.responseBytes += Buffer.byteLength(JSON.stringify(result))
        checkResponseSize(context)
        return { result }
      }
      case 'store_sql':
        if (operation.error !== null) throw operation.error
        return {}
      case 'close_sql':
        return {}
      case 'get_autocommit':
        return { is_autocommit: this.#connection.isAutocommit }
      case 'close':
        this.#connection.endRequest('leave')
        await this.close()
        return {}
    }
  }

  *#entriesOf(outcomes: readonly StepOutcome[], context: BatchContext): Generator<object> {
    for (const [step, outcome] of outcomes.entries()) {
      if (outcome.kind === 'error') {
        yield { type: 'step_error', step, error: this.#toWire(outcome.error, context) }
      } else if (outcome.kind === 'ok') {
        const { cols, rows, affected_row_count, last_insert_rowid } = outcome.result
        yield { type: 'step_begin', step, cols }
        for (const row of rows) yield { type: 'row', row }
        yield { type: 'step_end', affected_row_count, last_insert_rowid }
      }
    }
  }

  #toWire(error: unknown, context: BatchContext): WireError {
    return countedError(toWireError(error, this.#extendedCodes), context)
  }
}

function resultOf(outcome: StepOutcome): object | null {
  return outcome.kind === 'ok' ? outcome.result : null
}
