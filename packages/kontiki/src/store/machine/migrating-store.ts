/**
 * A store whose log may begin with commands of the old key-value machine. No file is rewritten: the
 * old entries are applied with the old rules, and one command in the log converts the keys. So all
 * members convert the same state, and a crash needs no special recovery.
 *
 * The same bytes can be a command of both machines. Therefore servers accept no other command until
 * they have applied the conversion, and every member must know how the log of its cluster begins.
 */
import { bytesEqual, noBytes, utf8Encode } from '../../base/bytes.ts'
import type { Steps } from '../../base/steps.ts'
import {
  decodeKvCommand,
  encodeKvResult,
  executeKvCommand,
  type KvEntry,
  kvSnapshotCount,
  migrationCommand,
  readKvSnapshot,
  writeKvSnapshot,
} from '../../cluster/first-release/index.ts'
import type { StoreFormats } from '../../cluster/member/index.ts'
import type { LogIndex } from '../../consensus/raft/index.ts'
import type { ApplyContext } from '../../consensus/state-machine/index.ts'
import { splitPrincipal } from './access-encoding.ts'
import { decodeStoreCommand } from './encoding.ts'
import type { KeyValue } from './requests.ts'
import { readStoreSnapshot, writeStoreSnapshot } from './snapshot.ts'
import { withRevision } from './snapshot-header.ts'
import { StoreMachine } from './store-machine.ts'

/** Lets a server recognize the store's data, and raise its revision after a restore. */
export const storeFormats: StoreFormats = {
  isCommand: (bytes) => decodeStoreCommand(splitPrincipal(bytes)[1]) !== null,
  readSnapshot: readStoreSnapshot,
  withRevision,
}

type Context = Pick<ApplyContext, 'term' | 'index'>

export class MigratingStore extends StoreMachine {
  readonly formats: StoreFormats = storeFormats
  /** The state of the key-value state machine; null after the conversion. */
  #entries: Map<string, KvEntry> | null = null
  #beginsAsKeyValue = false

  /** Declares that the log begins with the key-value machine. Call it before the first command. */
  beginAsKeyValue(): void {
    this.#beginsAsKeyValue = true
    this.#entries = new Map()
  }

  /** Returns to the state before the first entry. */
  reset(): void {
    this.restore(new StoreMachine().snapshot())
    if (this.#beginsAsKeyValue) this.beginAsKeyValue()
  }

  /** Whether the keys are not converted yet. The store is empty until they are. */
  get isMigrating(): boolean {
    return this.#entries !== null
  }

  /** True after the conversion, when the snapshot format depends only on the active features. */
  hasStableSnapshots(): boolean {
    return !this.isMigrating
  }

  override applyInSteps(bytes: Uint8Array, context: Context): Steps<Uint8Array> {
    const entries = this.#entries
    if (entries === null) return super.applyInSteps(bytes, context)
    return this.#applyKeyValueCommand(entries, bytes, context)
  }

  // biome-ignore lint/correctness/useYield: a command of the key-value machine has one step.
  *#applyKeyValueCommand(
    entries: Map<string, KvEntry>,
    bytes: Uint8Array,
    context: Context,
  ): Steps<Uint8Array> {
    if (!bytesEqual(bytes, migrationCommand)) {
      return encodeKvResult(executeKvCommand(entries, decodeKvCommand(bytes), context.index))
    }
    this.#convertEntries([...entries.values()], context.index)
    return noBytes
  }

  override snapshot(): Iterable<Uint8Array> {
    if (this.#entries === null) return super.snapshot()
    const sorted = [...this.#entries.values()].sort((a, b) => (a.key < b.key ? -1 : 1))
    return writeKvSnapshot(sorted.length, sorted)
  }

  override *restoreInSteps(chunks: Iterable<Uint8Array>): Steps<void> {
    const iterator = chunks[Symbol.iterator]()
    const first: Uint8Array = iterator.next().value ?? noBytes
    const all = prependChunk(first, { [Symbol.iterator]: () => iterator })
    const entries = kvSnapshotCount(first) === null ? null : new Map<string, KvEntry>()
    if (entries === null) yield* super.restoreInSteps(all)
    else for (const entry of readKvSnapshot(all)) entries.set(entry.key, entry)
    this.#entries = entries
  }

  /**
   * Converts the keys. Their log indexes become revisions, and the store continues at the index of
   * the conversion. So new revisions exceed all earlier fencing tokens, even of deleted keys.
   */
  #convertEntries(entries: KvEntry[], revision: LogIndex): void {
    const header = this.snapshotHeader()
    const records = recordsOf(entries.sort((a, b) => a.modificationIndex - b.modificationIndex))
    this.restore(writeStoreSnapshot({ ...header, revision, compactRevision: revision }, records))
  }
}

function* recordsOf(entries: readonly KvEntry[]): Generator<KeyValue> {
  for (const { key, value, version, createIndex, modificationIndex } of entries) {
    const revisions = { createRevision: createIndex, modRevision: modificationIndex }
    yield { key: utf8Encode(key), value, version, ...revisions, leaseId: 0n }
  }
}

function* prependChunk(first: Uint8Array, rest: Iterable<Uint8Array>): Generator<Uint8Array> {
  yield first
  yield* rest
}
