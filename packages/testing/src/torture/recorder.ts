/** The record of all attempts: in a file for `kontiki check`, and in memory for the verdict. */
import { createWriteStream, type WriteStream } from 'node:fs'
import { finished } from 'node:stream/promises'
import { KontikiError, StoreError } from 'kontiki'
import type { StoreClient } from 'kontiki/internal/library/connect-store.js'
import type { Operation } from 'kontiki/internal/store'
import {
  HistoryBuilder,
  hasChanged,
  jsonLinesHeader,
  type StoreInput,
  type StoreOutput,
  storeCodec,
  storeModel,
} from '../linearizability/index.ts'
import { SeenStore } from '../sim/index.ts'

/**
 * The answer to an attempt, or why there is none. `notApplied`: the store guarantees that the
 * request has no effect, now or later. `unknown`: the outcome is unknown, or the run ended first.
 */
export type Ending = StoreOutput | 'notApplied' | 'unknown'

export interface Attempt {
  readonly request: StoreInput
  /** The highest revision in any answer before the request. */
  readonly floor: number
  ending: Ending
}

export class Recorder {
  /** In the order of their calls. */
  readonly attempts: Attempt[] = []
  readonly history: HistoryBuilder<StoreInput, StoreOutput> = new HistoryBuilder()
  /** What all clients together have seen of the store. */
  readonly seen: SeenStore = new SeenStore()
  readonly #file: WriteStream
  readonly #startedAt = performance.now()
  /** The time of the last acknowledged change, or of the start of the run. */
  #lastChangeMs = 0
  #longestGapMs = 0

  constructor(path: string) {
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
      const isKnown = error instanceof KontikiError || error instanceof StoreError
      end(isKnown && error.outcome === 'notApplied' ? 'notApplied' : 'unknown')
      return error as Error
    }
  }

  /** Records a call. The returned function records its end. */
  call(process: string, request: StoreInput): (ending: Ending) => void {
    const attempt: Attempt = { request, floor: this.seen.revision, ending: 'unknown' }
    this.attempts.push(attempt)
    const where = this.#write('call', process, storeCodec.writeCall(request))
    const id = this.history.call(process, request, where)
    return (ending) => {
      attempt.ending = ending
      if (typeof ending === 'string') {
        this.#write(ending === 'unknown' ? 'unknown' : 'fail', process, {})
        return ending === 'unknown' ? this.history.lose(id) : this.history.fail(id)
      }
      const fields = storeCodec.writeReturn(ending, request)
      this.history.return(id, ending, this.#write('return', process, fields))
      if (ending.kind !== 'history') this.seen.learn(ending)
      if (!hasChanged(ending)) return
      this.#longestGapMs = this.longestGapMs
      this.#lastChangeMs = this.nowMs
    }
  }

  /** Closes the file, and resolves when it is complete. */
  async close(): Promise<void> {
    await finished(this.#file.end()).catch(() => {})
  }

  /** Writes an event, and returns its time for messages. */
  #write(event: string, process: string, fields: object): string {
    const time = Math.round(this.nowMs * 1000) / 1000
    this.#file.write(`${JSON.stringify({ event, process, time, ...fields })}\n`)
    return `${time} ms`
  }
}
