/** What the parts of a store share: requests to the cluster, their time, and its end. */
import { randomBytes } from 'node:crypto'
import { hostname } from 'node:os'
import { BusyMap } from '../base/busy-map.ts'
import { concatBytes, utf8Encode } from '../base/bytes.ts'
import { OptionError } from '../base/options.ts'
import { parseDuration } from '../base/quantities.ts'
import { StepQueue, type Steps } from '../base/steps.ts'
import { defaultClientOptions, KontikiError, type Outcome } from '../client/index.ts'
import type {
  ByteClient,
  OperationSettings,
  ProposeSettings,
  QuerySettings,
} from '../library/index.ts'
import {
  type CallClock,
  onAbort,
  realClock,
  sleep,
  timerMsMax,
  waitAtMost,
  warnOnce,
  withFirstOf,
} from '../library/index.ts'
import type { LogIndex } from '../raft/index.ts'
import {
  decodeStoreResult,
  defaultOperationsMax,
  encodeStoreRequest,
  type IncrementRequest,
  type KeyRange,
  type KeyValue,
  type ListedResult,
  leasePageMax,
  type PageRequest,
  type PutRequest,
  problemOf,
  type RangeRequest,
  type RangeResult,
  type StoreCommand,
  type StoreMachine,
  type StoreQuery,
  type StoreResult,
  withArrays,
} from '../store/index.ts'
import { StoreError } from './errors.ts'
import { IncrementBatches } from './increment-batches.ts'
import { lockLeaseId } from './internal-keys.ts'
import { Lease } from './lease.ts'
import { confirmationMsMax, LocalReads, type ReadingMember } from './local-reads.ts'
import { PutBatches, type PutCaller } from './put-batches.ts'
import { type Grant, needsRenewal, SpareLeases } from './spare-leases.ts'
import { WatchBeginnings } from './watch-beginnings.ts'

/** The longest request: a value of 1.5 MiB with its key, as in etcd. */
export const requestBytesMax: number = 1.5 * 1024 * 1024

/** After a server of an earlier release has refused to read expiries, none are read so long. */
const noExpiriesMs = 1000

/** How long `close` waits for the holders of locks, whose signals it has aborted. */
const holdersMs = 5000

/** How long `close` waits for the revocation of the leases. Otherwise they expire. */
const revocationsMs = 1000

/** The clocks and random numbers of a store's client. Simulated clusters have their own. */
export interface StoreRuntime extends CallClock {
  /** Milliseconds since 1970. */
  date(): number
  leaseId(): bigint
  /** The process, which the keys of its locks name. A simulated program has none. */
  readonly instance?: { readonly host: string; readonly pid: number }
}

const nodeRuntime: StoreRuntime = {
  ...realClock,
  date: () => Date.now(),
  leaseId: randomLeaseId,
  instance: { host: hostname(), pid: process.pid },
}

/** The lock or election that a lease is for. */
export interface LockOfLease {
  /** A renewal counts only if this resolves too. The code `leaseNotFound` ends the lease. */
  confirm(timeoutMs: number): Promise<void>
  /**
   * Deletes the keys of the lease, in place of a revocation. Resolves with true if no key is left,
   * and no command that would put one is on its way. Another lock can then use the lease.
   */
  readonly release?: (() => Promise<boolean>) | undefined
  /** Called when the lease is closed or lost. */
  stopped(): void
  /** If true, the lock gets a new lease even if there is a spare one. */
  readonly needsGrant: boolean
}

