/**
 * Sends puts that begin at the same time as one command. They share a request, a log entry and a
 * response, which cost more than the puts themselves. Each put still has its own revision, and
 * succeeds or fails by itself. docs/decisions/0017-puts-share-a-log-entry.md has the reasons.
 */

import { type ProposeSettings, pick, proposeOptions } from '../../library/index.ts'
import { BatchWriter, type PutOutcome, type PutRequest } from '../../store/index.ts'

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

/** This many batches are sent at once, so that the leader can begin while more puts are encoded. */
const waitingMax = 8

export class PutBatches {
  readonly #sender: BatchSender
  /** Full batches wait for the last one, so that all share their messages and their sync. */
  readonly #waiting: Batch[] = []
  #isScheduled = false

  constructor(sender: BatchSender) {
    this.#sender = sender
  }

  /** Adds a valid put. Its bytes and settings are copied. */
  add(put: PutRequest, settings: ProposeSettings, caller: PutCaller): void {
    const last = this.#waiting.at(-1)
    const isAlike = last !== undefined && haveSameSettings(last.settings, settings)
    if (isAlike && last.writer.hasRoomFor(put)) {
      last.writer.add(put)
      last.callers.push(caller)
      return
    }
    if (!isAlike || this.#waiting.length === waitingMax) this.send()
    const writer = new BatchWriter(put)
    this.#waiting.push({ writer, settings: pick(settings, proposeOptions), callers: [caller] })
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#sender.soon(() => {
      this.#isScheduled = false
      this.send()
    })
  }

  /** Sends the waiting puts. Call it before any other command, so that they keep their order. */
  send(): void {
    while (this.#waiting.length > 0) this.#propose(this.#waiting.shift() as Batch)
  }

  #propose({ writer, settings, callers }: Batch): void {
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

/** Whether two calls can share a command. */
export function haveSameSettings(a: ProposeSettings, b: ProposeSettings): boolean {
  return a.timeoutMs === b.timeoutMs && a.signal === b.signal && a.session === b.session
}
