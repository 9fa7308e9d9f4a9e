/**
 * The wall-clock time on the leader. Keys expire only by the timestamps in the log. So the leader
 * adds a timestamp to commands, and delays a read of expired keys until a command has deleted them.
 */
import type { Milliseconds } from '../../consensus/raft/index.ts'
import { splitPrincipal } from './access-encoding.ts'
import { decodeStoreQuery, isStoreRequest } from './encoding.ts'
import type { Expiries } from './expiries.ts'
import type { KeyRange, KeyValue, List, Operation, RangeResult, StoreQuery } from './requests.ts'
import { hasTimestampPrefix, withTimestamp } from './timestamps.ts'

export class ExpiryClock {
  /** Returns the milliseconds since 1970. Null without a `StoreUpkeep`; keys then never expire. */
  wallClock: (() => Milliseconds) | null = null
  /** Called when a read begins to wait. The upkeep then proposes the command `expire`. */
  onWaiting: () => void = () => {}
  readonly #expiries: () => Expiries
  /** The timestamp that was last added to a command that needed one. */
  #lastStampMs: Milliseconds = 0

  /** `expiries` is a function, because restoring a snapshot replaces the object. */
  constructor(expiries: () => Expiries) {
    this.#expiries = expiries
  }

  /** Whether a key has expired, and is not deleted yet. */
  get hasOverdueKeys(): boolean {
    const expiries = this.#expiries()
    return expiries.size > 0 && this.wallClock !== null && expiries.nextDateMs <= this.wallClock()
  }

  /**
   * Adds a timestamp to a command that requests one, and to every command while keys may have
   * expired. That includes the time while timestamped entries after `appliedDateMs` are unapplied
   * here, because a follower may already have confirmed their keys to a client.
   */
  stamp(bytes: Uint8Array, appliedDateMs: Milliseconds): Uint8Array {
    if (this.wallClock === null) return bytes
    const [, command] = splitPrincipal(bytes)
    const mayBeOverdue = this.#lastStampMs > appliedDateMs || this.hasOverdueKeys
    if (hasTimestampPrefix(command)) this.#lastStampMs = Math.floor(this.wallClock())
    else if (!mayBeOverdue || !isStoreRequest(command)) return bytes
    return withTimestamp(
      bytes.subarray(0, bytes.length - command.length),
      command,
      this.wallClock(),
    )
  }

  /** Adds each key's `expiresAt`, and the current time, to a result, in place. */
  withExpiries<Entries extends List<KeyValue>>(
    result: RangeResult<Entries>,
  ): RangeResult<Entries | KeyValue[]> {
    const expiries = this.#expiries()
    if (expiries.isEmpty || this.wallClock === null) return result
    const entries: KeyValue[] = []
    for (const entry of result.entries) {
      const expiresAt = expiries.expiryOf(entry.key)
      entries.push(expiresAt === Infinity ? entry : Object.assign(entry, { expiresAt }))
    }
    if (entries.every(({ expiresAt }) => expiresAt === undefined)) return result
    return Object.assign(result, { entries, dateMs: Math.max(0, Math.floor(this.wallClock())) })
  }

  /** Returns null if a query reads no expired key, or else a test for the end of its wait. */
  delay(bytes: Uint8Array): (() => boolean) | null {
    const { wallClock } = this
    if (wallClock === null || !this.hasOverdueKeys) return null
    const query = decodeStoreQuery(splitPrincipal(bytes)[1])
    const askedAtMs = wallClock()
    const isOverdue = (keys: KeyRange): boolean => this.#expiries().hasOverdue(keys, askedAtMs)
    if (query === null || !rangesReadBy(query).some(isOverdue)) return null
    this.onWaiting()
    // Keys that expire later do not prolong the wait. Neither does a clock that is set back.
    return () => this.#expiries().nextDateMs > Math.min(askedAtMs, wallClock())
  }
}

/** Whether a client's command, with its sender, is valid only with a timestamp. */
export function asksForTimestamp(bytes: Uint8Array): boolean {
  return hasTimestampPrefix(splitPrincipal(bytes)[1])
}

/** Returns the keys whose current state a query reads. */
function rangesReadBy(query: StoreQuery | Operation): KeyRange[] {
  if (query.kind === 'range' || query.kind === 'page') return query.revision > 0 ? [] : [query.keys]
  if (query.kind !== 'transaction') return []
  const operations = [...query.success, ...query.failure]
  return [...query.conditions.map(({ keys }) => keys), ...operations.flatMap(rangesReadBy)]
}
