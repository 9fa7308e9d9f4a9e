/**
 * Sends puts that begin at the same time as one command. They share a request, a log entry and a
 * response, which cost more than the puts themselves. Each put still has its own revision, and
 * succeeds or fails by itself. docs/decisions/0017-puts-share-a-log-entry.md has the reasons.
 */

import { type ProposeSettings, pick, proposeOptions } from '../library/index.ts'
import { BatchWriter, type PutOutcome, type PutRequest } from '../store/index.ts'

/** What the batches need from the connection of their store. */
export interface BatchSender {
  /** Calls `send` when the puts that are about to begin have begun. */
  soon(send: () => void): void
  /** Resolves with the outcome of each put. */
  propose(command: Uint8Array, settings: ProposeSettings): Promise<readonly PutOutcome[]>
  /** Passes the outcome of a put to its caller. */
  answer(caller: PutCaller, outcome: PutOutcome): void
}

/** Receives the revision of one put, or its error. */
export interface PutCaller {
  resolve(revision: number): void
  reject(error: unknown): void
}

interface Batch {
  readonly writer: BatchWriter
  readonly settings: ProposeSettings
  readonly callers: PutCaller[]
}

export class PutBatches {
  readonly #sender: BatchSender
  #open: Batch | null = null
  #isScheduled = false

  constructor(sender: BatchSender) {
    this.#sender = sender
  }

  /** Adds a valid put. Its bytes and settings are copied. */
  add(put: PutRequest, settings: ProposeSettings, caller: PutCaller): void {
    if (this.#open !== null && !accepts(this.#open, put, settings)) this.send()
    if (this.#open !== null) this.#open.writer.add(put)
    else {
      const writer = new BatchWriter(put)
      this.#open = { writer, settings: pick(settings, proposeOptions), callers: [] }
    }
    this.#open.callers.push(caller)
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#sender.soon(() => {
      this.#isScheduled = false
      this.send()
    })
  }

  /** Sends the waiting puts. Call it before any other command, so that they keep their order. */
  send(): void {
    if (this.#open === null) return
    const { writer, settings, callers } = this.#open
    this.#open = null
    this.#sender.propose(writer.finish(), settings).then(
      (outcomes) => {
        let at = 0
        for (const caller of callers) this.#sender.answer(caller, outcomes[at++] ?? 'malformed')
      },
      (error) => {
        for (const caller of callers) caller.reject(error)
      },
    )
  }
}

function accepts({ writer, settings }: Batch, put: PutRequest, wanted: ProposeSettings): boolean {
  return writer.hasRoomFor(put) && haveSameSettings(settings, wanted)
}

/** Whether two calls can share a command. */
export function haveSameSettings(a: ProposeSettings, b: ProposeSettings): boolean {
  return a.timeoutMs === b.timeoutMs && a.signal === b.signal && a.session === b.session
}
