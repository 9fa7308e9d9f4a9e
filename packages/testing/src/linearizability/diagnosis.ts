/**
 * Explains why a history is illegal. It finds the shortest prefix of the events without a
 * linearization, the states that were possible just before its end, and the answers that contradict
 * each other. In a prefix, operations that return later have no answer yet. Removing an answer can
 * only allow more orders, so if a prefix fails, all longer ones fail too. A binary search therefore
 * finds the shortest one.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import { type CheckResult, memoryBytesMaxDefault, type PartitionResult } from './checker.ts'
import { operationsBefore, type RecordedOperation } from './history.ts'
import type { Model } from './model.ts'
import { Search, type SearchStatus } from './search.ts'

export interface Diagnosis<State, Input, Output> {
  /** The partition that fails first. */
  readonly partition: PartitionResult<State, Input, Output>
  /** The length of the shortest prefix of the history's events that has no linearization. */
  readonly eventCount: number
  /** The operation whose return is the last event of that prefix. Its answer is impossible. */
  readonly failure: RecordedOperation<Input, Output>
  /** False if the budget ran out first. Then a shorter prefix may fail too. */
  readonly isShortest: boolean
  /**
   * A linearization of the partition's events before that return. If the budget ran out, it covers
   * only a part of them.
   */
  readonly linearization: readonly LinearizedOperation<State, Input, Output>[]
  /**
   * States that were possible just before the return, with the operation not yet in effect. The
   * operation fits into none of them.
   */
  readonly possibleStates: readonly State[]
  /**
   * True if `possibleStates` lists all possible states. If that list is empty, the earlier answers
   * show that the operation took effect with an answer other than the one that the client received.
   * `linearization` then contains the operation without its answer.
   */
  readonly areAllPossibleStates: boolean
  /**
   * Operations whose answers contradict each other. The contradiction remains even if the answers
   * of all other operations of the partition are ignored. Sorted by call; includes `failure`.
   */
  readonly conflict: readonly RecordedOperation<Input, Output>[]
  /**
   * True if no operation can be removed from `conflict` without removing the contradiction. False
   * if the budget ran out.
   */
  readonly isConflictMinimal: boolean
}

export interface DiagnosisOptions {
  /**
   * Total number of steps for all searches of a diagnosis. With fewer steps, the diagnosis has less
   * detail. Default {@link diagnosisStepsMaxDefault}.
   */
  readonly stepsMax?: number
  /**
   * As {@link CheckOptions.shouldStop}. A diagnosis that is stopped has less detail, and is still
   * correct.
   */
  readonly shouldStop?: () => boolean
}

/** The default limit of steps for a diagnosis: about ten seconds. Few histories need that. */
export const diagnosisStepsMaxDefault = 50_000_000
/** The step limit of each of the many searches for contradicting answers. */
const conflictStepsMax = 1_000_000
/** The step limit of a search without `Model.narrow`. It is either quick or very slow. */
const unnarrowedStepsMax = 100_000
/** Steps between two calls of shouldStop: a few milliseconds. */
const stepsPerSliceMax = 16_384

/**
 * Explains an illegal result of `check` for the same model. Returns null for any other result.
 *
 * @example
 * ```ts
 * const result = check(keyValueModel, history)
 * const diagnosis = diagnose(keyValueModel, result) // null if the history is linearizable
 * ```
 */
export function diagnose<State, Input, Output>(
  model: Model<State, Input, Output>,
  result: CheckResult<State, Input, Output>,
  options: DiagnosisOptions = {},
): Diagnosis<State, Input, Output> | null {
  const illegal = result.partitions.find(({ verdict }) => verdict === 'illegal')
  if (illegal === undefined) return null
  const diagnosing = new Diagnoser(model, options)
  let prefix = diagnosing.shortestPrefix(illegal, Number.POSITIVE_INFINITY, illegal.search)
  for (const partition of result.partitions) {
    if (partition === illegal || partition.verdict === 'ok') continue
    prefix = diagnosing.shorterPrefix(partition, prefix)
  }
  return diagnosing.explain(prefix)
}

/** A prefix of the history that has no linearization because of one partition. */
interface FailingPrefix<State, Input, Output> {
  readonly partition: PartitionResult<State, Input, Output>
  readonly eventCount: number
  readonly isShortest: boolean
}

class Diagnoser<State, Input, Output> {
  readonly #model: Model<State, Input, Output>
  #stepsLeft: number
  readonly #shouldStop: () => boolean

  constructor(model: Model<State, Input, Output>, options: DiagnosisOptions) {
    this.#model = model
    this.#stepsLeft = options.stepsMax ?? diagnosisStepsMaxDefault
    this.#shouldStop = options.shouldStop ?? (() => false)
  }

