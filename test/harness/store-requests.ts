/** Short forms of the store's requests, with keys and values as text. */
import { utf8Decode, utf8Encode } from 'kontiki/internal/base/bytes.js'
import {
  defaultRange,
  type KeyRange,
  keysWithPrefix,
  type Operation,
  type PutRequest,
  type RangeRequest,
  type StoreCommand,
  type StoreMachine,
  type StoreResult,
} from 'kontiki/internal/store/machine/index.js'

export const text = (bytes: Uint8Array): string => utf8Decode(bytes) as string
export const key = (name: string): KeyRange => ({ kind: 'key', key: utf8Encode(name) })
export const prefix = (name: string): KeyRange => keysWithPrefix(utf8Encode(name))

export function put(name: string, value = '', more: Partial<PutRequest> = {}): PutRequest {
  const [key, bytes] = [utf8Encode(name), utf8Encode(value)]
  return { kind: 'put', key, value: bytes, leaseId: 0n, withPrevious: false, ...more }
}

export function remove(keys: KeyRange): Operation & { readonly kind: 'delete' } {
  return { kind: 'delete', keys, withPrevious: false }
}

export function range(keys: KeyRange, options: Partial<RangeRequest> = {}): RangeRequest {
  return { ...defaultRange, keys, ...options }
}

/** Executes commands, and returns the result of the last one. */
export function run(machine: StoreMachine, ...commands: readonly StoreCommand[]): StoreResult {
  const results = commands.map((command) => machine.execute(command, 1))
  return results.at(-1) as StoreResult
}

/** The keys in a range with their values, like `a=1 b=2`; or the code of the error. */
export function read(
  machine: StoreMachine,
  keys: KeyRange = prefix(''),
  options: Partial<RangeRequest> = {},
): string {
  const result = machine.answer(range(keys, options))
  if (result.kind !== 'range') return result.kind === 'error' ? result.code : result.kind
  return result.entries.map((entry) => `${text(entry.key)}=${text(entry.value)}`).join(' ')
}
