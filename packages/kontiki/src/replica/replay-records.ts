/**
 * Replay records: what a server had computed after one entry. Servers store them, and send them to
 * each other. docs/internals/sessions.md describes the format.
 */
import { ByteReader } from '../base/byte-reader.ts'
import { ByteWriter } from '../base/byte-writer.ts'
import type { LogIndex, Term } from '../raft/index.ts'

export interface ReplayRecord {
  readonly index: LogIndex
  readonly term: Term
  /** The digest of all results through that entry. */
  readonly results: number
  /** The digests of the states. A key identifies a state machine, and how its digest is made. */
  readonly states: ReadonlyMap<number, number>
  /** Whether a majority of several voters has reported the same digests, and no member others. */
  readonly isAgreed: boolean
}

/** The most digests of states in a record, so that two records fit into one sector of a disk. */
export const recordedStatesMax = 16

const version = 1

export function encodeRecords(records: readonly ReplayRecord[]): Uint8Array {
  const writer = new ByteWriter().byte(version)
  for (const { index, term, results, states, isAgreed } of records) {
    writer.number(index).number(term).number(results).byte(Number(isAgreed)).byte(states.size)
    for (const [key, digest] of states) writer.number(key).number(digest)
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
    records.push({ index, term, results, states, isAgreed })
  }
  return reader.hasFailed ? [] : records
}