  /**
   * Returns the shortest prefix for which the partition fails. It is known to fail with the first
   * `eventsMax` events; `findings` are the results of the search that showed this.
   */
  shortestPrefix(
    partition: PartitionResult<State, Input, Output>,
    eventsMax: number,
    findings: SearchFindings<State, Input, Output>,
  ): FailingPrefix<State, Input, Output> {
    const returns = partition.operations
      .map(({ returnPosition }) => returnPosition)
      .filter((position) => position < eventsMax && position !== Number.POSITIVE_INFINITY)
      .sort((a, b) => a - b)
    // Prefixes that end at returns[i] pass for all i < low, and fail for i = high.
    let low = returns.indexOf(findings.furthestPosition)
    let high = returns.length - 1
    assert(low >= 0, 'a search that fails has got stuck at a return')
    let middle = low
    while (low < high) {
      const eventCount = (returns[middle] as number) + 1
      const probe = this.#searchSubset(operationsBefore(partition.operations, eventCount))
      if (probe?.status === 'ok') low = middle + 1
      else if (probe?.status === 'illegal') {
        high = middle
        low = Math.max(low, returns.indexOf(probe.search.furthestPosition))
      } else return { partition, eventCount: (returns[high] as number) + 1, isShortest: false }
      middle = (low + high) >> 1
    }
    return { partition, eventCount: (returns[high] as number) + 1, isShortest: true }
  }

  /** Returns a shorter prefix if this other partition fails earlier, and otherwise `prefix`. */
  shorterPrefix(
    partition: PartitionResult<State, Input, Output>,
    prefix: FailingPrefix<State, Input, Output>,
  ): FailingPrefix<State, Input, Output> {
    const eventsMax = prefix.eventCount - 1
    const probe = this.#searchSubset(operationsBefore(partition.operations, eventsMax))
    if (probe?.status === 'ok') return prefix
    if (probe?.status !== 'illegal') return { ...prefix, isShortest: false }
    const shorter = this.shortestPrefix(partition, eventsMax, probe.search)
    return { ...shorter, isShortest: shorter.isShortest && prefix.isShortest }
  }

  explain(prefix: FailingPrefix<State, Input, Output>): Diagnosis<State, Input, Output> {
    const { partition, eventCount, isShortest } = prefix
    const position = eventCount - 1
    const failure = partition.operations.find((one) => one.returnPosition === position)
    assert(failure !== undefined, 'the shortest prefix that fails ends with a return')
    const operations = operationsBefore(partition.operations, eventCount)
    return {
      partition,
      eventCount,
      failure,
      isShortest,
      ...this.#statesBeforeFailure(partition, operations, position),
      ...this.#minimizeConflict(operations, failure),
    }
  }

