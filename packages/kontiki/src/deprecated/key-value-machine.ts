/** The key-value machine of version 0.1. Its logs and snapshots have the same format as then. */
import { noBytes, utf8Length } from '../base/bytes.ts'
import {
  decodeKvCommand,
  encodeKvResult,
  executeKvCommand,
  type KvEntries,
  type KvEntry,
  readKvSnapshot,
  writeKvSnapshot,
} from '../key-value/index.ts'
import type { ApplyContext, ByteMachine } from '../state-machine/index.ts'
import {
  decodeKvQuery,
  encodeKvAnswer,
  type KvAnswer,
  type KvList,
  type KvQuery,
  listEntriesMax,
} from './key-value-messages.ts'
import { OrderedMap } from './ordered-map.ts'

/**
 * Creates the state machine of a `KeyValueStore`. Use it with `codecs: bytesCodecs`.
 *
 * @deprecated Use `openStore`, which also opens the directories of this machine.
 */
export function keyValueMachine(): ByteMachine {
  return new KeyValueMachine()
}

class KeyValueMachine implements ByteMachine {
  /** A server records this flag in its data directory, so that `openStore` can migrate the data. */
  readonly isKeyValueMachine = true
  readonly concurrentSnapshot = true
  #entries = new Entries()

  apply(bytes: Uint8Array, { index }: ApplyContext): Uint8Array {
    return encodeKvResult(executeKvCommand(this.#entries, decodeKvCommand(bytes), index))
  }

  query(bytes: Uint8Array): Uint8Array {
    return encodeKvAnswer(this.#answer(decodeKvQuery(bytes)))
  }

  #answer(query: KvQuery | null): KvAnswer {
    const { map, bytes } = this.#entries
    if (query === null) return { kind: 'error', code: 'malformed', message: 'this is no query' }
    if (query.kind === 'stats') return { kind: 'stats', stats: { keys: map.size, bytes } }
    if (query.kind === 'list') {
      return pageOf(query, valuesFrom(map, query.after > query.prefix ? query.after : query.prefix))
    }
    const entry = map.get(query.key)
    return entry === undefined ? { kind: 'absent' } : { kind: 'found', entry }
  }

  snapshot(): Iterable<Uint8Array> {
    const copy = this.#entries.map.copy()
    return writeKvSnapshot(copy.size, valuesFrom(copy, ''))
  }

  restore(chunks: Iterable<Uint8Array>): void {
    const entries = new Entries()
    for (const entry of readKvSnapshot(chunks)) entries.set(entry.key, entry)
    this.#entries = entries
  }
}

/** The keys in order, and their total size. */
class Entries implements KvEntries {
  readonly map = new OrderedMap<KvEntry>()
  bytes = 0

  get(key: string): KvEntry | undefined {
    return this.map.get(key)
  }

  set(key: string, entry: KvEntry): void {
    this.bytes += sizeOf(entry) - sizeOf(this.get(key))
    this.map.set(key, entry)
  }

  delete(key: string): boolean {
    this.bytes -= sizeOf(this.get(key))
    return this.map.delete(key)
  }
}

function* valuesFrom(map: OrderedMap<KvEntry>, start: string): Generator<KvEntry> {
  for (const [, entry] of map.from(start)) yield entry
}

export function sizeOf(entry: KvEntry | undefined): number {
  return entry === undefined ? 0 : utf8Length(entry.key) + entry.value.length
}

/** Size after which a page ends. One entry always fits. */
export const pageBytesMax: number = 512 * 1024

/** Returns the first page for a list query. `sorted` must begin at the first key of the list. */
export function pageOf(
  { prefix, after, limit, keysOnly }: KvList,
  sorted: Iterable<KvEntry>,
): KvAnswer {
  if (limit < 1 || limit > listEntriesMax) {
    const message = `a limit is from 1 to ${listEntriesMax}; this one is ${limit}`
    return { kind: 'error', code: 'outOfRange', message }
  }
  const entries: KvEntry[] = []
  let bytes = 0
  for (const found of sorted) {
    if (found.key === after) continue
    if (!found.key.startsWith(prefix)) break
    const entry = keysOnly ? { ...found, value: noBytes } : found
    bytes += sizeOf(entry)
    const last = entries.at(-1)
    if (last !== undefined && (entries.length === limit || bytes > pageBytesMax)) {
      return { kind: 'page', entries, next: last.key }
    }
    entries.push(entry)
  }
  return { kind: 'page', entries, next: null }
}
