/**
 * One worker's view of its queue: the first waiting jobs, and the other workers. It selects the job
 * that the worker claims next. That choice affects only the speed and the order of jobs: the
 * transaction of a claim decides which worker gets a job.
 */
import { commonLength } from '../../base/bytes.ts'
import { type KeyValue, keysWithPrefix } from '../../store/index.ts'
import { textOf } from '../connection/connection.ts'
import { StoreError } from '../connection/errors.ts'
import { withRetry } from '../connection/retry.ts'
import type { QueueAccess } from './jobs.ts'
import { type Candidate, Lane, pageSize } from './lane.ts'
import { lanes } from './layout.ts'
import { readPage } from './requests.ts'

/** The bounds of one delay unit. A worker waits some units before it claims another's job. */
const delayUnitRangeMs = { min: 5, max: 100 }

/** For at most this time, a worker prefers its assigned jobs to earlier jobs of other workers. */
const reorderingMaxMs = 1000

/** The wall clock is read again after this time: it can be set, and the host can be suspended. */
const sleepMsMax = 500

export interface BacklogListener {
  /** Called when `take` may return a job. */
  changed(): void
  /** Called when a worker may have ended with running jobs. `remaining` are the live workers. */
  workerEnded(remaining: readonly string[]): void
  /** Called when a job that this worker has claimed is cancelled. */
  cancelled(claim: Uint8Array): void
  /** Called with an error after which the worker cannot continue. */
  readonly failed: (error: unknown) => void
}

export class Backlog {
  readonly #queue: QueueAccess
  readonly #worker: string
  readonly #signal: AbortSignal
  readonly #listener: BacklogListener
  readonly #lanePrefix: Uint8Array
  #lanes: readonly Lane[] = []
  /** The names of all workers, sorted. */
  #workers: readonly string[] = []
  /** How many delay units a worker waits for a job, by its distance from the assigned worker. */
  #delaysByDistance: readonly number[] = []
  /** The moving average of the time that a claim takes. */
  #averageClaimMs = 10
  #wakeTimer: { readonly atMs: number; readonly cancel: () => void } | null = null

  constructor(queue: QueueAccess, worker: string, signal: AbortSignal, listener: BacklogListener) {
    this.#queue = queue
    this.#worker = worker
    this.#signal = signal
    this.#listener = listener
    this.#lanePrefix = queue.keys.of('waiting')
  }

  /** Follows the queue until the signal aborts. It starts again after an outage or a compaction. */
  async follow(): Promise<void> {
    try {
      await withRetry(this.#queue.connection, this.#signal, (signal) => this.#readAndWatch(signal))
    } finally {
      this.#lanes = []
      this.#wakeTimer?.cancel()
    }
  }

  recordClaimTime(ms: number): void {
    this.#averageClaimMs += (Math.min(ms, delayUnitRangeMs.max) - this.#averageClaimMs) / 8
  }

  /**
   * Removes and returns a due job that this worker may claim now; null if there is none until
   * `changed` is called. A worker reserves its last free slot while a higher-priority job waits for
   * another worker, because all other workers may be busy.
   *
   * A worker takes its assigned jobs first. It then takes the jobs of other workers in
   * pseudo-random order, because a slower worker is probably claiming its own first jobs now.
   */
  take(isLastSlot: boolean, exceptId?: string): Candidate | null {
    const { runtime } = this.#queue.connection
    const [now, wallClock] = [runtime.now(), runtime.wallClock()]
    const rank = this.#workers.indexOf(this.#worker)
    let waitMs = Infinity
    for (const lane of this.#lanes) {
      let hasPassed = false
      let [spareAt, lowestDraw] = [-1, Infinity]
      for (let at = 0; at < lane.candidates.length; at++) {
        const candidate = lane.candidates[at] as Candidate
        if (candidate.dueMs > wallClock) {
          waitMs = Math.min(waitMs, candidate.dueMs - wallClock, sleepMsMax)
          break
        }
        // A transaction cannot finish a job and claim another one with the same id.
        if (candidate.id === exceptId) return null
        candidate.skippedAtMs ??= now
        const delayMs = this.#claimDelayMs(candidate, rank)
        const leftMs = candidate.skippedAtMs + delayMs - now
        if (delayMs === 0 || leftMs <= -reorderingMaxMs) return this.#takeAt(lane, at)
        const draw = Math.imul(candidate.hash, 2 * rank + 5)
        if (leftMs > 0) waitMs = Math.min(waitMs, leftMs)
        else if (draw < lowestDraw) [spareAt, lowestDraw] = [at, draw]
        hasPassed = true
      }
      if (spareAt >= 0) return this.#takeAt(lane, spareAt)
      if (lane.mayHaveUnreadJobs || (hasPassed && isLastSlot)) break
    }
    this.#wakeAt(now + waitMs)
    return null
  }

  #takeAt(lane: Lane, at: number): Candidate {
    const [candidate] = lane.candidates.splice(at, 1)
    this.#refillLane(lane)
    return candidate as Candidate
  }

