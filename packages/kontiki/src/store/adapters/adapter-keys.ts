/** Code that all adapters share: their keyspace in the store, and the conversion of lifetimes. */
import { OptionError } from '../../base/options.ts'
import type { Keyspace } from '../keys/index.ts'

/** A store, or a keyspace of `store.typed`. Its codec does not matter: adapters store JSON. */
export interface AdapterStore {
  /** Returns the keyspace in which the adapter keeps its keys. */
  typed<Other>(prefix: string, values: (value: unknown) => Other): Keyspace<Other>
}

/** The longest `ttl` that the store accepts. A key with a longer lifetime never expires. */
const ttlMsMax = 36_500 * 86_400_000

/** Returns the keys of an adapter, with JSON values. */
export function adapterKeys(store: AdapterStore, prefix: string): Keyspace {
  if (typeof store?.typed !== 'function') {
    throw new OptionError('store', 'must be the result of connectStore, or of await openStore')
  }
  // With an empty prefix, `clear` would delete the program's other keys.
  if (typeof prefix !== 'string' || prefix === '') {
    throw new OptionError('prefix', "must be a string that is not empty, such as 'cache/'")
  }
  return store.typed(prefix, (value) => value)
}

/** Converts a positive lifetime to the `ttl` option of a put; undefined if it is too long. */
export function ttlFor(ms: number): string | undefined {
  return ms > ttlMsMax ? undefined : `${Math.ceil(ms)}ms`
}
