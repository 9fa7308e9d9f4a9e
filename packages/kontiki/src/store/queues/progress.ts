/**
 * Stores the progress of a worker's running jobs in their records. It writes the latest values of
 * all jobs together and then pauses, so the number of reports does not affect the size of the log.
 */
import { withoutRequestSpans } from '../../api/runtime/index.ts'
import type { Condition } from '../machine/index.ts'
import type { ClaimedJob } from './endings.ts'
import { withProgress } from './layout.ts'
import { hasValue, put, when } from './requests.ts'
import { noTimeout } from './sending.ts'
import type { Worker } from './worker.ts'

const pauseMsMin = 1000

/** A write repeats the job's input, so the pause is longer after large records, or many. */
const bytesPerSecondMax = 16 * 1024

export class ProgressWriter {
  readonly #worker: Worker
  readonly #conditions: readonly Condition[]
  readonly #signal: AbortSignal
  /** The latest progress of each job, as JSON, until it is sent. */
  readonly #unsent = new Map<ClaimedJob, Uint8Array>()
  #isWriting = false

  /** `conditions` are added to each transaction. `signal` stops the writer. */
  constructor(worker: Worker, conditions: readonly Condition[], signal: AbortSignal) {
    this.#worker = worker
    this.#conditions = conditions
    this.#signal = signal
  }

  update(job: ClaimedJob, progress: Uint8Array): void {
    this.#unsent.set(job, progress)
    if (this.#isWriting) return
    this.#isWriting = true
    // Only the end of the shift rejects.
    withoutRequestSpans(() => this.#writeUntilIdle()).catch(() => {})
  }

  /** Drops the unsent progress of an attempt that has ended. Its ending stores the last value. */
  forget(job: ClaimedJob): void {
    this.#unsent.delete(job)
  }

  async #writeUntilIdle(): Promise<void> {
    const { connection, space } = this.#worker
    while (this.#unsent.size > 0) {
      const hasRoom = await space.hasRoomForProgress(this.#unsentBytes)
      const bytes = hasRoom ? await this.#write() : 0
      const pauseMs = Math.max(pauseMsMin, (1000 * bytes) / bytesPerSecondMax)
      await connection.sleep(pauseMs, this.#signal)
    }
    this.#isWriting = false
  }

  get #unsentBytes(): number {
    let bytes = 0
    for (const [{ stored }, progress] of this.#unsent) bytes += stored.length + progress.length
    return bytes
  }

  /** Sends the unsent values in transactions that share log entries. Resolves with their size. */
  async #write(): Promise<number> {
    const { keys, send } = this.#worker
    const bytes = this.#unsentBytes
    const writes = [...this.#unsent].map(([{ id, claim, stored }, progress]) => {
      // A replacement of the job changes its claim, so this cannot overwrite the new input.
      const conditions = [...this.#conditions, hasValue(keys.of('running', id), claim)]
      const record = put(keys.of('jobs', id), withProgress(stored, progress))
      return send(when(conditions, [record]), noTimeout)
    })
    this.#unsent.clear()
    // A failed write is not repeated, because the next report or the job's ending replaces it.
    await Promise.allSettled(writes)
    return bytes
  }
}