  /** Returns a linearization and the possible states just before the failing return. */
  #statesBeforeFailure(
    partition: PartitionResult<State, Input, Output>,
    operations: readonly RecordedOperation<Input, Output>[],
    position: number,
  ): Pick<
    Diagnosis<State, Input, Output>,
    'linearization' | 'possibleStates' | 'areAllPossibleStates'
  > {
    // Hide the failing answer from `narrow`, or the narrowed search would stop too early.
    const seen = operationsBefore(operations, position)
    const wide = this.#searchSubset(operations, {
      narrowed: this.#model,
      stepsMax: unnarrowedStepsMax,
    })
    const isWideEnough = wide?.status === 'illegal'
    const probe = isWideEnough
      ? wide
      : this.#searchSubset(operations, { narrowed: this.#model.narrow?.(seen) })
    if (probe?.search.furthestPosition === position) {
      const states = probe.search.furthestStates()
      // Prefer the linearization that `check` found with the help of the later answers.
      const { search } = partition.search.furthestPosition === position ? partition : probe
      return {
        linearization: search.linearization(),
        possibleStates: states,
        areAllPossibleStates: isWideEnough && states.length < possibleStatesMax,
      }
    }
    // Either the failing operation had to take effect earlier, or the step budget ran out.
    const before = this.#searchSubset(seen)
    return {
      linearization: (before?.status === 'ok' ? before : partition).search.linearization(),
      possibleStates: [],
      areAllPossibleStates: isWideEnough,
    }
  }

  /**
   * Removes answers, first many at a time and then one by one, as long as a contradiction remains.
   */
  #minimizeConflict(
    operations: readonly RecordedOperation<Input, Output>[],
    failure: RecordedOperation<Input, Output>,
  ): Pick<Diagnosis<State, Input, Output>, 'conflict' | 'isConflictMinimal'> {
    const forgotten = new Set<number>()
    const answered = operations.filter((one) => one.output !== undefined && one.id !== failure.id)
    let isMinimal = true
    let size = Math.ceil(answered.length / 2)
    while (size >= 1) {
      const kept = answered.filter(({ id }) => !forgotten.has(id))
      for (let start = 0; start < kept.length; start += size) {
        const chunk = new Set(kept.slice(start, start + size).map(({ id }) => id))
        const fewer = operations.map((one) =>
          forgotten.has(one.id) || chunk.has(one.id) ? { ...one, output: undefined } : one,
        )
        const status = this.#searchSubset(fewer, { stepsMax: conflictStepsMax })?.status
        if (status === 'illegal') for (const id of chunk) forgotten.add(id)
        else if (status !== 'ok' && size === 1) isMinimal = false
      }
      size = size === 1 ? 0 : Math.ceil(size / 2)
    }
    const conflict = answered.filter(({ id }) => !forgotten.has(id))
    conflict.push(failure)
    conflict.sort((a, b) => a.callPosition - b.callPosition)
    return { conflict, isConflictMinimal: isMinimal }
  }

  /**
   * Searches a part of the history, by default with half of the remaining steps. Returns null if no
   * steps are left.
   */
  #searchSubset(
    operations: readonly RecordedOperation<Input, Output>[],
    options: {
      readonly narrowed?: Model<State, Input, Output> | undefined
      readonly stepsMax?: number
    } = {},
  ): { status: SearchStatus; search: Search<State, Input, Output> } | null {
    if (this.#stepsLeft <= 0 || this.#shouldStop()) return null
    const memory = { bytesLeft: memoryBytesMaxDefault }
    const search = new Search(this.#model, operations, memory, options.narrowed)
    let left = Math.min(this.#stepsLeft, options.stepsMax ?? Math.ceil(this.#stepsLeft / 2))
    let status: SearchStatus = 'paused'
    while (status === 'paused' && left > 0 && !this.#shouldStop()) {
      const before = search.steps
      status = search.run(Math.min(left, stepsPerSliceMax))
      left -= search.steps - before
    }
    // Charge one step per operation for setting up the search.
    this.#stepsLeft -= search.steps + operations.length
    search.release()
    return { status, search }
  }
}

/*
 * The results of a search. Orders are stored as numbers, and converted to operations and states on
 * request.
 */

/** The maximum number of distinct states that are kept for the point of failure. */
export const possibleStatesMax = 16

/** An operation of a linearization, and the state after it. */
export interface LinearizedOperation<State, Input, Output> {
  readonly operation: RecordedOperation<Input, Output>
  readonly state: State
}

/** The results of a search, complete or not. */
export interface SearchFindings<State, Input, Output> {
  /**
   * The position of the latest return at which the search had to backtrack; -1 if it never had to.
   * The events before this position have a linearization.
   */
  readonly furthestPosition: number
  /**
   * Returns an order of all answered operations if one was found, including the unanswered
   * operations that took effect. Otherwise returns the longest order that reached the furthest
   * return.
   */
  linearization(): readonly LinearizedOperation<State, Input, Output>[]
}

/** The orders of operations that got furthest into the history, one for each resulting state. */
export class FurthestOrders {
  /** The position of the latest return that blocked the search; -1 if none did. */
  position = -1
  readonly #orders = new Map<number, Int32Array>()

  /**
   * Records an order that got stuck at the return at `position`. The order is the first `depth`
   * operations of `stack`, and leads to `state`.
   */
  record(position: number, state: number, stack: Int32Array, depth: number): void {
    if (position < this.position) return
    if (position > this.position) {
      this.position = position
      this.#orders.clear()
    }
    const isRoom = this.#orders.size < possibleStatesMax
    if (isRoom && !this.#orders.has(state)) this.#orders.set(state, stack.slice(0, depth))
  }

  all(): readonly Int32Array[] {
    return [...this.#orders.values()]
  }

  longest(): Int32Array {
    let longest: Int32Array = new Int32Array(0)
    for (const order of this.#orders.values()) if (order.length > longest.length) longest = order
    return longest
  }
}

/**
 * Returns the operations of an order with the resulting states. `order` has indexes of
 * `operations`.
 */
export function replay<State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: readonly RecordedOperation<Input, Output>[],
  order: Int32Array,
): readonly LinearizedOperation<State, Input, Output>[] {
  const linearization: LinearizedOperation<State, Input, Output>[] = []
  let state = model.init()
  for (const index of order) {
    const operation = operations[index] as RecordedOperation<Input, Output>
    const next = model.step(state, operation.input, operation.output)
    assert(next !== undefined, 'an order that was found can be replayed')
    state = next
    linearization.push({ operation, state })
  }
  return linearization
}
