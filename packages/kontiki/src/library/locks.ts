/**
 * Locks, elections and periodic tasks. Each client that wants a lock puts a key below the lock's
 * name, with a lease. The oldest key has the lock, and the others wait until all keys before theirs
 * are deleted. In an election, the value of the key is the name of the candidate. The keys are
 * those of etcd's Go package `concurrency`, so programs in both languages can share them.
 */
import { noBytes, utf8Encode } from '../base/bytes.ts'
import { KontikiError, type KontikiErrorCode } from '../client/index.ts'
import { keysWithPrefix, wholeRange } from '../store/index.ts'
import type { QuerySettings } from './operations.ts'
import type { Keyspace } from './store.ts'
import {
  bytesOf,
  firstOf,
  type Lease,
  putOf,
  type StoreConnection,
  StoreError,
  textOf,
} from './store-connection.ts'

/** What the holder of a lock needs to know. */
export interface HeldLock {
  /**
   * Increases each time the lock is acquired. Send it to the systems that the lock protects, so
   * that they can refuse requests with a lower one.
   */
  readonly fencingToken: number
  /** Aborts if the lock is lost, for example because this process was paused for too long. */
  readonly signal: AbortSignal
}

/** Settings of `lock`. */
export interface LockSettings {
  /** The lock is released after this time if its process fails. Default: `10s`. */
  readonly ttl?: number | string
  /** Stops waiting for the lock. */
  readonly signal?: AbortSignal
}

/** Runs an action while this client holds a lock. */
export async function holdLock<Result>(
  connection: StoreConnection,
  name: string,
  action: (lock: HeldLock) => Promise<Result> | Result,
  settings: LockSettings,
): Promise<Result> {
  const { fencingToken, lease } = await acquire(connection, name, noBytes, settings)
  try {
    return await action({ fencingToken, signal: lease.signal })
  } finally {
    await lease.close()
  }
}

/** Waits until this client has the oldest key below a name. It is deleted with the lease. */
async function acquire(
  connection: StoreConnection,
  name: string,
  value: Uint8Array,
  { ttl = '10s', signal }: LockSettings,
): Promise<{ readonly fencingToken: number; readonly lease: Lease }> {
  for (;;) {
    signal?.throwIfAborted()
    const lease = await connection.lease(ttl, signal === undefined ? {} : { signal })
    try {
      const key = bytesOf(`${name}/${lease.id.toString(16)}`)
      const { revision: fencingToken } = await connection.put(putOf(key, value, lease.id))
      const ended = signal === undefined ? lease.signal : firstOf(lease.signal, signal)
      await waitForEarlier(connection, bytesOf(`${name}/`), fencingToken, ended)
      return { fencingToken, lease }
    } catch (error) {
      const isLost = lease.signal.aborted
      await lease.close()
      // This process was too slow to keep the lease. It waits again, behind the others.
      if (!isLost || signal?.aborted === true) throw error
    }
  }
}

/** Waits until no key with this prefix was created before `revision`. */
export async function waitForEarlier(
  connection: StoreConnection,
  prefix: Uint8Array,
  revision: number,
  signal: AbortSignal,
): Promise<void> {
  const last = { limit: 1, sortBy: 'createRevision', descending: true } as const
  const keys = keysWithPrefix(prefix)
  const earlier = { ...wholeRange, ...last, keys, maxCreateRevision: revision - 1 }
  for (;;) {
    const found = await connection.range(earlier, { signal, timeoutMs: Infinity })
    const [entry] = found.entries
    if (entry === undefined) return
    await connection.changed({ kind: 'key', key: entry.key }, found.revision, signal)
  }
}

/** Settings of `campaign` and `run`. */
export interface CampaignSettings extends LockSettings {
  /**
   * The name that other clients see if this one is elected. Default: the id of its server or, after
   * `connectStore`, the name of the machine and the number of the process.
   */
  readonly candidate?: string
}

