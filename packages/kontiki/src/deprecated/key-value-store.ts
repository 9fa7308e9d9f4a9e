/** The client of the key-value machine of version 0.1. */
import { isBytes } from '../base/realms.ts'
import { KontikiError, type Outcome } from '../client/index.ts'
import type { KvCommand, KvEntry, KvExpectation, KvResult, KvRevision } from '../key-value/index.ts'
import type { ByteClient, ProposeSettings, QuerySettings } from '../library/operations.ts'
import { MachineDetectingClient } from './either-machine.ts'
import {
  decodeKvAnswer,
  decodeKvResult,
  encodeKvCommand,
  encodeKvQuery,
  KeyValueError,
  type KvAnswer,
  type KvQuery,
  type KvStats,
  listEntriesMax,
} from './key-value-messages.ts'

export type {
  KvEntry as KeyValueEntry,
  KvErrorCode as KeyValueErrorCode,
  KvRevision as KeyValueRevision,
} from '../key-value/index.ts'
export { KeyValueError, type KvStats as KeyValueStats } from './key-value-messages.ts'

/** A value to store. A string is stored as UTF-8. */
export type KeyValueInput = Uint8Array | string

/** The result of a successful change. */
export interface KeyValueChange {
  readonly kind: 'changed'
  readonly revision: KvRevision
}

export interface KeyValueDeletion {
  readonly kind: 'deleted'
  /** False if the key did not exist. */
  readonly existed: boolean
}

/** The condition of a change does not hold, and nothing was changed. */
export interface KeyValueConflict {
  readonly kind: 'conflict'
  /** The key's current revision; null if the key does not exist. */
  readonly current: KvRevision | null
}

/** At most one condition for a change. 0 means that the key must not exist. */
export interface KeyValueChangeSettings extends ProposeSettings {
  readonly expectedVersion?: number
  readonly expectedModificationIndex?: number
}

/** A page of keys: those that begin with `prefix` and come after `after`. */
export interface KeyValueListSettings extends QuerySettings {
  readonly prefix?: string
  readonly after?: string
  /** The maximum number of keys on a page, from 1 to 1000. Default: 1000. */
  readonly limit?: number
  /** Returns only the keys, with empty values. */
  readonly keysOnly?: boolean
}

export interface KeyValueList {
  /** The entries, in ascending order of their keys. */
  readonly entries: readonly KvEntry[]
  /** The `after` of the next page; null on the last one. */
  readonly next: string | null
}

/**
 * A client of `keyValueMachine`. It also works with servers of the store, such as `kontiki serve`.
 *
 * @deprecated Use `openStore` or `connectStore`.
 */
export class KeyValueStore {
  readonly #client: ByteClient

  constructor(client: ByteClient) {
    this.#client = new MachineDetectingClient(client)
  }

