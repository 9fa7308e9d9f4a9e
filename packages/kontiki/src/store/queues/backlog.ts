/**
 * One worker's view of its queue: the first waiting jobs, and the other workers. It selects the job
 * that the worker claims next. That choice affects only the speed and the order of jobs: the
 * transaction of a claim decides which worker gets a job.
 */
import { bytesEqual, commonLength } from '../../base/bytes.ts'
import { KontikiError } from '../../base/errors.ts'
import { withRetry } from '../connection/index.ts'
import { type KeyValue, keysWithPrefix } from '../machine/index.ts'
import { StoreError, textOf } from '../protocol/index.ts'
import type { QueueAccess } from './jobs.ts'
import { type Candidate, Lane, pageSize } from './lane.ts'
import { cleanStop, isDelayedLane, lanes } from './layout.ts'
import { readPage } from './requests.ts'

/** The bounds of one delay unit. A worker waits some units before it claims another's job. */
const delayUnitRangeMs = { min: 5, max: 100 }

/** For at most this time, a worker prefers its assigned jobs to earlier jobs of other workers. */
const reorderingMaxMs = 1000

/** The wall clock is read again after this time: it can be set, and the host can be suspended. */
const sleepMsMax = 500

/** When three successors of a lost worker look for its jobs, and when the others check. */
const recoveryMs = { successors: [0, 1000, 30_000], others: 60_000 }

interface BacklogListener {
  /** Called when `take` may return a job. */
  changed(): void
  /** Called when this worker shall recover the jobs of all workers but the `remaining` ones. */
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
  /** Empty while the queue is paused. */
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
   * `changed` is called. A worker reserves a free slot for each higher-priority job that waits for
   * another worker, because all other workers may be busy.
   *
   * A worker takes its assigned jobs first. It then takes the jobs of other workers in
   * pseudo-random order, because a slower worker is probably claiming its own first jobs now.
   */
  take(freeSlots: number, exceptId?: string, hasPostponed = false): Candidate | null {
    const { runtime } = this.#queue.connection
    const [now, wallClock] = [runtime.now(), runtime.wallClock()]
    const rank = this.#workers.indexOf(this.#worker)
    let waitMs = Infinity
    let passed = 0
    for (const [index, lane] of this.#lanes.entries()) {
      // Jobs that are postponed again and again would otherwise precede the others forever.
      if (hasPostponed && isDelayedLane(index) && this.#lanes[index + 1]?.candidates[0]) continue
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
        passed += 1
      }
      if (spareAt >= 0) return this.#takeAt(lane, spareAt)
      if (lane.mayHaveUnreadJobs || passed >= freeSlots) break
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
    const isWorker = ({ key }: KeyValue): boolean => commonLength(key, prefix) === prefix.length
    let page = await readPage(connection, keys.control, null, 0, { signal })
    // Later pages can be newer. The watch starts after the first, and so repeats their changes.
    const [entries, revision] = [[...page.entries], page.revision]
    while (page.more) {
      page = await readPage(connection, keys.control, entries.at(-1)?.key ?? null, 0, { signal })
      entries.push(...page.entries)
    }
    for (const entry of entries) this.#checkLayout(entry)
    this.#setWorkers(entries.filter(isWorker).map(({ key }) => nameOf(key)))
    this.#setPaused(entries.some(({ key }) => bytesEqual(key, keys.paused)))
    this.#listener.workerEnded(this.#workers)
    const watched = keysWithPrefix(keys.watched)
    for await (const change of connection.watches.changes(watched, revision + 1, signal)) {
      this.#checkLayout(change)
      if (isWorker(change)) this.#applyToWorker(nameOf(change.key), change)
      else if (bytesEqual(change.key, keys.paused)) this.#setPaused(change.createRevision !== 0)
      else this.#applyToLane(change)
      this.#listener.changed()
    }
  }

  #checkLayout({ key, createRevision }: KeyValue): void {
    if (createRevision === 0 || !bytesEqual(key, this.#queue.keys.laterLayout)) return
    const problem = 'a later release has changed the layout of the queue: upgrade this worker'
    throw new KontikiError('REFUSED', 'notApplied', problem)
  }

  /** The lanes are read again after a pause, as they lack the jobs whose claims it refused. */
  #setPaused(isPaused: boolean): void {
    this.#lanes = isPaused ? [] : lanes.map(() => new Lane(this.#queue.keys))
    for (const lane of this.#lanes) this.#refillLane(lane)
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
    const isLost = createRevision === 0 && this.#workers.includes(name)
    const hasLeft = createRevision === 0 || bytesEqual(value, cleanStop)
    this.#setWorkers(hasLeft ? others : [...others, name])
    if (isLost) this.#recoverAfter(name).catch(this.#listener.failed)
    else if (name === this.#worker) this.#listener.cancelled(value)
  }

  /**
   * The workers whose names follow the lost one recover its jobs. If one of them leaves soon,
   * it may not have seen the loss, so its successors take over. A recovery covers all lost workers.
   */
  async #recoverAfter(lost: string): Promise<void> {
    const { successors, others } = recoveryMs
    for (;;) {
      const ring = [...this.#workers.filter((one) => one > lost), ...this.#workers]
      const chosen = ring.slice(0, successors.length)
      const turn = chosen.indexOf(this.#worker)
      if (turn !== 0) await this.#queue.connection.sleep(successors[turn] ?? others, this.#signal)
      if (turn >= 0) return this.#listener.workerEnded(this.#workers)
      if (chosen.every((one) => this.#workers.includes(one))) return
    }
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
        return readPage(connection, prefix, after, pageSize(), { signal })
      })
    }
    const extended = (): void => {
      if (this.#lanes.includes(lane)) this.#refillLane(lane)
      this.#listener.changed()
    }
    lane.extend(read).then(extended, this.#listener.failed)
  }
}
