/**
 * `store.lock` and `store.election`. Both wait in a {@link LockQueue} with a lease.
 * The value of a lock's key describes its process. In an election, it is the candidate's name.
 */

import { type QuerySettings, queryOptions, withAnySignal } from '../../api/calls/index.ts'
import { paceMethods } from '../../api/runtime/index.ts'
import { quoted } from '../../api/settings/index.ts'
import { utf8Encode } from '../../base/bytes.ts'
import { copyError, withSubject } from '../../base/errors.ts'
import { knownOptions, OptionError } from '../../base/options.ts'
import {
  LockBusyError,
  LockLostError,
  type StoreConnection,
  waitForChange,
  withRetry,
} from '../connection/index.ts'
import { StoreError, textOf } from '../protocol/index.ts'
import { lazyIteration } from '../watches/index.ts'
import { encodeHolder, ownLockHolder } from './holder.ts'
import { acquire, type HeldLocks, type LockSettings, lockQueueOf } from './lock-acquisition.ts'

export type { HeldLocks, LockSettings }
export { LockBusyError, LockLostError }

/** What the holder of a lock needs to know. */
export interface HeldLock {
  /**
   * Increases each time the lock is acquired. Send it to the systems that the lock protects, so
   * that they can refuse requests with a lower one.
   */
  readonly fencingToken: number
  /** Aborts if the lock is lost: its key was deleted, or its lease was not renewed in time. */
  readonly signal: AbortSignal
}

/** What the action of a lock or an election receives. */
export interface LockHandle extends HeldLock {
  /**
   * Returns whether this process still holds the lock, as far as it can know without a request. It
   * reads the clock, so it notices a pause of the process before the signal has aborted.
   */
  readonly isHeld: () => boolean
}

/** The most locks in one call. A transaction may have 128 operations, and each lock takes two. */
const namesMax = 64

/** Whether a value, such as a record's id, converts to a string that identifies it. */
function hasMeaningfulString(name: unknown): boolean {
  if (name == null || typeof name === 'function' || Array.isArray(name)) return false
  if (typeof name === 'number') return Number.isFinite(name)
  return typeof name.toString === 'function' && !String(name).startsWith('[object ')
}

function checkedName(what: string, name: unknown): string {
  if (typeof name === 'string') return name
  if (hasMeaningfulString(name)) return String(name)
  throw new OptionError(`the name of ${what}`, `must be a string; it is ${quoted(name)}`)
}

function checkedNames(given: unknown): string[] {
  const list: readonly unknown[] = Array.isArray(given) ? given : [given]
  const names = [...new Set(Array.from(list, (name) => checkedName('a lock', name)))]
  if (names.length > 0 && names.length <= namesMax) return names
  throw new OptionError('a list of locks', `must have 1 to ${namesMax} names, not ${names.length}`)
}

function checkAction(action: unknown): void {
  if (typeof action === 'function') return
  throw new OptionError('action', `must be a function; it is ${quoted(action)}`)
}

const leaseKey = Symbol('lease')

/**
 * The lazy `signal` getter, shared by all lock handles. V8 would put a getter per handle in the old
 * generation, where it would keep the lock's objects alive until a full garbage collection.
 */
const lazySignalProperty: PropertyDescriptor = {
  get(this: { [leaseKey]: HeldLocks['lease'] }): AbortSignal {
    return this[leaseKey].signal
  },
  set(value: unknown) {
    Object.defineProperty(this, 'signal', { value, writable: true })
  },
  enumerable: true,
  configurable: true,
}

function handleFor({ revision, lease }: HeldLocks): LockHandle {
  const isHeld = (): boolean => lease.isValid
  const handle = Object.defineProperty({ fencingToken: revision, isHeld }, leaseKey, {
    value: lease,
  })
  return Object.defineProperty(handle, 'signal', lazySignalProperty) as LockHandle
}