  /** Returns null if the key does not exist. */
  async get(key: string, settings?: QuerySettings): Promise<KvEntry | null> {
    return entryOf(await this.#ask({ kind: 'get', key: text(key) }, settings))
  }

  /** Sets the value. */
  async put(
    key: string,
    value: KeyValueInput,
    settings?: KeyValueChangeSettings,
  ): Promise<KeyValueChange | KeyValueConflict> {
    const expected = expectation(settings)
    return changeOf(
      await this.#change({ kind: 'put', key: text(key), value: bytes(value), expected }, settings),
    )
  }

  /** Sets the value if the key holds `expected`. Null stands for a missing key. */
  async compareAndSet(
    key: string,
    expected: KeyValueInput | null,
    value: KeyValueInput,
    settings?: ProposeSettings,
  ): Promise<KeyValueChange | KeyValueConflict> {
    const change: KvCommand = {
      kind: 'compareAndSet',
      key: text(key),
      expected: expected === null ? null : bytes(expected),
      value: bytes(value),
    }
    return changeOf(await this.#change(change, settings))
  }

  /** Appends to the value. A missing key counts as empty. */
  async append(
    key: string,
    value: KeyValueInput,
    settings?: ProposeSettings,
  ): Promise<KeyValueChange> {
    const append: KvCommand = { kind: 'append', key: text(key), value: bytes(value) }
    const result = resultOf(await this.#change(append, settings))
    return result.kind === 'changed' ? result : unexpected(result, 'unknown')
  }

  /** Adds to the number in the key, and returns the sum. A missing key counts as 0. */
  async increment(
    key: string,
    by = 1,
    settings?: ProposeSettings,
  ): Promise<{ readonly value: number; readonly revision: KvRevision }> {
    const result = resultOf(await this.#change({ kind: 'increment', key: text(key), by }, settings))
    if (result.kind !== 'incremented') return unexpected(result, 'unknown')
    return { value: result.value, revision: result.revision }
  }

  async delete(
    key: string,
    settings?: KeyValueChangeSettings,
  ): Promise<KeyValueDeletion | KeyValueConflict> {
    const expected = expectation(settings)
    const result = resultOf(
      await this.#change({ kind: 'delete', key: text(key), expected }, settings),
    )
    if (result.kind === 'deleted' || result.kind === 'conflict') return result
    return unexpected(result, 'unknown')
  }

  /** Returns one page of keys. Keys may change between the reads of two pages. */
  async list(settings: KeyValueListSettings = {}): Promise<KeyValueList> {
    const { prefix = '', after = '', limit = listEntriesMax, keysOnly = false } = settings
    const query: KvQuery = {
      kind: 'list',
      prefix: text(prefix),
      after: text(after),
      limit,
      keysOnly,
    }
    const answer = answerOf(await this.#ask(query, settings))
    if (answer.kind !== 'page') return unexpected(answer, 'notApplied')
    return { entries: answer.entries, next: answer.next }
  }

  /** Iterates over all keys after `after`, page by page. `limit` is the page size. */
  async *entries(settings: KeyValueListSettings = {}): AsyncGenerator<KvEntry, void, void> {
    let after: string | null = settings.after ?? ''
    while (after !== null) {
      const page: KeyValueList = await this.list({ ...settings, after })
      yield* page.entries
      after = page.next
    }
  }

  async stats(settings?: QuerySettings): Promise<KvStats> {
    const answer = answerOf(await this.#ask({ kind: 'stats' }, settings))
    return answer.kind === 'stats' ? answer.stats : unexpected(answer, 'notApplied')
  }

  #change(command: KvCommand, settings?: ProposeSettings): Promise<Uint8Array> {
    return this.#client.propose(encodeKvCommand(command), settings && clientSettingsOf(settings))
  }

  #ask(query: KvQuery, settings?: QuerySettings): Promise<Uint8Array> {
    return this.#client.query(encodeKvQuery(query), settings && clientSettingsOf(settings))
  }
}

function resultOf(response: Uint8Array): KvResult {
  const result = decodeKvResult(response)
  if (result === null) throw wrongMachineError('unknown')
  if (result.kind === 'error') throw new KeyValueError(result.code, result.message)
  return result
}

function answerOf(response: Uint8Array): KvAnswer {
  const answer = decodeKvAnswer(response)
  if (answer === null) throw wrongMachineError('notApplied')
  if (answer.kind === 'error') throw new KeyValueError(answer.code, answer.message)
  return answer
}

function entryOf(response: Uint8Array): KvEntry | null {
  const answer = answerOf(response)
  if (answer.kind === 'found') return answer.entry
  return answer.kind === 'absent' ? null : unexpected(answer, 'notApplied')
}

function changeOf(response: Uint8Array): KeyValueChange | KeyValueConflict {
  const result = resultOf(response)
  if (result.kind === 'changed' || result.kind === 'conflict') return result
  return unexpected(result, 'unknown')
}

function unexpected(result: { readonly kind: string }, outcome: Outcome): never {
  const problem = `the key-value machine answered another question: '${result.kind}'`
  throw new KontikiError('BAD_ANSWER', outcome, problem)
}

function wrongMachineError(outcome: Outcome): KontikiError {
  const problem = 'the answer is not of the key-value machine: do the servers run another one?'
  return new KontikiError('BAD_ANSWER', outcome, problem)
}

/** Returns the settings without those that only a `KeyValueStore` understands. */
function clientSettingsOf(
  settings: KeyValueChangeSettings & KeyValueListSettings,
): ProposeSettings & QuerySettings {
  const { expectedVersion, expectedModificationIndex, prefix, after, limit, keysOnly, ...rest } =
    settings
  return rest
}

function expectation(settings: KeyValueChangeSettings = {}): KvExpectation | null {
  const { expectedVersion, expectedModificationIndex } = settings
  if (expectedModificationIndex === undefined) {
    return expectedVersion === undefined ? null : { kind: 'version', version: expectedVersion }
  }
  if (expectedVersion === undefined) {
    return { kind: 'modificationIndex', modificationIndex: expectedModificationIndex }
  }
  throw new KeyValueError(
    'malformed',
    'expectedVersion and expectedModificationIndex cannot both be given',
  )
}

/** UTF-8 replaces a lone surrogate by U+FFFD, so different keys would become equal. */
const loneSurrogate = /\p{Surrogate}/u

function text(value: string): string {
  if (typeof value === 'string' && !loneSurrogate.test(value)) return value
  throw new KeyValueError('malformed', 'a key is a text of whole characters (well-formed Unicode)')
}

function bytes(value: KeyValueInput): Uint8Array {
  if (isBytes(value)) return value
  if (typeof value === 'string' && !loneSurrogate.test(value)) return Buffer.from(value, 'utf8')
  throw new KeyValueError('malformed', 'a value is bytes, or a text of whole characters')
}
