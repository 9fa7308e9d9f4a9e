/**
 * The operations of the clients, each with the positions of its call and return in one total order
 * of events. A history is recorded event by event with HistoryBuilder, or created from time
 * intervals. This file does not depend on the meaning of the operations; see model.ts.
 */

/** One operation of one client. Positions count the events of the history from 0. */
export interface RecordedOperation<Input, Output> {
  /** The index in {@link History.operations}. */
  readonly id: number
  /** The client. A picture shows its operations in one row. The checker does not use it. */
  readonly process: string
  readonly input: Input
  /**
   * The answer, or undefined if it is unknown. An operation without an answer may take effect
   * between its call and its returnPosition, or never. If returnPosition is Infinity, that is any
   * later time.
   */
  readonly output: Output | undefined
  /** The position of the call, an integer >= 0. */
  readonly callPosition: number
  /** The position of the return, > callPosition; Infinity if the operation never returned. */
  readonly returnPosition: number
  /** Where the call was recorded, for messages: `line 12`, `350 ms`. */
  readonly callWhere: string
  /** Where the return was recorded; `''` if there was none. */
  readonly returnWhere: string
}

/** All operations of the clients, sorted by call. */
export interface History<Input, Output> {
  readonly operations: readonly RecordedOperation<Input, Output>[]
  /** The number of recorded events. All positions are below it. */
  readonly eventCount: number
}

export type HistoryErrorCode = 'NOT_OPEN' | 'NO_ANSWER' | 'BAD_INTERVAL' | 'COMMAND_NOT_UNIQUE'

/** The history is impossible, or the model does not allow it. */
export class HistoryError extends Error {
  override readonly name = 'HistoryError'
  readonly code: HistoryErrorCode

  constructor(code: HistoryErrorCode, message: string) {
    super(message)
    this.code = code
  }
}

/** The fields of an operation that has not returned. */
const noReturn = { output: undefined, returnPosition: Number.POSITIVE_INFINITY, returnWhere: '' }

/** Identifies an operation that is being recorded. */
export type OperationId = number

type OperationDraft<Input, Output> = {
  -readonly [Field in Exclude<keyof RecordedOperation<Input, Output>, 'id'>]: RecordedOperation<
    Input,
    Output
  >[Field]
} & { status: 'open' | 'returned' | 'failed' | 'lost' }

/**
 * Records a history in the order of its events. Each method records one event. `where` describes
 * its source for messages; the default is `event N`, with N counted from 1.
 */
export class HistoryBuilder<Input, Output> {
  readonly #drafts: OperationDraft<Input, Output>[] = []
  #eventCount = 0

  /** Records a call. A client may call again before it has received an answer. */
  call(process: string, input: Input, where?: string): OperationId {
    const position = this.#eventCount++
    this.#drafts.push({
      process,
      input,
      output: undefined,
      callPosition: position,
      returnPosition: Number.POSITIVE_INFINITY,
      callWhere: where ?? `event ${position + 1}`,
      returnWhere: '',
      status: 'open',
    })
    return this.#drafts.length - 1
  }

  /**
   * Records an answer. Throws {@link HistoryError} `NOT_OPEN` unless the call is open, and
   * `NO_ANSWER` if the output is undefined; use `lose` for that.
   */
  return(id: OperationId, output: Output, where?: string): void {
    if (output === undefined) {
      throw new HistoryError('NO_ANSWER', `operation ${id} cannot return undefined`)
    }
    const draft = this.#endOperation(id, 'returned')
    draft.output = output
    draft.returnPosition = this.#eventCount++
    draft.returnWhere = where ?? `event ${draft.returnPosition + 1}`
  }

  /** Removes an operation that certainly has not taken effect, and never will. */
  fail(id: OperationId): void {
    this.#endOperation(id, 'failed')
    this.#eventCount++
  }

  /**
   * Records that the client will never receive an answer. The history treats a call that is left
   * open in the same way.
   */
  lose(id: OperationId): void {
    this.#endOperation(id, 'lost')
    this.#eventCount++
  }

  /** Returns the history so far. Open operations have no answer in it. Recording can continue. */
  build(): History<Input, Output> {
    const operations: RecordedOperation<Input, Output>[] = []
    for (const { status, ...draft } of this.#drafts) {
      if (status !== 'failed') operations.push({ id: operations.length, ...draft })
    }
    return { operations, eventCount: this.#eventCount }
  }

  #endOperation(
    id: OperationId,
    status: 'returned' | 'failed' | 'lost',
  ): OperationDraft<Input, Output> {
    const draft = this.#drafts[id]
    if (draft === undefined || draft.status !== 'open') {
      const reason = draft === undefined ? 'was never called' : `has already ${draft.status}`
      throw new HistoryError('NOT_OPEN', `operation ${id} cannot end here: it ${reason}`)
    }
    draft.status = status
    return draft
  }
}

