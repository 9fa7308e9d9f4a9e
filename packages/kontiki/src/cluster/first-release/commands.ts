/**
 * The commands of the key-value state machine. No program sends them, but stored logs are replayed
 * with these rules. Their results are part of the servers' digests, so no limit and no message may
 * change.
 */
import { unreachable } from '../../base/assert.ts'
import {
  bytesEqual,
  concatBytes,
  noBytes,
  utf8Decode,
  utf8Encode,
  utf8Length,
} from '../../base/bytes.ts'
import type { LogIndex } from '../../consensus/raft/index.ts'

/** The longest key, in bytes of UTF-8. */
const keyBytesMax = 1024

/** The longest value, in bytes. */
const valueBytesMax = 500 * 1024

/** The version of a key, and the log indexes of its creation and its last change. */
export interface KvRevision {
  /** How often the key was changed, including its creation. */
  readonly version: number
  /** The index of the entry that created the key. */
  readonly createIndex: LogIndex
  /** The index of the entry that last changed the key. It can serve as a fencing token. */
  readonly modificationIndex: LogIndex
}

/** A key with its value. */
export interface KvEntry extends KvRevision {
  /** The name under which the value is stored. */
  readonly key: string
  /** The stored bytes. */
  readonly value: Uint8Array
}

/** The condition of a command. 0 means that the key does not exist. */
export type KvExpectation =
  | { readonly kind: 'version'; readonly version: number }
  | { readonly kind: 'modificationIndex'; readonly modificationIndex: LogIndex }

export type KvCommand =
  | {
      readonly kind: 'put'
      readonly key: string
      readonly value: Uint8Array
      readonly expected: KvExpectation | null
    }
  | { readonly kind: 'delete'; readonly key: string; readonly expected: KvExpectation | null }
  | {
      readonly kind: 'compareAndSet'
      readonly key: string
      /** The current value; null if the key must not exist. */
      readonly expected: Uint8Array | null
      readonly value: Uint8Array
    }
  /** Adds `by` to the value, a decimal integer. A missing key counts as 0. */
  | { readonly kind: 'increment'; readonly key: string; readonly by: number }
  /** Appends to the value. A missing key counts as empty. */
  | { readonly kind: 'append'; readonly key: string; readonly value: Uint8Array }

export type KvResult =
  | { readonly kind: 'changed'; readonly revision: KvRevision }
  | { readonly kind: 'incremented'; readonly value: number; readonly revision: KvRevision }
  | { readonly kind: 'deleted'; readonly existed: boolean }
  /** The condition is false, and nothing was changed. `current` is null for a missing key. */
  | { readonly kind: 'conflict'; readonly current: KvRevision | null }
  | KvError

/** The result of an invalid request, which has changed nothing. */
export interface KvError {
  readonly kind: 'error'
  readonly code: KvErrorCode
  readonly message: string
}

/** The error codes. An encoded result contains a code as its index in this list. */
export const kvErrorCodes = [
  'malformed',
  'keyEmpty',
  'keyTooLarge',
  'valueTooLarge',
  'notANumber',
  'outOfRange',
] as const

export type KvErrorCode = (typeof kvErrorCodes)[number]

/** The state of the state machine, for example a Map. */
export interface KvEntries {
  get(key: string): KvEntry | undefined
  set(key: string, entry: KvEntry): unknown
  delete(key: string): unknown
}

/** Executes the command of the entry at `index`. Null stands for bytes that are not a command. */
export function executeKvCommand(
  entries: KvEntries,
  command: KvCommand | null,
  index: LogIndex,
): KvResult {
  if (command === null) return kvError('malformed', 'this is no command')
  const { key } = command
  if (key === '') return kvError('keyEmpty', 'a key has at least one character')
  const length = utf8Length(key)
  if (length > keyBytesMax) {
    return kvError('keyTooLarge', `a key has at most ${keyBytesMax} bytes; this one has ${length}`)
  }
  const current = entries.get(key)
  if (!isAsExpected(command, current)) return { kind: 'conflict', current: current ?? null }
  const set = (value: Uint8Array): KvRevision => {
    const version = (current?.version ?? 0) + 1
    const createIndex = current?.createIndex ?? index
    const revision = { version, createIndex, modificationIndex: index }
    // A copy, because a view would keep a whole segment of the log in memory.
    entries.set(key, { key, value: new Uint8Array(value), ...revision })
    return revision
  }
  switch (command.kind) {
    case 'put':
    case 'compareAndSet':
      return tooLarge(command.value, 'has') ?? { kind: 'changed', revision: set(command.value) }
    case 'append': {
      const value = concatBytes([current?.value ?? noBytes, command.value])
      return tooLarge(value, 'would have') ?? { kind: 'changed', revision: set(value) }
    }
    case 'increment': {
      const before = current === undefined ? 0 : wholeNumberOf(current.value)
      if (before === null) return kvError('notANumber', 'the value is no whole number below 2^53')
      const value = before + command.by
      if (!Number.isSafeInteger(value)) {
        return kvError('outOfRange', `${before} and ${command.by} make no whole number below 2^53`)
      }
      return { kind: 'incremented', value, revision: set(utf8Encode(String(value))) }
    }
    case 'delete':
      entries.delete(key)
      return { kind: 'deleted', existed: current !== undefined }
    default:
      return unreachable(command)
  }
}

function isAsExpected(command: KvCommand, current: KvEntry | undefined): boolean {
  if (command.kind === 'append' || command.kind === 'increment') return true
  if (command.kind === 'compareAndSet') {
    if (command.expected === null) return current === undefined
    return current !== undefined && bytesEqual(command.expected, current.value)
  }
  const { expected } = command
  if (expected === null) return true
  return expected.kind === 'version'
    ? expected.version === (current?.version ?? 0)
    : expected.modificationIndex === (current?.modificationIndex ?? 0)
}

/** Parses a value as a decimal integer in canonical form. Returns null for anything else. */
function wholeNumberOf(value: Uint8Array): number | null {
  if (value.length === 0 || value.length > 17) return null
  const text = utf8Decode(value)
  const number = Number(text)
  return Number.isSafeInteger(number) && String(number) === text ? number : null
}

function tooLarge({ length }: Uint8Array, verb: string): KvError | null {
  if (length <= valueBytesMax) return null
  const message = `a value has at most ${valueBytesMax} bytes; this one ${verb} ${length}`
  return kvError('valueTooLarge', message)
}

function kvError(code: KvErrorCode, message: string): KvError {
  return { kind: 'error', code, message }
}
