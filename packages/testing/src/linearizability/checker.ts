/**
 * Checks a history. Each partition is searched separately. The searches take turns, with a growing
 * number of steps per turn, so that a failure in an easy partition is found even if other
 * partitions are hard.
 */
import type { SearchFindings } from './diagnosis.ts'
import { type History, partitionOperations, type RecordedOperation } from './history.ts'
import type { Model } from './model.ts'
import { type MemoryBudget, Search, type SearchStatus } from './search.ts'

/** `unknown`: the budget ran out before a result was found. This is never reported as ok. */
export type Verdict = 'ok' | 'illegal' | 'unknown'

export interface CheckOptions {
  /**
   * Maximum number of steps of the model, over all partitions; an integer >= 0. Beyond it the
   * verdict is unknown. Default {@link stepsMaxDefault}. With this limit alone, equal histories
   * have equal verdicts on every host.
   */
  readonly stepsMax?: number
  /**
   * Approximate maximum memory of the search in bytes. Beyond it the current partition is
   * abandoned, and the verdict is unknown unless another partition is illegal. Default {@link
   * memoryBytesMaxDefault}.
   */
  readonly memoryBytesMax?: number
  /**
   * Called every few thousand steps. If it returns true, the verdict is unknown. It allows a time
   * limit: the checker itself reads no clock.
   */
  readonly shouldStop?: () => boolean
}

/**
 * The default limit of steps: about ten seconds. Histories of thousands of operations on several
 * keys need less than 1% of it.
 */
export const stepsMaxDefault = 20_000_000
/** The default memory limit. It fits into Node's default heap on a host with 2 GiB. */
export const memoryBytesMaxDefault: number = 512 * 1024 * 1024

/** The budget that ran out. */
export type Exhausted = 'steps' | 'memory' | 'stopped'

/** The result for one partition. */
export interface PartitionResult<State, Input, Output> {
  /** The name of the partition, as returned by {@link Model.partition}. */
  readonly key: string
  readonly operations: readonly RecordedOperation<Input, Output>[]
  /** `unchecked`: another partition was found illegal before this one was decided. */
  readonly verdict: Verdict | 'unchecked'
  /** The results of the search. Its methods recompute their result on each call. */
  readonly search: SearchFindings<State, Input, Output>
}

export interface CheckResult<State, Input, Output> {
  readonly verdict: Verdict
  /** The budget that ran out, if the verdict is unknown; otherwise null. */
  readonly exhausted: Exhausted | null
  /** The total number of steps of all searches. */
  readonly steps: number
  readonly partitions: readonly PartitionResult<State, Input, Output>[]
}

/**
 * Checks whether the history is linearizable for the model. Deterministic unless `shouldStop` is
 * given. Throws {@link HistoryError} only if the model does not allow the operations at all.
 *
 * @example
 * ```ts
 * const builder = new HistoryBuilder<KeyValueInput, KeyValueOutput>()
 * const put = builder.call('client 1', { kind: 'put', key: 'a', value: '1' })
 * builder.return(put, { kind: 'done' })
 * check(keyValueModel, builder.build()).verdict // 'ok'
 * ```
 */
export function check<State, Input, Output>(
  model: Model<State, Input, Output>,
  history: History<Input, Output>,
  options: CheckOptions = {},
): CheckResult<State, Input, Output> {
  return new HistoryCheck(model, history, options).run()
}

const initialStepsPerTurn = 4096
/** Steps between two calls of shouldStop: a few milliseconds. */
const stepsPerSliceMax = 16_384

interface PartitionTask<State, Input, Output> {
  readonly key: string
  readonly operations: readonly RecordedOperation<Input, Output>[]
  readonly search: Search<State, Input, Output>
  status: SearchStatus
}

class HistoryCheck<State, Input, Output> {
  readonly #tasks: PartitionTask<State, Input, Output>[]
  readonly #shouldStop: () => boolean
  #stepsLeft: number
  #stepsTaken = 0
  #exhaustedLimit: Exhausted | null = null
  #isIllegal = false

  constructor(
    model: Model<State, Input, Output>,
    history: History<Input, Output>,
    options: CheckOptions,
  ) {
    const memory: MemoryBudget = { bytesLeft: options.memoryBytesMax ?? memoryBytesMaxDefault }
    const partitions = partitionOperations(history.operations, (input) => model.partition(input))
    this.#tasks = partitions.map(({ key, operations }) => ({
      key,
      operations,
      search: new Search(model, operations, memory),
      status: 'paused',
    }))
    this.#shouldStop = options.shouldStop ?? (() => false)
    this.#stepsLeft = options.stepsMax ?? stepsMaxDefault
    if (!(this.#stepsLeft >= 0)) throw new RangeError(`stepsMax is ${this.#stepsLeft}, not >= 0`)
  }

  run(): CheckResult<State, Input, Output> {
    let share = initialStepsPerTurn
    let open = this.#tasks
    while (open.length > 0 && !this.#isDecided()) {
      for (const task of open) {
        this.#runTask(task, share)
        if (this.#isDecided()) break
      }
      open = open.filter((task) => task.status === 'paused')
      share *= 2
    }
    return this.#result()
  }

  #isDecided(): boolean {
    return this.#isIllegal || this.#exhaustedLimit === 'steps' || this.#exhaustedLimit === 'stopped'
  }

  #runTask(task: PartitionTask<State, Input, Output>, share: number): void {
    let left = share
    while (left > 0 && task.status === 'paused') {
      const slice = Math.min(left, stepsPerSliceMax, this.#stepsLeft)
      const before = task.search.steps
      task.status = task.search.run(slice)
      const taken = task.search.steps - before
      left -= slice
      this.#stepsLeft -= taken
      this.#stepsTaken += taken
      if (task.status === 'full') this.#exhaustedLimit = 'memory'
      if (task.status === 'illegal') this.#isIllegal = true
      if (task.status !== 'paused') task.search.release()
      else if (this.#stepsLeft <= 0) this.#exhaustedLimit = 'steps'
      else if (this.#shouldStop()) this.#exhaustedLimit = 'stopped'
      if (this.#isDecided()) return
    }
  }

  #result(): CheckResult<State, Input, Output> {
    const illegal = this.#isIllegal
    const ok = this.#tasks.every((task) => task.status === 'ok')
    const verdict = illegal ? 'illegal' : ok ? 'ok' : 'unknown'
    return {
      verdict,
      exhausted: verdict === 'unknown' ? this.#exhaustedLimit : null,
      steps: this.#stepsTaken,
      partitions: this.#tasks.map((task) => partitionResult(task, illegal)),
    }
  }
}

function partitionResult<State, Input, Output>(
  task: PartitionTask<State, Input, Output>,
  isOtherIllegal: boolean,
): PartitionResult<State, Input, Output> {
  const { key, operations, search, status } = task
  const undecided = isOtherIllegal ? 'unchecked' : 'unknown'
  const verdict = status === 'ok' || status === 'illegal' ? status : undecided
  return { key, operations, verdict, search }
}
