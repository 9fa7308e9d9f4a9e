/**
 * Sends small transactions as one command. Each has the response that it would have alone.
 *
 * A batch ends early after large results, and its other transactions are sent again. Later commands
 * can overtake those. So a transaction that reads shares a command only if each read has a `limit`:
 * set one only where the result is usually small, and the order of commands does not matter.
 */

import type { ByteClient, Deadline, ProposeSettings } from '../../api/calls/index.ts'
import { KontikiError } from '../../base/errors.ts'
import {
  batchBytesMax,
  decodeStoreResult,
  decodeTransactionResults,
  encodeTransactions,
  hasTimestampPrefix,
  type Operation,
  type TransactionRequest,
} from '../machine/index.ts'
import { Batch, type Batches } from './batches.ts'

/** What the batches need from the connection of their store. */
interface TransactionSender extends Pick<ByteClient, 'propose'> {
  now(): number
  startDeadline(settings: ProposeSettings): Deadline
}

interface Call {
  readonly bytes: Uint8Array
  resolve(response: Uint8Array | Promise<Uint8Array>): void
}

/** The most bytes that a batch's header, or a transaction's length prefix, can take. */
const framingBytes = 2

/** A connection asks at most this often whether the cluster accepts batches. */
const probeEveryMs = 250

export class TransactionBatches {
  readonly #batches: Batches
  readonly #sender: TransactionSender
  /** The number of transactions that wait for their response. */
  #pendingCount = 0
  /** Whether the cluster accepts batches. None is sent before, as a refusal reorders commands. */
  #isBatchingActive = false
  #nextProbeAt = -Infinity

  constructor(batches: Batches, sender: TransactionSender) {
    this.#batches = batches
    this.#sender = sender
  }

  /** Resolves with the response to a transaction. It is sent at once if no other is pending. */
  propose(
    command: TransactionRequest,
    bytes: Uint8Array,
    settings: ProposeSettings = {},
  ): Promise<Uint8Array> {
    const reads =
      this.#pendingCount > 0 && bytes.length <= batchBytesMax / 2 ? readsOf(command) : null
    this.#pendingCount += 1
    let response: Promise<Uint8Array>
    if (reads === null || reads === 'unlimited') {
      this.#batches.send()
      response = this.#sender.propose(bytes, settings)
    } else response = new Promise((resolve) => this.#add({ bytes, resolve }, reads, settings))
    response.then(this.#onResponse, this.#onResponse)
    return response
  }

  readonly #onResponse = (): void => {
    this.#pendingCount -= 1
  }

  #add(call: Call, reads: ReadExtent, settings: ProposeSettings): void {
    const last = this.#batches.joinableBatch(settings)
    if (last instanceof TransactionBatch && last.add(call, reads)) return
    this.#batches.add(new TransactionBatch(this.#send, settings, call, reads))
  }

  readonly #send = (calls: readonly Call[], settings: ProposeSettings): void => {
    if (calls.length > 1 && this.#isBatchingActive) {
      this.#sendBatch(calls, settings).catch((error) => {
        for (const { resolve } of calls) resolve(Promise.reject(error))
      })
      return
    }
    for (const [at, { bytes, resolve }] of calls.entries()) {
      const response = this.#sender.propose(bytes, settings)
      if (at === 1) response.then(this.#probeBatching, () => {})
      resolve(response)
    }
  }

  /** Sends a batch. Each transaction that was not executed is sent again, in the time left. */
  async #sendBatch(calls: readonly Call[], settings: ProposeSettings): Promise<void> {
    const deadline = this.#sender.startDeadline(settings)
    const results = await this.#sender
      .propose(encodeTransactions(calls.map(({ bytes }) => bytes)), settings)
      .then(decodeTransactionResults, noneIfTooLarge)
    // The cluster has refused the batch, for example after a restore from an older backup.
    if (results === null) this.#isBatchingActive = false
    const again = (bytes: Uint8Array): Promise<Uint8Array> => {
      const response = this.#sender.propose(bytes, { ...settings, ...deadline.settings })
      return response.catch((error) => deadline.rethrow(error))
    }
    for (const [at, { bytes, resolve }] of calls.entries()) resolve(results?.[at] ?? again(bytes))
  }

  /**
   * Sends an empty batch to test whether batches are active, which makes a leader of release 0.10.0
   * activate them. It is sent only if the store accepted the transaction `after`.
   */
  readonly #probeBatching = (after: Uint8Array): void => {
    if (this.#isBatchingActive || this.#sender.now() < this.#nextProbeAt) return
    if (decodeStoreResult(after)?.kind !== 'transaction') return
    this.#nextProbeAt = Infinity
    const done = (response?: Uint8Array): void => {
      this.#isBatchingActive = response !== undefined && decodeTransactionResults(response) !== null
      this.#nextProbeAt = this.#sender.now() + probeEveryMs
    }
    this.#sender.propose(encodeTransactions([]), { session: false }).then(done, () => done())
  }
}

type Send = (calls: readonly Call[], settings: ProposeSettings) => void

class TransactionBatch extends Batch {
  readonly #send: Send
  readonly #calls: [Call, ...Call[]]
  readonly #reads: ReadExtent
  #bytes: number

  constructor(send: Send, settings: ProposeSettings, first: Call, reads: ReadExtent) {
    super(settings)
    this.#send = send
    this.#calls = [first]
    this.#reads = reads
    this.#bytes = 2 * framingBytes + first.bytes.length
  }

  /** Returns false if the transaction needs another batch. */
  add(call: Call, reads: ReadExtent): boolean {
    const bytes = this.#bytes + framingBytes + call.bytes.length
    if (bytes > batchBytesMax || reads !== this.#reads) return false
    if (hasTimestampPrefix(call.bytes) !== hasTimestampPrefix(this.#calls[0].bytes)) return false
    this.#bytes = bytes
    this.#calls.push(call)
    return true
  }

  send(): void {
    this.#send(this.#calls, this.settings)
  }
}

type ReadExtent = 'none' | 'limited' | 'unlimited'

/** Returns whether an operation returns keys and, if so, whether it limits their number. */
function readsOf(operation: Operation): ReadExtent {
  if (operation.kind === 'range') return operation.limit > 0 ? 'limited' : 'unlimited'
  if (operation.kind !== 'transaction') return operation.withPrevious ? 'unlimited' : 'none'
  const all = [...operation.success, ...operation.failure].map(readsOf)
  return all.includes('unlimited') ? 'unlimited' : all.includes('limited') ? 'limited' : 'none'
}

function noneIfTooLarge(error: unknown): Uint8Array[] {
  const isRefused = error instanceof KontikiError && error.outcome === 'notApplied'
  if (isRefused && error.code === 'TOO_LARGE') return []
  throw error
}
