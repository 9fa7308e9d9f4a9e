/**
 * Sends increments of one key as one command, which adds their sum. Each caller receives the count
 * that its own increment would have returned.
 */

import type { ProposeSettings } from '../../api/calls/index.ts'
import { bytesEqual } from '../../base/bytes.ts'
import type { IncrementRequest } from '../machine/index.ts'
import { StoreError } from '../protocol/index.ts'
import { Batch } from './batches.ts'

/** Sends an increment, and resolves with the new count. */
export type SendIncrement = (
  command: IncrementRequest,
  settings: ProposeSettings,
) => Promise<number>

interface Caller {
  readonly by: number
  resolve(count: number | Promise<number>): void
  reject(error: unknown): void
}

export class IncrementBatch extends Batch {
  readonly #propose: SendIncrement
  readonly #first: IncrementRequest
  readonly #callers: Caller[] = []
  #sum = 0

  constructor(propose: SendIncrement, settings: ProposeSettings, first: IncrementRequest) {
    super(settings)
    this.#propose = propose
    this.#first = first
  }

  /** Whether an increment can join. Equal signs keep all partial sums within the safe integers. */
  accepts(command: IncrementRequest): boolean {
    const first = this.#first
    return (
      first.by < 0 === command.by < 0 &&
      Number.isSafeInteger(this.#sum + command.by) &&
      first.ttlMs === command.ttlMs &&
      first.ifExists === command.ifExists &&
      bytesEqual(first.key, command.key)
    )
  }

  add({ by }: IncrementRequest): Promise<number> {
    this.#sum += by
    return new Promise((resolve, reject) => this.#callers.push({ by, resolve, reject }))
  }

  send(): void {
    const [first, callers, sum] = [this.#first, this.#callers, this.#sum]
    this.#propose({ ...first, by: sum }, this.settings).then(
      (last) => {
        let count = last - sum
        for (const { by, resolve } of callers) {
          count += by
          resolve(count)
        }
      },
      (error) => {
        // If the sum is too large, single increments may still fit, so each is sent again alone.
        const isTooLarge = error instanceof StoreError && error.code === 'unsafeSum'
        for (const { by, resolve, reject } of callers) {
          if (isMissingKey(error)) resolve(0)
          else if (!isTooLarge || callers.length === 1) reject(error)
          else resolve(this.#propose({ ...first, by }, this.settings).catch(zeroIfMissingKey))
        }
      },
    )
  }
}

/** A missing key counts as 0 for an increment with `ifExists`. Telemetry must not see an error. */
function isMissingKey(error: unknown): boolean {
  return error instanceof StoreError && error.code === 'keyNotFound'
}

function zeroIfMissingKey(error: unknown): number {
  if (isMissingKey(error)) return 0
  throw error
}
