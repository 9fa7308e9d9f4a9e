/** Records all client requests: in a file for `kontiki check`, and in memory for the verdict. */
import { createWriteStream, type WriteStream } from 'node:fs'
import { finished } from 'node:stream/promises'
import { KontikiError } from 'kontiki'
import type { KeyValue, Operation } from 'kontiki/internal/store/machine/index.js'
import type { StoreClient } from 'kontiki/internal/store/open-store/index.js'
import { putOf } from 'kontiki/internal/store/protocol/index.js'
import {
  type History,
  HistoryBuilder,
  hasChanged,
  jsonLinesHeader,
  type StoreInput,
  type StoreOutput,
  storeCodec,
  storeModel,
} from '../linearizability/index.ts'
import { ClientStoreView } from '../sim/index.ts'
import { isLockKey } from './locks.ts'
import type { WatchReport } from './watches.ts'

/**
 * The answer to an attempt, or why there is none. `notApplied`: the store guarantees that the
 * request has no effect, now or later. `unknown`: the outcome is unknown, or the run ended first.
 */
export type Outcome = StoreOutput | 'notApplied' | 'unknown'

export interface Attempt {
  readonly request: StoreInput
  /** The highest revision that any client had received when this request was sent. */
  readonly minRevision: number
  outcome: Outcome
}

/** A call or a return that is waiting to be written to the history. */
interface HistoryEvent {
  /** The revision in the answer; 0 if there is none. */
  readonly revision: number
  readonly timeMs: number
  readonly write: (timeMs: number) => void
}

export class Recorder {
  /** All recorded requests, in the order of their calls. */
  readonly attempts: Attempt[] = []
  readonly #history: HistoryBuilder<StoreInput, StoreOutput> = new HistoryBuilder()
  /** What all clients together have seen of the store. */
  readonly seen: ClientStoreView = new ClientStoreView()
  readonly #file: WriteStream
  readonly #startedAt = performance.now()
  /** The time of the last acknowledged change, or of the start of the run. */
  #lastChangeMs = 0
  #longestGapMs = 0
  /** The number of acknowledged changes. */
  changes = 0

  readonly #watch: WatchReport | undefined
  /** How many of the watch's changes have been scanned for changes to the lock's keys. */
  #scannedChanges = 0
  /** Events that wait until the watch has reported their revision. */
  readonly #unwrittenEvents: HistoryEvent[] = []

  /** `watch` supplies the changes made by the lock's clients, which run in other processes. */
  constructor(path: string, watch?: WatchReport) {
    this.#watch = watch
    this.#file = createWriteStream(path).on('error', () => {})
    this.#file.write(`${jsonLinesHeader(storeModel.name)}\n`)
  }

  get nowMs(): number {
    return performance.now() - this.#startedAt
  }

  /** The longest time until now without an acknowledged change. */
  get longestGapMs(): number {
    return Math.max(this.#longestGapMs, this.nowMs - this.#lastChangeMs)
  }

  /** Sends a request and records it. Resolves to its error, or to null after an answer. */
  async perform(
    process: string,
    client: StoreClient,
    request: Operation,
    timeoutMs: number,
  ): Promise<Error | null> {
    const end = this.call(process, request)
    try {
      if (request.kind === 'range') end(await client.ask(request, { timeoutMs }))
      else end(await client.propose(request, { timeoutMs }))
      return null
    } catch (error) {
      const isKnown = error instanceof KontikiError
      end(isKnown && error.outcome === 'notApplied' ? 'notApplied' : 'unknown')
      return error as Error
    }
  }

  /** Records a call. Returns the function that records its outcome. */
  call(process: string, request: StoreInput): (outcome: Outcome) => void {
    const attempt: Attempt = { request, minRevision: this.seen.revision, outcome: 'unknown' }
    this.attempts.push(attempt)
    let id = 0
    this.#queueEvent(0, (timeMs) => {
      id = this.#writeCall(process, request, timeMs)
    })
    return (outcome) => {
      attempt.outcome = outcome
      const revision = typeof outcome !== 'string' && 'revision' in outcome ? outcome.revision : 0
      const isLast = request.kind === 'history'
      this.#queueEvent(isLast ? Infinity : revision, (timeMs) => {
        this.#writeEnd(process, id, attempt, timeMs)
      })
      if (typeof outcome === 'string') return
      if (outcome.kind !== 'history') this.seen.learn(outcome)
      if (!hasChanged(outcome)) return
      this.changes += 1
      this.#longestGapMs = this.longestGapMs
      this.#lastChangeMs = this.nowMs
    }
  }

  /** Returns the whole history. */
  history(): History<StoreInput, StoreOutput> {
    this.#flush(true)
    return this.#history.build()
  }

  /** Closes the file, and resolves when it is complete. */
  async close(): Promise<void> {
    this.#flush(true)
    await finished(this.#file.end()).catch(() => {})
  }

  #queueEvent(revision: number, write: HistoryEvent['write']): void {
    this.#unwrittenEvents.push({ revision, timeMs: this.nowMs, write })
    this.#flush(this.#watch === undefined)
  }

  /**
   * Writes the waiting events. Each change to a lock key is written as a request of unknown
   * outcome, just before the first answer whose revision includes that change.
   */
  #flush(isFinal: boolean): void {
    const changes = this.#watch?.changes ?? []
    const reported = isFinal ? Infinity : (changes.at(-1)?.modRevision ?? 0)
    let count = 0
    for (const { revision, timeMs, write } of this.#unwrittenEvents) {
      if (revision > reported) break
      let change = changes[this.#scannedChanges]
      for (; change && change.modRevision <= revision; change = changes[++this.#scannedChanges]) {
        if (!isLockKey(change.key)) continue
        const process = `lock ${change.modRevision}`
        const request = requestFor(change)
        const id = this.#writeCall(process, request, timeMs)
        this.#writeEnd(process, id, { request, outcome: 'unknown' }, timeMs)
      }
      write(timeMs)
      count += 1
    }
    this.#unwrittenEvents.splice(0, count)
  }

  #writeCall(process: string, request: StoreInput, timeMs: number): number {
    const where = this.#write('call', process, storeCodec.writeCall(request), timeMs)
    return this.#history.call(process, request, where)
  }

  #writeEnd(
    process: string,
    id: number,
    attempt: Omit<Attempt, 'minRevision'>,
    timeMs: number,
  ): void {
    const { request, outcome } = attempt
    if (typeof outcome === 'string') {
      this.#write(outcome === 'unknown' ? 'unknown' : 'fail', process, {}, timeMs)
      if (outcome === 'unknown') this.#history.lose(id)
      else this.#history.fail(id)
      return
    }
    const fields = storeCodec.writeReturn(outcome, request)
    this.#history.return(id, outcome, this.#write('return', process, fields, timeMs))
  }

  /** Writes an event to the history file. Returns its time as text, for use in error messages. */
  #write(event: string, process: string, fields: object, timeMs: number): string {
    const time = Math.round(timeMs * 1000) / 1000
    this.#file.write(`${JSON.stringify({ event, process, time, ...fields })}\n`)
    return `${time} ms`
  }
}

/** Returns a request that makes this change. */
function requestFor({ key, value, leaseId, createRevision }: KeyValue): Operation {
  if (createRevision !== 0) return putOf(key, value, leaseId)
  return { kind: 'delete', keys: { kind: 'key', key }, withPrevious: false }
}