/** An operation with its times, in any unit. All clients must use the same clock. */
export interface Interval<Input, Output> {
  readonly process: string
  readonly input: Input
  /** Undefined if the answer is unknown; returnTime is then ignored. */
  readonly output: Output | undefined
  readonly callTime: number
  /** The time of the return, >= callTime. */
  readonly returnTime: number
}

/**
 * Creates a history from operations with times. If a call and a return have the same time, the call
 * comes first, so that the two operations are concurrent: the clock could not distinguish them.
 * Throws {@link HistoryError} `BAD_INTERVAL` if a return is before its call, or a time is not a
 * number.
 *
 * @example
 * ```ts
 * const history = historyFromIntervals<RegisterInput, RegisterOutput>([
 *   {
 *     process: 'client 1',
 *     input: { kind: 'write', key: 'a', value: '1' },
 *     output: { kind: 'done' },
 *     callTime: 0,
 *     returnTime: 5,
 *   },
 * ])
 * ```
 */
export function historyFromIntervals<Input, Output>(
  intervals: readonly Interval<Input, Output>[],
): History<Input, Output> {
  const events: { time: number; isReturn: boolean; interval: Interval<Input, Output> }[] = []
  for (const interval of intervals) {
    const { callTime, returnTime, output } = interval
    if (Number.isNaN(callTime) || (output !== undefined && !(returnTime >= callTime))) {
      const who = `an operation of ${interval.process}`
      const message = `${who} returns at ${returnTime}, before its call at ${callTime}`
      throw new HistoryError('BAD_INTERVAL', message)
    }
    events.push({ time: callTime, isReturn: false, interval })
    if (output !== undefined) events.push({ time: returnTime, isReturn: true, interval })
  }
  events.sort((a, b) => a.time - b.time || Number(a.isReturn) - Number(b.isReturn))
  const builder = new HistoryBuilder<Input, Output>()
  const ids = new Map<Interval<Input, Output>, OperationId>()
  for (const { time, isReturn, interval } of events) {
    const where = `time ${time}`
    if (!isReturn) ids.set(interval, builder.call(interval.process, interval.input, where))
    else builder.return(ids.get(interval) as OperationId, interval.output as Output, where)
  }
  return builder.build()
}

/** The operations of one partition, sorted by call. */
interface Partition<Input, Output> {
  readonly key: string
  readonly operations: readonly RecordedOperation<Input, Output>[]
}

/**
 * Groups the operations by partition. The partitions are in the order of their first operations.
 */
export function partitionOperations<Input, Output>(
  operations: readonly RecordedOperation<Input, Output>[],
  partition: (input: Input) => string,
): readonly Partition<Input, Output>[] {
  const groups = new Map<string, RecordedOperation<Input, Output>[]>()
  for (const operation of operations) {
    const key = partition(operation.input)
    const group = groups.get(key)
    if (group === undefined) groups.set(key, [operation])
    else group.push(operation)
  }
  return [...groups].map(([key, group]) => ({ key, operations: group }))
}

/**
 * Returns the operations of the history's first `cut` events. Later calls are left out, and
 * operations that return later have no answer.
 */
export function operationsBefore<Input, Output>(
  operations: readonly RecordedOperation<Input, Output>[],
  cut: number,
): readonly RecordedOperation<Input, Output>[] {
  return operations
    .filter((operation) => operation.callPosition < cut)
    .map((operation) =>
      operation.returnPosition < cut ? operation : { ...operation, ...noReturn },
    )
}
