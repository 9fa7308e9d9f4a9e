/**
 * Replay records: what a server had computed after one entry.
 * docs/internals/formats.md describes the format.
 */
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import type { LogIndex, Term } from '../raft/index.ts'

export interface ReplayRecord {
  readonly index: LogIndex
  readonly term: Term
  /** The digest of all results through that entry. */
  readonly results: number
  /** The digests of the states. A key identifies a state machine, and how its digest is made. */
  readonly states: ReadonlyMap<number, number>
  /** Whether a majority of the voters has had the same digests. */
  readonly isAgreed: boolean
  /**
   * Whether a difference from this record counts, whatever its cause. False for a state that may
   * differ without a new mistake: one of release 0.10.0 or earlier, in which commands read the real
   * clock, or one of an accepted change. It becomes true when the members agree again.
   */
  readonly isBinding: boolean
  /** The `runtimeId` of the process that made the record; null if a stored record lacks it. */
  readonly runtime: number | null
}

/** The most digests of states in a record, so that two records fit into one sector of a disk. */
export const recordedStatesMax = 16

const version = 1

/** The runtime is stored like a digest, under a key that no state has. */
const runtimeKey = 2 ** 32

/** A pair with this key marks a binding record. Releases up to 0.10.0 ignore it. */
const bindingKey = runtimeKey + 1

export function encodeRecords(records: readonly ReplayRecord[]): Uint8Array {
  const writer = new ByteWriter().byte(version)
  for (const { index, term, results, states, isAgreed, isBinding, runtime } of records) {
    const pairs = new Map(states)
    if (runtime !== null) pairs.set(runtimeKey, runtime)
    if (isBinding) pairs.set(bindingKey, 1)
    writer.number(index).number(term).number(results).byte(Number(isAgreed)).byte(pairs.size)
    for (const [key, digest] of pairs) writer.number(key).number(digest)
  }
  return writer.finish()
}

/** Returns no records for invalid bytes or a later format, because a server runs without them. */
export function decodeRecords(bytes: Uint8Array): ReplayRecord[] {
  const reader = new ByteReader(bytes)
  const records: ReplayRecord[] = []
  if (reader.byte() !== version) return []
  while (reader.remaining > 0 && !reader.hasFailed) {
    const [index, term, results] = [reader.number(), reader.number(), reader.number()]
    const [isAgreed, length] = [reader.byte() === 1, reader.byte()]
    const states = new Map(Array.from({ length }, () => [reader.number(), reader.number()]))
    const runtime = states.get(runtimeKey) ?? null
    states.delete(runtimeKey)
    const isBinding = states.delete(bindingKey)
    records.push({ index, term, results, states, isAgreed, isBinding, runtime })
  }
  return reader.hasFailed ? [] : records
}