/** How a store reaches its cluster: through a member in this process, or as a client. */
export abstract class StoreConnection {
  /** The name of this client in elections, unless it chooses another one. */
  abstract readonly name: string
  readonly runtime: StoreRuntime
  /** Maximum number of conditions, and of operations in each branch, of a transaction. */
  readonly operationsMax: number
  /** The default timeout of a request. It also limits calls that make several requests. */
  timeoutMs: number = defaultClientOptions.timeoutMs
  /** Reports a request that another call has sent for this one too. Null without telemetry. */
  reportShared: ((kind: string, sent: Promise<unknown>) => void) | null = null
  /** Null unless the store's member runs in this thread. */
  #localReads: LocalReads | null = null
  readonly #client: ByteClient
  readonly #closed = new AbortController()
  readonly #batches = new PutBatches({
    soon: (send) => this.soon(send),
    propose: async (command, settings) => {
      const result = resultOf(await this.#client.propose(command, settings), 'unknown')
      return result.kind === 'batch' ? result.outcomes : unexpected(result)
    },
    answer: (caller, outcome) => {
      if (typeof outcome === 'number') {
        this.answered(outcome)
        caller.resolve(outcome)
      } else caller.reject(new StoreError(outcome))
    },
  })
  readonly #increments = new IncrementBatches({
    soon: (send) => this.soon(send),
    propose: async (command, settings) => {
      const result = await this.#propose(command, settings, unexpected)
      return result.kind === 'sum' ? result.sum : unexpected(result)
    },
  })
  protected readonly beginnings: WatchBeginnings = new WatchBeginnings()
  /** The leases that may still exist. Those of locks are mapped to the end of their use. */
  readonly #leases = new BusyMap<Lease, Promise<unknown> | null>()
  readonly #spares = new SpareLeases()
  readonly #steps = new StepQueue((step) => this.soon(step))
  #seenRevision = 0
  #noExpiriesUntilMs = -Infinity
  #closing: Promise<void> | null = null

  constructor(
    client: ByteClient,
    runtime: StoreRuntime = nodeRuntime,
    operationsMax: number = defaultOperationsMax,
  ) {
    this.runtime = runtime
    this.operationsMax = operationsMax
    this.#client = client
  }

  /** Returns the first revision that a watch reports if it begins now. */
  nextRevision(signal?: AbortSignal): number | Promise<number> {
    return this.beginnings.add(this.#seenRevision + 1, () => {
      return this.until(signal, (ended) => {
        return this.askQuietly({ kind: 'stats' }, { timeoutMs: Infinity, signal: ended })
      })
    })
  }

  /**
   * Iterates over the changes of some keys, each converted by `itemOf`. It receives the key after
   * the change. After a deletion, its `createRevision` is 0.
   */
  abstract changes<Item>(
    keys: KeyRange,
    fromRevision: number | Promise<number>,
    signal: AbortSignal | undefined,
    itemOf: (change: KeyValue) => Item,
  ): AsyncGenerator<Item, void>

  /** Closes the connections, or the server of a member. */
  protected abstract disconnect(): Promise<void>

  /** Ends all watches, revokes all leases, and disconnects. */
  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  /** Closes the store when the signal aborts. */
  closeWith(signal: AbortSignal | undefined): void {
    onAbort(
      this.closed,
      onAbort(signal, () => void this.close()),
    )
  }

  /** Aborts when the store is closed. */
  get closed(): AbortSignal {
    return this.#closed.signal
  }

  /** The highest revision in an answer. */
  protected get seenRevision(): number {
    return this.#seenRevision
  }

  /**
   * Runs an action with a signal that aborts when the store is closed, or with the given one. After
   * that, a failure is reported with the reason of the signal.
   */
  until<Result>(
    signal: AbortSignal | undefined,
    action: (ended: AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    const run = async (ended: AbortSignal): Promise<Result> => {
      ended.throwIfAborted()
      try {
        return await action(ended)
      } catch (error) {
        ended.throwIfAborted()
        throw error
      }
    }
    return signal === undefined ? run(this.closed) : withFirstOf([this.closed, signal], run)
  }

  /** Throws if the command is invalid. Each `async` function on this path takes much memory. */
  propose(command: StoreCommand, settings?: ProposeSettings): Promise<StoreResult> {
    return this.#propose(command, settings, (result) => this.inTurns(withArrays(result)))
  }

  /** Like `propose`, but the keys of a large result need not be in arrays. */
  proposeListed(command: StoreCommand, settings?: ProposeSettings): Promise<ListedResult> {
    return this.#propose(command, settings, (result) => result)
  }

  /** Sends bytes to the machines beside the store, in their order with other commands. */
  readonly bytes: ByteClient = {
    propose: (command, settings) => {
      this.#sendBatches()
      return this.#client.propose(command, settings)
    },
    query: (query, settings) => this.#client.query(query, settings),
  }

  /** Runs the first step now, and the others in later turns. */
  inTurns<Result>(steps: Steps<Result>): Result | Promise<Result> {
    const first = steps.next()
    if (first.done === true) return first.value
    return new Promise((resolve, reject) => this.#steps.add(steps, resolve, reject))
  }

  #propose<Large extends ListedResult>(
    command: StoreCommand,
    settings: ProposeSettings | undefined,
    ofLarge: (result: ListedResult) => Large | Promise<Large>,
  ): Promise<StoreResult | Large> {
    this.#sendBatches()
    const proposed = this.#client.propose(encoded(command, this.operationsMax), settings)
    const answered = proposed.then<StoreResult | Large>((response) => {
      const result = resultOf(response, 'unknown')
      this.answered(result.revision)
      return result.kind === 'large' ? this.largeResult(result.index).then(ofLarge) : result
    })
    return this.beginnings.follow(answered)
  }

  /** At most one of the two batches is open, because each call sends the other kind first. */
  #sendBatches(): void {
    this.#batches.send()
    this.#increments.send()
  }

  ask(query: StoreQuery, settings?: QuerySettings): Promise<StoreResult> {
    return this.beginnings.follow(this.askQuietly(query, settings))
  }

  /** Like `ask`, for a query that the program has not made. Telemetry does not report it. */
  async askQuietly(query: StoreQuery, settings?: QuerySettings): Promise<StoreResult> {
    const startedAt = this.#localReads === null ? 0 : this.runtime.now()
    const own = this.#readLocally(query, settings)
    let result: StoreResult | null = own === null ? null : await own
    if (result === null) {
      const left = own === null ? settings : this.#withTimeLeft(settings, startedAt)
      const response = await this.#client.query(encoded(query, this.operationsMax), left)
      result = resultOf(response, 'notApplied')
    }
    // A member takes its first answer for the present revision, which a stale one may not be.
    if (settings?.consistency !== 'stale' || this.#seenRevision > 0) this.answered(result.revision)
    return result
  }

  /** From now on, linearizable reads of one key use the store of this member. */
  readFrom(member: ReadingMember, machine: StoreMachine): void {
    this.#localReads = new LocalReads(member, machine, (ms, action) =>
      this.runtime.after(ms, action),
    )
  }

  #readLocally(query: StoreQuery, settings: QuerySettings = {}): ReturnType<LocalReads['read']> {
    const { timeoutMs = this.timeoutMs } = settings
    const hasTime = typeof timeoutMs === 'number' && timeoutMs > confirmationMsMax
    return (hasTime && !this.closed.aborted && this.#localReads?.read(query, settings)) || null
  }

  #withTimeLeft(settings: QuerySettings = {}, startedAt: number): QuerySettings {
    const { timeoutMs = this.timeoutMs } = settings
    const waitedMs = this.runtime.now() - startedAt
    // After a refusal at once, an error still names the timeout that the caller has set.
    if (waitedMs < confirmationMsMax / 10) return settings
    return { ...settings, timeoutMs: Math.max(confirmationMsMax, Math.ceil(timeoutMs - waitedMs)) }
  }

  async range(query: RangeRequest | PageRequest, settings?: QuerySettings): Promise<RangeResult> {
    const isRefused = query.withExpiries && this.runtime.now() < this.#noExpiriesUntilMs
    try {
      const result = await this.ask(isRefused ? { ...query, withExpiries: false } : query, settings)
      return result.kind === 'range' ? result : unexpected(result)
    } catch (error) {
      const isMalformed = error instanceof StoreError && error.code === 'malformed'
      if (!isMalformed || !query.withExpiries || isRefused) throw error
      const result = await this.range({ ...query, withExpiries: false }, settings)
      this.#noExpiriesUntilMs = this.runtime.now() + noExpiriesMs
      return result
    }
  }

  /**
   * Iterates over the keys of a range in their order, all as of the same revision. It reads up to
   * `limit` keys at a time, or fewer if the answer would be too large.
   */
  async *entries(
    range: RangeRequest,
    settings: () => QuerySettings | undefined,
  ): AsyncGenerator<KeyValue, void> {
    let { keys, limit, revision } = range
    let kind: 'page' | 'range' = 'page'
    for (;;) {
      let page: RangeResult
      try {
        page = await this.range({ ...range, kind, keys, limit, revision }, settings())
      } catch (error) {
        // Servers of earlier releases have no pages.
        if (kind === 'page' && error instanceof StoreError && error.code === 'malformed')
          kind = 'range'
        else if (!isTooLarge(error) || limit === 1) throw error
        else limit = Math.ceil(limit / 4)
        continue
      }
      yield* page.entries
      const last = page.entries.at(-1)
      if (!page.more || last === undefined || keys.kind === 'key') return
      if (revision === 0) revision = page.revision
      keys = { ...keys, first: concatBytes([last.key, Uint8Array.of(0)]) }
    }
  }

  /** Returns the ids of all leases. If they do not fit into one answer, it reads them in parts. */
  async leaseIds(settings: QuerySettings): Promise<{ revision: number; leaseIds: bigint[] }> {
    let leaseIds: bigint[] = []
    for (let query: StoreQuery = { kind: 'leases' }; ; ) {
      try {
        const page: StoreResult = await this.ask(query, settings)
        if (page.kind !== 'leases') return unexpected(page)
        leaseIds = leaseIds.concat(page.leaseIds)
        const last = leaseIds.at(-1) ?? 0n
        const isFull = page.leaseIds.length === leasePageMax && last < 2n ** 63n - 1n
        if (query.from === undefined || !isFull) return { revision: page.revision, leaseIds }
        query = { kind: 'leases', from: last + 1n }
      } catch (error) {
        if (!isTooLarge(error) || query.from !== undefined) throw error
        query = { kind: 'leases', from: -(2n ** 63n) }
      }
    }
  }

  /** Resolves with the revision of the change. Puts at the same time share a command. */
  put(put: PutRequest, settings: ProposeSettings = {}): Promise<{ revision: number }> {
    const answered = new Promise<{ revision: number }>((resolve, reject) => {
      this.beginPut(put, settings, { resolve: (revision) => resolve({ revision }), reject })
    })
    return this.beginnings.follow(answered)
  }

  /** Like `put`, for callers that have a promise of their own. */
  beginPut(put: PutRequest, settings: ProposeSettings, caller: PutCaller): void {
    const problem = problemOf(put)
    this.#increments.send()
    if (problem === null) this.#batches.add(put, settings, caller)
    else caller.reject(new StoreError(problem))
  }

  /** Resolves with the new count. Increments of one key at the same time share a command. */
  increment(command: IncrementRequest, settings: ProposeSettings = {}): Promise<number> {
    this.#batches.send()
    return this.#increments.add(command, settings)
  }

  /** Resolves when the cluster has a leader that answers. */
  async ready(settings: QuerySettings): Promise<void> {
    await this.ask({ kind: 'stats' }, { ...settings, timeoutMs: settings.timeoutMs ?? Infinity })
  }

  /** Resolves after some time, or rejects with the reason of the signal. */
  sleep(ms: number, signal: AbortSignal): Promise<void> {
    return sleep(this.runtime, ms, signal)
  }

  /** Grants a lease, and renews it until it is closed. */
  async lease(
    ttl: number | string,
    settings?: OperationSettings,
    lock?: LockOfLease,
  ): Promise<Lease> {
    const ttlSeconds = secondsOf('ttl', ttl)
    this.closed.throwIfAborted()
    const takesSpare = lock?.release !== undefined && !lock.needsGrant
    const spare = takesSpare ? await this.#takeSpare(ttlSeconds, settings) : null
    const grant = spare ?? (await this.#grant(ttlSeconds, lock !== undefined, settings))
    // The lease has no keys, and expires.
    this.closed.throwIfAborted()
    const lease = new Lease(grant.id, ttlSeconds * 1000, grant.renewedAt, this.closed, {
      runtime: this.runtime,
      renew: async (timeoutMs) => {
        await Promise.all([this.#renew(grant, { timeoutMs }), lock?.confirm(timeoutMs)])
      },
      revoke: () => this.#endLease(grant, lock),
      stopped: lock?.stopped,
      ended: () => this.#leases.delete(lease),
    })
    this.#leases.set(lease, null)
    return lease
  }

  async #grant(
    ttlSeconds: number,
    isOfLock: boolean,
    settings?: OperationSettings,
  ): Promise<Grant> {
    const id = isOfLock ? lockLeaseId(this.runtime.leaseId()) : this.runtime.leaseId()
    const grantedAt = this.runtime.now()
    await this.propose({ kind: 'grantLease', leaseId: id, ttlSeconds }, settings)
    return { id, ttlSeconds, grantedAt, renewedAt: grantedAt }
  }

  async #renew(grant: Grant, settings?: OperationSettings): Promise<void> {
    const sentAt = this.runtime.now()
    await this.ask({ kind: 'renewLease', leaseId: grant.id }, settings)
    grant.renewedAt = sentAt
  }

  async #takeSpare(ttlSeconds: number, settings?: OperationSettings): Promise<Grant | null> {
    const grant = this.#spares.take(ttlSeconds, this.runtime.now())
    if (grant === null || !needsRenewal(grant, this.runtime.now())) return grant
    try {
      await this.#renew(grant, settings)
      return grant
    } catch (error) {
      if (error instanceof StoreError) return null
      throw error
    }
  }

  async #endLease(grant: Grant, lock: LockOfLease | undefined): Promise<void> {
    if (lock?.release !== undefined && !this.closed.aborted) {
      const hasNoKeys = await lock.release().catch(() => null)
      // The caller has already waited for one request that the cluster has not answered.
      if (hasNoKeys === null) return void this.#revoke(grant).catch(() => {})
      if (hasNoKeys && !this.closed.aborted && this.#spares.add(grant, this.runtime.now())) return
    }
    await this.#revoke(grant)
  }

  async #revoke({ id: leaseId }: Grant): Promise<void> {
    // A watch that is beginning must report the deleted keys. The result of a revocation does not
    // show whether it has deleted any, so the watch first gets the revision before it.
    if (this.beginnings.isWaiting) await this.ask({ kind: 'stats' })
    await this.propose({ kind: 'revokeLease', leaseId, term: null })
  }

  /** Runs an action, and then closes the lease. `close` does not revoke it before that. */
  async holding<Result>(lease: Lease, action: () => Promise<Result> | Result): Promise<Result> {
    let end = (): void => {}
    const used = new Promise<void>((resolve) => {
      end = resolve
    })
    if (this.#leases.has(lease)) this.#leases.set(lease, used)
    try {
      return await action()
    } finally {
      end()
      await lease.close()
    }
  }

  /**
   * Resolves with the revision of the first change of some keys after `revision`. After a
   * compaction it resolves with 0, also without a change.
   */
  async changed(keys: KeyRange, revision: number, signal: AbortSignal): Promise<number> {
    try {
      const revisions = this.changes(keys, revision + 1, signal, (change) => change.modRevision)
      for await (const first of revisions) return first
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'compacted')) throw error
    }
    return 0
  }

  /** Sends a batch of puts after the callbacks of promises that are already resolved. */
  protected soon(send: () => void): void {
    void Promise.resolve().then(send)
  }

  /** Returns the result of a command that is too large for a message. */
  protected async largeResult(_index: LogIndex): Promise<ListedResult> {
    const problem = 'the command was executed, but its result is too large for a message'
    throw new KontikiError('ANSWER_LOST', 'applied', problem)
  }

  /** Called with the revision of each answer. */
  protected answered(revision: number): void {
    this.#seenRevision = Math.max(this.#seenRevision, revision)
  }

  /** Ends all watches and leases. */
  protected ended(problem: string): void {
    this.#sendBatches()
    this.#closed.abort(new KontikiError('CLOSED', 'notApplied', problem))
  }

  /** The waits are limited, because an action can ignore its signal or wait for `close` itself. */
  async #close(): Promise<void> {
    this.ended('the store was closed')
    const spares = this.#spares.takeAll(this.runtime.now())
    if (this.#leases.size + spares.length > 0) {
      const leases = this.#leases.entries()
      const revocations = spares.map((grant) => this.#revoke(grant).catch(() => {}))
      const released = leases.map(async ([lease, used]) => {
        await used
        revocations.push(lease.close())
      })
      await waitAtMost(this.runtime, holdersMs, Promise.all(released))
      await waitAtMost(this.runtime, revocationsMs, Promise.all(revocations))
    }
    await this.disconnect()
  }
}

