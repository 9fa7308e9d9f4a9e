/** Estimates the sizes of results, and keeps the results that are too large for a message. */
import { Pace, type Steps } from '../../base/steps.ts'
import type { LogIndex, Milliseconds } from '../../consensus/raft/index.ts'
import type { KeyValue, List, ListedResult, StoreErrorCode, StoreResult } from './requests.ts'
import { Selection } from './selection.ts'

/** Larger results of commands do not fit into a message of 2 MiB. */
const resultBytesMax = 2_000_000

/** The bounds of a key's encoding overhead in a result, beyond its name and value. */
const entryOverheadBytes = { least: 7, most: 50 }

export function refusal(code: StoreErrorCode): StoreResult {
  return { kind: 'error', code }
}

/** Whether a command's result is too large for a message. All servers and releases must agree. */
export function isLarge(result: ListedResult): boolean {
  return sizeOf(result, entryOverheadBytes.most) > resultBytesMax
}

/** Returns a lower bound for the encoded size of a result, without encoding it. */
export function minimumSizeOf(result: ListedResult): number {
  switch (result.kind) {
    case 'lease':
      return result.keys.reduce((sum, { length }) => sum + 1 + length, 0)
    case 'leases':
      return 2 * result.leaseIds.length
    default:
      return sizeOf(result, entryOverheadBytes.least)
  }
}

function sizeOf(result: ListedResult, beside: number): number {
  switch (result.kind) {
    case 'range':
      return sizeOfEntries(result.entries, beside)
    case 'put':
      return result.previous === null ? 0 : sizeOfEntries([result.previous], beside)
    case 'delete':
      return sizeOfEntries(result.previous, beside)
    case 'transaction':
      return result.results.reduce((sum, one) => sum + sizeOf(one, beside), 0)
    default:
      return 0
  }
}

function sizeOfEntries(entries: List<KeyValue>, beside: number): number {
  let size = beside * entries.length
  if (entries instanceof Selection) return size + entries.bytes
  for (const { key, value } of entries) size += key.length + value.length
  return size
}

/** Returns the same result with its keys in arrays. */
export function* withArrays(result: ListedResult, pace: Pace = new Pace()): Steps<StoreResult> {
  switch (result.kind) {
    case 'range':
      return { ...result, entries: yield* arrayOf(result.entries, pace) }
    case 'delete':
      return { ...result, previous: yield* arrayOf(result.previous, pace) }
    case 'transaction': {
      const results: StoreResult[] = []
      for (const one of result.results) results.push(yield* withArrays(one, pace))
      return { ...result, results }
    }
    default:
      return result
  }
}

function* arrayOf(entries: List<KeyValue>, pace: Pace): Steps<KeyValue[]> {
  const array: KeyValue[] = []
  for (const entry of entries) {
    array.push(entry)
    if (pace.spend(2)) yield
  }
  return array
}

/** How long large results are kept. */
const retentionMs: Milliseconds = 10_000

/** The maximum total size of the kept results. A single result may exceed it. */
const retainedBytesMax = 128 * 1024 * 1024

interface RetainedResult {
  readonly result: ListedResult
  readonly bytes: number
  /** When `tick` first saw this result; null until then. */
  sinceMs: Milliseconds | null
}

/** The results that are too large for a message, by the indexes of their commands. */
export class LargeResults {
  readonly #results = new Map<LogIndex, RetainedResult>()
  #bytes = 0

  add(index: LogIndex, result: ListedResult): void {
    const bytes = sizeOf(result, entryOverheadBytes.most)
    this.#results.set(index, { result, bytes, sinceMs: null })
    this.#bytes += bytes
    for (const [first, kept] of this.#results) {
      if (this.#bytes <= retainedBytesMax || first === index) return
      this.#remove(first, kept)
    }
  }

  at(index: LogIndex): ListedResult | null {
    return this.#results.get(index)?.result ?? null
  }

  tick(nowMs: Milliseconds): void {
    for (const [index, kept] of this.#results) {
      kept.sinceMs ??= nowMs
      if (nowMs - kept.sinceMs >= retentionMs) this.#remove(index, kept)
    }
  }

  #remove(index: LogIndex, { bytes }: RetainedResult): void {
    this.#results.delete(index)
    this.#bytes -= bytes
  }
}