/** The leadership of this client, returned by `campaign`. */
export interface Leadership extends HeldLock {
  /** Ends the leadership. The candidate that has waited longest is elected. */
  resign(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

/** The leader of an election, as all clients see it. */
export interface ElectedLeader {
  readonly candidate: string
  /** The fencing token of the leader. Each leader has a higher one than those before it. */
  readonly fencingToken: number
}

/** An election among the clients of a store, returned by `store.election`. */
export class Election {
  readonly #connection: StoreConnection
  readonly #name: string

  /** Use `store.election`. */
  constructor(connection: StoreConnection, name: string) {
    this.#connection = connection
    this.#name = name
  }

  /**
   * Waits until this client is elected, however long that takes. It remains the leader until it
   * resigns, or until the signal of its leadership aborts.
   *
   * @example
   * ```ts
   * const { signal, resign } = await store.election('scheduler').campaign()
   * while (!signal.aborted) await scheduleNext({ signal })
   * await resign()
   * ```
   */
  async campaign(settings: CampaignSettings = {}): Promise<Leadership> {
    const { candidate = this.#connection.name } = settings
    const { fencingToken, lease } = await patiently(this.#connection, settings.signal, () => {
      return acquire(this.#connection, this.#name, utf8Encode(candidate), settings)
    })
    const resign = () => lease.close()
    return { fencingToken, signal: lease.signal, resign, [Symbol.asyncDispose]: resign }
  }

  /**
   * Runs an action while this client is the leader, and then resigns. If it loses the leadership
   * before the action ends, it waits until it is elected again, and runs the action again. The
   * signal of the action aborts if the leadership is lost, and with the signal in the settings.
   *
   * @example
   * ```ts
   * await store.election('scheduler').run(async ({ fencingToken, signal }) => {
   *   while (!signal.aborted) await scheduleNext({ fencingToken, signal })
   * })
   * ```
   */
  async run<Result>(
    action: (leadership: HeldLock) => Promise<Result> | Result,
    settings: CampaignSettings = {},
  ): Promise<Result> {
    for (;;) {
      const { fencingToken, signal: lost, resign } = await this.campaign(settings)
      const signal = settings.signal === undefined ? lost : firstOf(lost, settings.signal)
      try {
        const result = await action({ fencingToken, signal })
        if (!lost.aborted) return result
      } catch (error) {
        if (!lost.aborted) throw error
      } finally {
        await resign()
      }
    }
  }

  /**
   * Resolves with the present leader, or with null if there is none.
   *
   * @example
   * ```ts
   * const leader = await store.election('scheduler').leader()
   * console.log(leader?.candidate ?? 'no leader')
   * ```
   */
  async leader(settings?: QuerySettings): Promise<ElectedLeader | null> {
    return (await this.#read(settings)).leader
  }

  /**
   * Reports the present leader, and then each new one. Null means that there is none. If leaders
   * change quickly, some are left out, but never the last one.
   *
   * @example
   * ```ts
   * for await (const leader of store.election('scheduler').observe({ signal })) {
   *   console.log(leader?.candidate ?? 'no leader')
   * }
   * ```
   */
  async *observe(
    settings: { readonly signal?: AbortSignal } = {},
  ): AsyncGenerator<ElectedLeader | null, void> {
    const signal = this.#connection.endOf(settings.signal)
    let reported: number | null = null
    for (;;) {
      signal.throwIfAborted()
      const { leader, key, revision, modRevision } = await patiently(
        this.#connection,
        settings.signal,
        () => this.#read({ signal }),
      )
      if (modRevision !== reported) yield leader
      reported = modRevision
      // Another candidate can only be elected once the leader's key is deleted.
      const keys = key === null ? this.#candidates : ({ kind: 'key', key } as const)
      await this.#connection.changed(keys, revision, signal)
    }
  }

  get #candidates() {
    return keysWithPrefix(bytesOf(`${this.#name}/`))
  }

  async #read(settings?: QuerySettings) {
    const first = { keys: this.#candidates, limit: 1, sortBy: 'createRevision' } as const
    const found = await this.#connection.range({ ...wholeRange, ...first }, settings)
    const [entry] = found.entries
    const { revision } = found
    if (entry === undefined) return { leader: null, key: null, revision, modRevision: 0 }
    const { key, createRevision: fencingToken, modRevision } = entry
    return { leader: { candidate: textOf(entry.value), fencingToken }, key, revision, modRevision }
  }
}

/** One run of a periodic task, which no other client of the store gets. */
export interface Slot extends HeldLock {
  /** When the slot began: a multiple of the interval since 1970, in UTC. */
  readonly time: Date
}

/** Settings of `every`. */
export interface EverySettings {
  /** Ends the repetition, and aborts the signal of a running task. */
  readonly signal?: AbortSignal
  /** Called with the error of a failed run. Default: the error becomes a warning of the process. */
  readonly onError?: (error: unknown) => void
}

interface PeriodicTask {
  readonly name: string
  readonly intervalMs: number
  readonly task: (slot: Slot) => unknown
}

/**
 * If the last run is recorded for a time further ahead than this, the clock of its server was
 * wrong. Then the record is ignored, so that it cannot prevent all runs until that time.
 */
const clockErrorMaxMs = 60_000

/** Runs a task once in each slot. `slots` has the time of the last slot, by the task's name. */
export async function runEvery(
  connection: StoreConnection,
  slots: Keyspace<string>,
  { name, intervalMs, task }: PeriodicTask,
  { signal: stopped, onError = warn }: EverySettings,
): Promise<void> {
  const ended = connection.endOf(stopped)
  const slotAt = (ms: number): number => ms - (ms % intervalMs)
  /** The beginning of the last slot that this client has tried to get. */
  let triedMs = 0
  const runOnce = async (lock: HeldLock): Promise<void> => {
    const now = connection.runtime.date()
    triedMs = slotAt(now)
    const time = new Date(triedMs)
    const last = await slots.get(name)
    const lastMs = last === null ? Number.NaN : Date.parse(last.value)
    if (lastMs >= time.getTime() && lastMs <= now + clockErrorMaxMs) return
    // A client that was paused may have lost the lock, so the record decides.
    const { succeeded, revision } = await slots.transaction({
      if: [{ key: name, modRevision: last?.modRevision ?? 0 }],
      do: [{ put: name, value: time.toISOString() }],
    })
    if (!succeeded) return
    const signal = firstOf(lock.signal, ended)
    try {
      await task({ time, fencingToken: revision, signal })
    } catch (error) {
      if (!signal.aborted) onError(error)
    }
  }
  while (!ended.aborted) {
    triedMs = slotAt(connection.runtime.date())
    try {
      await patiently(connection, stopped, () => {
        return holdLock(connection, `every/${name}`, runOnce, { signal: ended })
      })
    } catch (error) {
      // A member refuses requests before it has finished closing.
      if (error instanceof KontikiError && error.code === 'CLOSED') return
      // A full store can have space again in the next slot.
      if (!ended.aborted) onError(error)
    }
    // If another slot has begun in the meantime, it is not left out.
    const now = connection.runtime.date()
    if (slotAt(now) !== triedMs) continue
    await connection.sleep(triedMs + intervalMs - now, ended).catch(() => {})
  }
}

function warn(error: unknown): void {
  process.emitWarning(error instanceof Error ? error : String(error))
}

/** After these errors, an attempt can succeed later. */
const temporary: ReadonlySet<KontikiErrorCode> = new Set([
  'TIMEOUT',
  'ABORTED',
  'OVERLOADED',
  'SESSION_EXPIRED',
  'ANSWER_LOST',
  'UNREACHABLE',
  'DISK_FULL',
])

const retryMs = 100

/**
 * Repeats an attempt while the cluster has no leader, or after a lease or the history has ended
 * because of that. Throws the reason of the signal if it aborts.
 */
export async function patiently<Result>(
  connection: StoreConnection,
  signal: AbortSignal | undefined,
  attempt: () => Promise<Result>,
): Promise<Result> {
  const ended = connection.endOf(signal)
  for (;;) {
    ended.throwIfAborted()
    try {
      await connection.ready({ signal: ended })
      return await attempt()
    } catch (error) {
      ended.throwIfAborted()
      const isTemporary =
        error instanceof StoreError
          ? error.code === 'leaseNotFound' || error.code === 'compacted'
          : error instanceof KontikiError && temporary.has(error.code)
      if (!isTemporary) throw error
    }
    await connection.sleep(retryMs, ended)
  }
}
