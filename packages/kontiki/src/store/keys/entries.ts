/** Decodes the store's keys and values for a program, and rejects values that are not valid. */
import { isUtf8 } from 'node:buffer'
import { quoted } from '../../api/settings/index.ts'
import { OptionError } from '../../base/options.ts'
import { type Codec, JsonError, textDecoderOf } from '../../consensus/state-machine/index.ts'
import type { KeyValue } from '../machine/index.ts'
import { textOf } from '../protocol/index.ts'

/** A key with its value. Revisions count the changes of the whole store. */
export interface StoreEntry<Value> {
  /** The key, without the prefix of the keyspace through which it was read. */
  readonly key: string
  /** The decoded value. */
  readonly value: Value
  /** Number of puts since the key was created, including the first. */
  readonly version: number
  /** Revision of the put that created the key. */
  readonly createRevision: number
  /** Revision of the last put. It only increases, so it can serve as a fencing token. */
  readonly modRevision: number
  /** The lease that deletes the key when it ends; 0n if there is none. In JSON it is a string. */
  readonly leaseId: bigint
  /**
   * When the key's `ttl` ends, in milliseconds since 1970. Only `get`, `entries` and `observe`
   * report it. Absent for a key without a `ttl`.
   */
  readonly expiresAt?: number
}

/** Receives the error of a value that cannot be decoded or fails its check, and the value's key. */
type BadValueListener = (error: unknown, key: string) => void

/** Decodes the value of a key. An error of the JSON codec names the key. */
export function decodeValue<Value>(
  values: Codec<Value>,
  key: Uint8Array,
  value: Uint8Array,
): Value {
  try {
    const decodeText = textDecoderOf(values)
    if (decodeText !== undefined) {
      const text = textOf(value)
      if (!text.includes('\ufffd') || isUtf8(value)) return decodeText(text)
    }
    // Copy the bytes, so that the decoded value does not keep their large buffer in memory.
    return values.decode(new Uint8Array(value))
  } catch (error) {
    if (!(error instanceof JsonError)) throw error
    const remedy = 'write JSON, or read it with values: textCodec'
    throw new JsonError(`the value of ${quoted(textOf(key))}: ${error.message}; ${remedy}`)
  }
}

/** Returns a codec that decodes a value as text if `values` rejects it. */
export function withTextFallback<Value>(values: Codec<Value>): Codec<Value> {
  const decode = (bytes: Uint8Array): Value => {
    try {
      return values.decode(bytes)
    } catch {
      return textOf(bytes) as Value
    }
  }
  return { ...values, decode }
}

/** The `toJSON` of entries. Not enumerable, so that an entry still equals a plain object. */
const toJson: PropertyDescriptor = {
  value(this: StoreEntry<unknown>) {
    return { ...this, leaseId: String(this.leaseId) }
  },
  writable: true,
  configurable: true,
}

/** Returns an entry as a program sees it. `key` is its name without the prefix of its keyspace. */
export function decodeEntry<Value>(
  values: Codec<Value>,
  key: string,
  stored: KeyValue,
): StoreEntry<Value> {
  const { createRevision, modRevision, version, leaseId } = stored
  const value = decodeValue(values, stored.key, stored.value)
  const entry = { key, value, createRevision, modRevision, version, leaseId }
  if (stored.expiresAt !== undefined) Object.assign(entry, { expiresAt: stored.expiresAt })
  return Object.defineProperty(entry, 'toJSON', toJson)
}

/** Encodes a value, and throws if the codec returns no bytes, which would be stored wrongly. */
export function encodeStored<Value>(values: Codec<Value>, value: Value): Uint8Array {
  const bytes = values.encode(value)
  if (bytes?.BYTES_PER_ELEMENT === 1 || Array.isArray(bytes)) return bytes
  throw new OptionError('values', 'must be a codec whose encode returns a Uint8Array')
}

/** Like `decodeEntry`, but returns null for a bad value that `onError` has received. */
export function tryDecodeEntry<Value>(
  values: Codec<Value>,
  key: string,
  stored: KeyValue,
  onError: BadValueListener | undefined,
): StoreEntry<Value> | null {
  try {
    return decodeEntry(values, key, stored)
  } catch (error) {
    if (onError === undefined) throw error
    onError(error, key)
    return null
  }
}