function isTooLarge(error: unknown): boolean {
  return error instanceof KontikiError && error.code === 'TOO_LARGE'
}

/** Encodes a request. Throws a {@link StoreError} if it is invalid. */
export function encoded(
  request: StoreCommand | StoreQuery,
  operationsMax: number = defaultOperationsMax,
): Uint8Array {
  const problem = problemOf(request, operationsMax)
  if (problem !== null) throw new StoreError(problem)
  return encodeStoreRequest(request)
}

/** Decodes a result. Throws a {@link StoreError} if the store has rejected the request. */
export function resultOf(
  response: Uint8Array,
  outcome: Outcome,
): Exclude<StoreResult, { readonly kind: 'error' }> {
  const result = decodeStoreResult(response)
  if (result === null) {
    const problem = 'the answer is not of the store: do the servers run another state machine?'
    throw new KontikiError('BAD_ANSWER', outcome, problem)
  }
  if (result.kind === 'error') throw new StoreError(result.code)
  return result
}

export function unexpected({ kind }: ListedResult): never {
  throw new KontikiError('BAD_ANSWER', 'unknown', `the store answered another question: '${kind}'`)
}

export function putOf(key: Uint8Array, value: Uint8Array, leaseId: bigint | null): PutRequest {
  return { kind: 'put', key, value, leaseId, withPrevious: false }
}