/** Implements `store.lock`. It rejects if the lock was lost before the action returned. */
export function runLocked<Result>(
  connection: StoreConnection,
  given: string | readonly string[],
  action: (lock: LockHandle) => Promise<Result> | Result,
  settings: LockSettings,
): Promise<Result> {
  const run = (onAcquired?: () => void) =>
    acquireAndRun(connection, given, action, settings, onAcquired)
  return connection.spans?.lock(run) ?? run()
}

async function acquireAndRun<Result>(
  connection: StoreConnection,
  given: string | readonly string[],
  action: (lock: LockHandle) => Promise<Result> | Result,
  options: LockSettings,
  onAcquired?: () => void,
): Promise<Result> {
  const settings = knownOptions('lock', options, ['ttl', 'signal', 'wait'])
  const names = checkedNames(given)
  checkAction(action)
  let held: HeldLocks
  try {
    held = await acquire(connection, names, encodeHolder(ownLockHolder(connection)), settings, true)
  } catch (error) {
    if (error instanceof LockBusyError) throw copyError(error)
    if (error === settings.signal?.reason) throw error
    throw withSubject(error, `lock ${names.map(quoted).join(', ')}`)
  }
  onAcquired?.()
  const { result, seemsKept } = await connection.leases.holding(held.lease, async () => {
    const result = await action(handleFor(held))
    // While the lease is valid, no extra read is needed: the release checks that the keys exist.
    return { result, seemsKept: held.seemsKept() || (await held.wasKept()) }
  })
  if (seemsKept && !held.wasGoneAtRelease()) return result
  throw new LockLostError(names, result)
}

/** Runs an action with a lock. The action receives its key and lease, and handles their loss. */
export async function holdLock<Result>(
  connection: StoreConnection,
  name: string,
  action: (lock: LockHandle, held: HeldLocks) => Promise<Result> | Result,
  settings: LockSettings,
): Promise<Result> {
  const held = await acquire(connection, [name], encodeHolder(ownLockHolder(connection)), settings)
  return await connection.leases.holding(held.lease, () => action(handleFor(held), held))
}

/** Settings of `campaign` and `run`. */
export interface CampaignSettings extends Omit<LockSettings, 'wait'> {
  /**
   * The name that other clients see if this one is elected. Default: the id of its server or, after
   * `connectStore`, the name of the host and the number of the process.
   */
  readonly candidate?: string | undefined
}

/** Interval at which `run` campaigns again while the store is full. */
const noSpaceRetryMs = 1000

const campaignOptions = ['ttl', 'signal', 'candidate'] as const

