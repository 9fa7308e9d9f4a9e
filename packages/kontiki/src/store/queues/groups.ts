/**
 * Combines the transactions that a worker's concurrent jobs begin together into one transaction,
 * which costs the members far less. If the store refuses it, each is sent again alone. So one job's
 * invalid changes affect no other job. A group with claims requires that the queue is not paused,
 * so only a claim that is sent alone needs that condition.
 */
import { defineLimit } from '../../base/limits.ts'
import type { Condition, Operation } from '../machine/index.ts'
import { absent, asTransaction, type TransactionResult, when } from './requests.ts'
import { noTimeout, sendWithRetry } from './sending.ts'
import type { Worker } from './worker.ts'

/** The most transactions that are combined. The job records of this many fit into one answer. */
const groupSizeMax = defineLimit('queue.groupSizeMax', 24, 2)

/** The most flushes of queued transactions in flight. Later transactions wait for the next one. */
const pendingFlushesMax = 2

interface QueuedTransaction {
  /** Returns the operations. `isRepeated` is true after their group, which may be applied. */
  readonly operationsOf: (isRepeated: boolean) => Operation[]
  readonly hasClaim: boolean
  readonly resolve: (result: TransactionResult | Promise<TransactionResult>) => void
}

export class TransactionGroups {
  readonly #worker: Worker
  readonly #conditions: readonly Condition[]
  readonly #signal: AbortSignal
  readonly #queuedTransactions: QueuedTransaction[] = []
  #pendingFlushes = 0

  /** `conditions` are added to each transaction. `signal` stops the retries. */
  constructor(worker: Worker, conditions: readonly Condition[], signal: AbortSignal) {
    this.#worker = worker
    this.#conditions = conditions
    this.#signal = signal
  }

  /** Resolves with the result that the operations would have in a transaction of their own. */
  send(
    operationsOf: QueuedTransaction['operationsOf'],
    hasClaim = false,
  ): Promise<TransactionResult> {
    return new Promise((resolve) => {
      if (this.#queuedTransactions.push({ operationsOf, hasClaim, resolve }) === 1)
        this.#flushSoon()
    })
  }

  #flushSoon(): void {
    this.#worker.connection.soon(() => void this.#flush())
  }

  async #flush(): Promise<void> {
    if (this.#pendingFlushes === pendingFlushesMax || this.#queuedTransactions.length === 0) return
    const sent: Promise<void>[] = []
    while (this.#queuedTransactions.length > 0) {
      const parts = this.#queuedTransactions.splice(0, groupSizeMax())
      sent.push(this.#sendTogether(parts).catch(() => this.#sendAlone(parts)))
    }
    this.#pendingFlushes += 1
    await Promise.all(sent)
    this.#pendingFlushes -= 1
    if (this.#queuedTransactions.length > 0) this.#flushSoon()
  }

  async #sendTogether(parts: readonly QueuedTransaction[]): Promise<void> {
    this.#signal.throwIfAborted()
    const lists = parts.map(({ operationsOf }) => operationsOf(false))
    const mayClaim = parts.some(({ hasClaim }) => hasClaim)
      ? [absent(this.#worker.keys.paused)]
      : []
    const command = when([...this.#conditions, ...mayClaim], lists.flat())
    const result = asTransaction(await this.#worker.send(command, noTimeout))
    if (!result.succeeded) return this.#sendAlone(parts)
    const rest = [...result.results]
    for (const [at, { length }] of lists.entries()) {
      parts[at]?.resolve({ ...result, results: rest.splice(0, length) })
    }
  }

  #sendAlone(parts: readonly QueuedTransaction[]): void {
    for (const { operationsOf, resolve } of parts) {
      resolve(sendWithRetry(this.#worker, when(this.#conditions, operationsOf(true)), this.#signal))
    }
  }
}