/** Half of a surrogate pair would be stored as U+FFFD, so that different keys become equal. */
const loneSurrogate = /\p{Surrogate}/u

/** Encodes a key with its prefix. */
export function bytesOf(key: string, prefix = ''): Uint8Array {
  const whole = prefix + key
  if (typeof key === 'string' && !loneSurrogate.test(whole)) return utf8Encode(whole)
  throw new OptionError('key', 'must be a string of whole characters (well-formed Unicode)')
}

const decoder = new TextDecoder('utf-8', { ignoreBOM: true })

/** Decodes UTF-8. A byte order mark stays, and invalid bytes become U+FFFD. */
export function textOf(bytes: Uint8Array): string {
  return decoder.decode(bytes)
}

/** The limit of times that no timer of this process measures. */
export const longDaysMax = 36_500

/** Returns the seconds of an option such as `10s`. */
export function secondsOf(option: string, given: number | string, daysMax?: number): number {
  const secondsMax = daysMax === undefined ? timerMsMax / 1000 : daysMax * 86_400
  const ms = typeof given === 'number' ? given * 1000 : parseDuration(String(given), 1000)
  const seconds = (ms ?? Number.NaN) / 1000
  if (Number.isSafeInteger(seconds) && seconds > 0 && seconds <= secondsMax) {
    if (option === 'ttl') warnOfMilliseconds(given)
    return seconds
  }
  const problem = "must be whole seconds, or a text such as '10s', '5m' or '1h'"
  throw new OptionError(option, `${problem}, up to ${daysMax ?? 24} days; it is ${String(given)}`)
}

/**
 * Warns of a `ttl` that is a round number of milliseconds, but no usual number of seconds: neither
 * whole hours up to two days, nor whole days up to a year, nor a few years.
 */
export function warnOfMilliseconds(ttl: number | string): void {
  if (typeof ttl !== 'number' || ttl % 1000 !== 0) return
  const [hours, days] = [ttl / 3600, ttl / 86_400]
  const isUpTo = (count: number, most: number): boolean => Number.isInteger(count) && count <= most
  if (isUpTo(hours, 48) || isUpTo(days, 366) || isUpTo(days / 365, 10)) return
  const length = days >= 2 ? `${Math.round(days)} days` : `${Number(hours.toFixed(1))} hours`
  warnOnce(
    'KONTIKI_TTL_IN_SECONDS',
    `ttl: ${ttl} means seconds, which is ${length}; write '${ttl}ms' for milliseconds, or ` +
      `'${ttl}s' to end this warning`,
  )
}

/** Returns a positive number of 63 bits, as other clients of etcd do. */
export function randomLeaseId(): bigint {
  return BigInt.asUintN(63, randomBytes(8).readBigUInt64BE()) | 1n
}