/** The leadership of this client, returned by `campaign`. */
export interface Leadership extends LockHandle {
  /** Ends the leadership. The candidate that has waited longest is elected. */
  resign(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

/** The leader of an election, as all clients see it. */
export interface ElectedLeader {
  /** The leader's name: the `candidate` setting of its campaign, or that setting's default. */
  readonly candidate: string
  /** The fencing token of the leader. Each leader has a higher one than those before it. */
  readonly fencingToken: number
}

/** An election among the clients of a store, returned by `store.election`. */
export class Election {
  readonly #connection: StoreConnection
  readonly #name: string

  static {
    paceMethods(Election.prototype, (self) => self.#connection.runtime)
  }

  /** Use `store.election`. */
  constructor(connection: StoreConnection, name: string) {
    this.#connection = connection
    const isPath = Array.isArray(name) && name.length > 0 && name.every(hasMeaningfulString)
    this.#name = checkedName('an election', isPath ? String(name) : name)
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
    const known = knownOptions('campaign', settings, campaignOptions)
    const held = await this.#waitUntilElected(known)
    const resign = () => held.lease.close()
    return { ...handleFor(held), resign, [Symbol.asyncDispose]: resign }
  }

  /**
   * Runs an action while this client is the leader, and then resigns. If it loses the leadership
   * before the action ends, it waits until it is elected again, and runs the action again. The
   * signal of the action aborts if the leadership is lost, and with the signal in the settings.
   * If the store is full, it emits a process warning and waits for space.
   *
   * @example
   * ```ts
   * await store.election('scheduler').run(async ({ fencingToken, signal }) => {
   *   while (!signal.aborted) await scheduleNext({ fencingToken, signal })
   * })
   * ```
   */
  async run<Result>(
    action: (leadership: LockHandle) => Promise<Result> | Result,
    settings: CampaignSettings = {},
  ): Promise<Result> {
    const known = knownOptions('run', settings, campaignOptions)
    checkAction(action)
    for (;;) {
      const held = await this.#waitUntilElected(known).catch((error) => {
        if (!(error instanceof StoreError && error.code === 'noSpace')) throw error
        const connection = this.#connection
        connection.runtime.warn?.(
          'KONTIKI_ELECTION_BLOCKED',
          `this candidate cannot enter the election ${quoted(this.#name)} while the store is ` +
            'full, and waits for space: delete keys, or raise the quota',
        )
        return connection.until(known.signal, (ended) => connection.sleep(noSpaceRetryMs, ended))
      })
      if (!held) continue
      const { lease } = held
      const outcome = await withAnySignal([lease.signal, known.signal], (signal) => {
        return this.#connection.leases.holding(lease, async () => {
          try {
            const result = await action({ ...handleFor(held), signal })
            if (lease.signal.aborted) return null
            if (await held.wasKept()) return { result }
          } catch (error) {
            if (lease.isValid) throw error
          }
          return null
        })
      })
      if (outcome !== null) return outcome.result
    }
  }

  /**
   * Resolves with the current leader, or with null if there is none.
   *
   * @example
   * ```ts
   * const leader = await store.election('scheduler').leader()
   * console.log(leader?.candidate ?? 'no leader')
   * ```
   */
  async leader(settings: QuerySettings = {}): Promise<ElectedLeader | null> {
    return (await this.#readLeader(knownOptions('leader', settings, queryOptions))).leader
  }

  /**
   * Reports the current leader, and then each new one. Null means that there is none. If leaders
   * change quickly, some are left out, but never the last one.
   *
   * @example
   * ```ts
   * for await (const leader of store.election('scheduler').observe({ signal })) {
   *   console.log(leader?.candidate ?? 'no leader')
   * }
   * ```
   */
  observe(
    settings: { readonly signal?: AbortSignal | undefined } = {},
  ): AsyncGenerator<ElectedLeader | null, void> {
    return lazyIteration(
      () => knownOptions('observe', settings, ['signal']),
      (_, signal) => this.#observe(signal),
    )
  }

  async *#observe(signal: AbortSignal): AsyncGenerator<ElectedLeader | null, void> {
    let reported = { modRevision: -1, history: this.#connection.history }
    for (let isFirst = true; ; isFirst = false) {
      const read = (ended: AbortSignal) => this.#readLeader({ signal: ended })
      const { leader, key, revision, modRevision } = await withRetry(this.#connection, signal, read)
      const { history } = this.#connection
      if (modRevision !== reported.modRevision || reported.history.aborted) yield leader
      reported = { modRevision, history }
      // Another candidate can only be elected once the leader's key is deleted.
      const keys = key === null ? this.#queue.keys : ({ kind: 'key', key } as const)
      if (history.aborted) continue
      await waitForChange(this.#connection, keys, revision, { signal, isFirst })
    }
  }

  get #queue() {
    return lockQueueOf(this.#connection, this.#name)
  }

  async #waitUntilElected(settings: CampaignSettings): Promise<HeldLocks> {
    const { candidate = this.#connection.name, signal } = settings
    const value = utf8Encode(checkedName('a candidate', candidate))
    try {
      return await withRetry(this.#connection, signal, () => {
        return acquire(this.#connection, [this.#name], value, settings)
      })
    } catch (error) {
      throw error === signal?.reason ? error : withSubject(error, `election ${quoted(this.#name)}`)
    }
  }

  async #readLeader(settings: QuerySettings) {
    const { entry, revision } = await this.#queue.holder(settings)
    if (entry === undefined) return { leader: null, key: null, revision, modRevision: 0 }
    const { key, createRevision: fencingToken, modRevision } = entry
    return { leader: { candidate: textOf(entry.value), fencingToken }, key, revision, modRevision }
  }
}