  /**
   * Returns how long this worker waits before it claims a job. All workers see the same first jobs,
   * so each job is assigned to one worker by its hash. The others wait, and the number of workers
   * that may claim the job doubles with each delay unit.
   */
  #claimDelayMs({ hash }: Candidate, rank: number): number {
    const turns = this.#delaysByDistance[(hash + rank) % this.#delaysByDistance.length] as number
    return turns * Math.min(delayUnitRangeMs.min + 2 * this.#averageClaimMs, delayUnitRangeMs.max)
  }

  #wakeAt(atMs: number): void {
    if (atMs >= (this.#wakeTimer?.atMs ?? Infinity)) return
    const { runtime } = this.#queue.connection
    this.#wakeTimer?.cancel()
    const cancel = runtime.after(Math.max(1, Math.ceil(atMs - runtime.now())), () => {
      this.#wakeTimer = null
      this.#listener.changed()
    })
    this.#wakeTimer = { atMs, cancel }
  }

  async #readAndWatch(signal: AbortSignal): Promise<void> {
    const { connection, keys } = this.#queue
    const prefix = keys.of('workers')
    const nameOf = (key: Uint8Array): string => textOf(key.subarray(prefix.length))
    const { entries, revision } = await readPage(connection, prefix, null, 0, { signal })
    this.#lanes = lanes.map(() => new Lane(keys))
    this.#setWorkers(entries.map(({ key }) => nameOf(key)))
    for (const lane of this.#lanes) this.#refillLane(lane)
    this.#listener.workerEnded(this.#workers)
    const watched = keysWithPrefix(keys.watched)
    for await (const change of connection.changes(watched, revision + 1, signal, (one) => one)) {
      if (commonLength(change.key, prefix) === prefix.length) {
        this.#applyToWorker(nameOf(change.key), change)
      } else this.#applyToLane(change)
      this.#listener.changed()
    }
  }

  #applyToLane(change: KeyValue): void {
    if (commonLength(change.key, this.#lanePrefix) < this.#lanePrefix.length) return
    const lane = this.#lanes[(change.key[this.#lanePrefix.length] ?? 0) - '0'.charCodeAt(0)]
    if (lane === undefined) return
    lane.apply(change)
    this.#refillLane(lane)
  }

  #applyToWorker(name: string, { createRevision, value }: KeyValue): void {
    const others = this.#workers.filter((one) => one !== name)
    this.#setWorkers(createRevision === 0 ? others : [...others, name])
    if (createRevision === 0) this.#listener.workerEnded(this.#workers)
    else if (name === this.#worker) this.#listener.cancelled(value)
  }

  #setWorkers(names: string[]): void {
    if (names.includes(this.#worker)) this.#workers = names.sort()
    else this.#listener.failed(new StoreError('leaseNotFound'))
    this.#delaysByDistance = this.#workers.map((_, distance) => Math.log2(1 + distance))
  }

  #refillLane(lane: Lane): void {
    if (!lane.needsPage) return
    const { connection, keys } = this.#queue
    const prefix = keys.lane(this.#lanes.indexOf(lane))
    const read = (after: Uint8Array | null) => {
      return withRetry(connection, this.#signal, (signal) => {
        return readPage(connection, prefix, after, pageSize, { signal })
      })
    }
    const extended = (): void => {
      if (this.#lanes.includes(lane)) this.#refillLane(lane)
      this.#listener.changed()
    }
    lane.extend(read).then(extended, this.#listener.failed)
  }
}
