/**
 * Sends puts as one command. Each put has its own revision, and succeeds or fails by itself. But a
 * limit for requests that is below `batchBytesMax` can reject puts that would fit one by one.
 */
import type { ProposeSettings } from '../../api/calls/index.ts'
import { BatchWriter, type PutOutcome, type PutRequest } from '../machine/index.ts'
import { Batch } from './batches.ts'

/** What a batch of puts needs from the connection of its store. */
export interface PutSender {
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

export class PutBatch extends Batch {
  readonly #sender: PutSender
  readonly #writer: BatchWriter
  readonly #callers: PutCaller[]

  constructor(sender: PutSender, settings: ProposeSettings, first: PutRequest, caller: PutCaller) {
    super(settings)
    this.#sender = sender
    this.#writer = new BatchWriter(first)
    this.#callers = [caller]
  }

  /** Adds a copy of a valid put. Returns false if the put needs another batch. */
  add(put: PutRequest, caller: PutCaller): boolean {
    if (!this.#writer.hasRoomFor(put)) return false
    this.#writer.add(put)
    this.#callers.push(caller)
    return true
  }

  send(): void {
    const [sender, callers] = [this.#sender, this.#callers]
    sender.propose(this.#writer.finish(), this.settings).then(
      (outcomes) => {
        let at = 0
        for (const caller of callers) sender.answer(caller, outcomes[at++] ?? 'malformed')
      },
      (error) => {
        for (const caller of callers) caller.reject(error)
      },
    )
  }
}
