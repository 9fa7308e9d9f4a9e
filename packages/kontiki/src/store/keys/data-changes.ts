/** Leaves the keys of locks, elections, tasks and queues out of the changes of a watch. */
import { latin1Decode, noBytes } from '../../base/bytes.ts'
import { defineLimit } from '../../base/limits.ts'
import type { Codec } from '../../consensus/state-machine/index.ts'
import { isInternal, mayBeCandidate, type StoreConnection, withRetry } from '../connection/index.ts'
import { defaultRange, isReserved, type KeyRange, type KeyValue } from '../machine/index.ts'
import { StoreError } from '../protocol/index.ts'

/** This many keys are read at a time, without their values. */
const pageSize = defineLimit('watch.pageSize', 10_000, 1)

/** The filter of one watch. It must see each change of the watch, in their order. */
export class DataFilter {
  readonly #connection: StoreConnection
  readonly #keys: KeyRange
  readonly #valueCodec: Codec<unknown>
  /** The existing keys of locks and elections. A deletion alone does not show the kind of key. */
  readonly #lockKeys = new Set<string>()
  /** Whether `#lockKeys` includes the keys from before the watch began. */
  #hasAllLockKeys = false

  constructor(connection: StoreConnection, keys: KeyRange, values: Codec<unknown>) {
    this.#connection = connection
    this.#keys = keys
    this.#valueCodec = values
  }

  /** Whether a change is to the program's own data. Null if only `wasData` can tell. */
  isData(change: KeyValue): boolean | null {
    const { key, createRevision } = change
    if (isReserved(key)) return false
    if (createRevision !== 0 && isInternal(change, this.#valueCodec)) {
      this.#lockKeys.add(latin1Decode(key))
      return false
    }
    if (this.#wasCandidate(key)) return createRevision !== 0
    return createRevision !== 0 || this.#hasAllLockKeys || !mayBeCandidate(key) ? true : null
  }

  /** Reads whether a deleted key was the program's own data. */
  async wasData({ key, modRevision }: KeyValue, signal: AbortSignal): Promise<boolean> {
    await this.#loadLockKeys(modRevision - 1, signal)
    return !this.#wasCandidate(key)
  }

  #wasCandidate(key: Uint8Array): boolean {
    return this.#lockKeys.size > 0 && this.#lockKeys.delete(latin1Decode(key))
  }

  /** Loads all lock keys in one scan. Otherwise each deleted key with a hex suffix needs a read. */
  #loadLockKeys(revision: number, ended: AbortSignal): Promise<void> {
    const connection = this.#connection
    const range = { ...defaultRange, keys: this.#keys, revision, limit: pageSize(), keysOnly: true }
    return withRetry(connection, ended, async (signal) => {
      try {
        for await (const { key, leaseId } of connection.entries(range, () => ({ signal }))) {
          if (isReserved(key) || !isInternal({ key, leaseId, value: noBytes }, this.#valueCodec))
            continue
          const whole = { ...defaultRange, keys: { kind: 'key', key }, revision } as const
          const [entry] = (await connection.range(whole, { signal })).entries
          if (entry && isInternal(entry, this.#valueCodec)) this.#lockKeys.add(latin1Decode(key))
        }
        this.#hasAllLockKeys = true
      } catch (error) {
        // If the revision is compacted, the watch reports the deletion: the key may be user data.
        if (!(error instanceof StoreError && error.code === 'compacted')) throw error
      }
    })
  }
}
