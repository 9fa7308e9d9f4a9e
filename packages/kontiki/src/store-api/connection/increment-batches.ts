/**
 * Sends consecutive increments of one key that begin at the same time as one command, which adds
 * their sum. Each caller receives the count that its own increment would have returned.
 */
import { bytesEqual } from '../../base/bytes.ts'
import type { ProposeSettings } from '../../library/index.ts'
import type { IncrementRequest } from '../../store/index.ts'
import { StoreError } from './errors.ts'
import { haveSameSettings } from './put-batches.ts'

/** What the batches need from the connection of their store. */
export interface IncrementSender {
  /** Calls `send` when the increments that are about to begin have begun. */
  soon(send: () => void): void
  /** Resolves with the new count. */
  propose(command: IncrementRequest, settings: ProposeSettings): Promise<number>
}

interface Caller {
  readonly by: number
  resolve(count: number | Promise<number>): void
  reject(error: unknown): void
}

interface Batch {
  readonly first: IncrementRequest
  readonly settings: ProposeSettings
  readonly callers: Caller[]
  sum: number
}

export class IncrementBatches {
  readonly #sender: IncrementSender
  #open: Batch | null = null
  #isScheduled = false

  constructor(sender: IncrementSender) {
    this.#sender = sender
  }

  add(command: IncrementRequest, settings: ProposeSettings): Promise<number> {
    if (this.#open !== null && !accepts(this.#open, command, settings)) this.send()
    this.#open ??= { first: command, settings, callers: [], sum: 0 }
    this.#schedule()
    const { callers } = this.#open
    this.#open.sum += command.by
    return new Promise((resolve, reject) => callers.push({ by: command.by, resolve, reject }))
  }

  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#sender.soon(() => {
      this.#isScheduled = false
      this.send()
    })
  }

  /** Sends the waiting increments. Call it before any other command, to keep their order. */
  send(): void {
    if (this.#open === null) return
    const { first, settings, callers, sum } = this.#open
    this.#open = null
    this.#sender.propose({ ...first, by: sum }, settings).then(
      (last) => {
        let count = last - sum
        for (const { by, resolve } of callers) {
          count += by
          resolve(count)
        }
      },
      (error) => {
        // Some of the increments may still fit.
        const isTooLarge = error instanceof StoreError && error.code === 'unsafeSum'
        for (const { by, resolve, reject } of callers) {
          if (!isTooLarge || callers.length === 1) reject(error)
          else resolve(this.#sender.propose({ ...first, by }, settings))
        }
      },
    )
  }
}

/** A batch has one sign, so each count lies between the old and the new one, and is safe too. */
function accepts(batch: Batch, command: IncrementRequest, settings: ProposeSettings): boolean {
  const { first, sum } = batch
  return (
    first.by < 0 === command.by < 0 &&
    Number.isSafeInteger(sum + command.by) &&
    first.ttlMs === command.ttlMs &&
    first.ifExists === command.ifExists &&
    haveSameSettings(batch.settings, settings) &&
    bytesEqual(first.key, command.key)
  )
}
