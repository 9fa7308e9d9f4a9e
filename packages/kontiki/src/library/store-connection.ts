/** What the parts of a store share: requests to the cluster, errors, and leases. */
import { randomBytes } from 'node:crypto'
import { setMaxListeners } from 'node:events'
import { concatBytes, utf8Encode } from '../base/bytes.ts'
import { KontikiError, type Outcome } from '../client/index.ts'
import { type LogIndex, OptionError } from '../raft/index.ts'
import {
  decodeStoreResult,
  defaultOperationsMax,
  encodeStoreRequest,
  type KeyRange,
  type KeyValue,
  type PutRequest,
  problemOf,
  type RangeRequest,
  type RangeResult,
  type StoreCommand,
  type StoreErrorCode,
  type StoreQuery,
  type StoreResult,
} from '../store/index.ts'
import type { ByteClient, OperationSettings, ProposeSettings, QuerySettings } from './operations.ts'
import { PutBatches, type PutCaller } from './put-batches.ts'

/**
 * The store rejected an operation, and changed nothing. `code` is the reason. `compacted` means
 * that the history of a revision is deleted: read the keys again.
 */
export class StoreError extends Error {
  override readonly name = 'StoreError'
  readonly code: StoreErrorCode
  /** Always `notApplied`: the operation had no effect. Compare `KontikiError.outcome`. */
  readonly outcome: Outcome = 'notApplied'

  constructor(code: StoreErrorCode) {
    super(messages[code])
    this.code = code
  }
}

const messages: { readonly [Code in StoreErrorCode]: string } = {
  malformed: 'a revision, version or limit is not an integer within its bounds',
  keyEmpty: 'a key must have at least one character',
  keyNotFound: 'the key does not exist',
  leaseNotFound: 'the lease does not exist: it has ended, or was never granted',
  leaseExists: 'another lease has this id',
  notLeader: 'this server does not lead the cluster any more',
  ttlTooLarge: 'a lease lasts at most 9,000,000,000 seconds',
  compacted: 'the history of this revision is deleted: read the keys again',
  futureRevision: 'this revision does not exist yet',
  tooManyOperations: 'the transaction has too many operations',
  tooManyKeys: 'the transaction reads too many keys: use fewer or smaller ranges',
  duplicateKey: 'the transaction changes a key twice',
  noSpace: 'the store has reached its quota: delete keys, or start the servers with a higher one',
  userEmpty: 'a user is needed: log in with a name and a password, or use a certificate',
  permissionDenied: 'permission denied: the user needs a role that allows this',
  invalidToken: 'the login is not valid any more: log in again',
  wrongPassword: 'the name of the user or the password is wrong',
  tooManyLogins: 'there were too many attempts to log in: try again in a minute',
  userExists: 'another user has this name',
  userNotFound: 'the user does not exist',
  roleEmpty: 'a role needs a name',
  roleExists: 'another role has this name',
  roleNotFound: 'the role does not exist',
  roleNotGranted: 'the user does not have this role',
  permissionNotGranted: 'the role has no permission for exactly this range',
  rootUserMissing: 'access control needs the user root: add it first',
  rootRoleMissing: 'the user root needs the role root: grant it first',
  invalidAccessChange: 'the range is empty, or the user root would lose its role',
  accessLimit: 'too many users, roles or permissions, or a name or password is too long',
}

/** The longest request: a value of 1.5 MiB with its key, as in etcd. */
export const requestBytesMax: number = 1.5 * 1024 * 1024

/** The clocks and random numbers of a store's client. Simulated clusters have their own. */
export interface StoreRuntime {
  /** Milliseconds of a clock that is never set back. */
  now(): number
  /** Milliseconds since 1970. */
  date(): number
  /** Starts a timer, and returns the function that cancels it. */
  after(ms: number, action: () => void): () => void
  leaseId(): bigint
}

const nodeRuntime: StoreRuntime = {
  now: () => performance.now(),
  date: () => Date.now(),
  after: (ms, action) => {
    const timer = setTimeout(action, ms)
    return () => clearTimeout(timer)
  },
  leaseId: randomLeaseId,
}

/** How a store reaches its cluster: through a member in this process, or as a client. */
export abstract class StoreConnection {
  /** The name of this client in elections, unless it chooses another one. */
  abstract readonly name: string
  readonly runtime: StoreRuntime = nodeRuntime
  /** Maximum number of conditions, and of operations in each branch, of a transaction. */
  operationsMax: number = defaultOperationsMax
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
        this.answered(outcome, outcome)
        caller.resolve(outcome)
      } else caller.reject(new StoreError(outcome))
    },
  })
  #seenRevision = 0

  constructor(client: ByteClient) {
    this.#client = client
    // Each watch and each lease has a listener.
    setMaxListeners(0, this.#closed.signal)
  }

  /** Returns the first revision that a watch reports if it begins now. */
  abstract nextRevision(signal?: AbortSignal): number | Promise<number>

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

  abstract close(): Promise<void>

  /** The highest revision in an answer. */
  protected get seenRevision(): number {
    return this.#seenRevision
  }

  /** Returns a signal that aborts when the store is closed, or with the given one. */
  endOf(signal?: AbortSignal): AbortSignal {
    const closed = this.#closed.signal
    return signal === undefined ? closed : firstOf(closed, signal)
  }

  /** Throws if the command is invalid. Each `async` function on this path takes much memory. */
  propose(command: StoreCommand, settings?: ProposeSettings): Promise<StoreResult> {
    this.#batches.send()
    const proposed = this.#client.propose(encoded(command, this.operationsMax), settings)
    return proposed.then((response) => {
      const result = resultOf(response, 'unknown')
      this.answered(result.revision, result.revision)
      return result.kind === 'large' ? this.largeResult(result.index) : result
    })
  }

  async ask(query: StoreQuery, settings?: QuerySettings): Promise<StoreResult> {
    const response = await this.#client.query(encoded(query, this.operationsMax), settings)
    const result = resultOf(response, 'notApplied')
    this.answered(result.revision, result.revision + 1)
    return result
  }

  async range(query: RangeRequest, settings?: QuerySettings): Promise<RangeResult> {
    const result = await this.ask(query, settings)
    return result.kind === 'range' ? result : unexpected(result)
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
    for (;;) {
      let page: RangeResult
      try {
        page = await this.range({ ...range, keys, limit, revision }, settings())
      } catch (error) {
        const isTooLarge = error instanceof KontikiError && error.code === 'TOO_LARGE'
        if (!isTooLarge || limit === 1) throw error
        limit = Math.ceil(limit / 4)
        continue
      }
      yield* page.entries
      const last = page.entries.at(-1)
      if (!page.more || last === undefined || keys.kind === 'key') return
      if (revision === 0) revision = page.revision
      keys = { ...keys, first: concatBytes([last.key, Uint8Array.of(0)]) }
    }
  }

  /** Resolves with the revision of the change. Puts at the same time share a command. */
  put(put: PutRequest, settings: ProposeSettings = {}): Promise<{ revision: number }> {
    return new Promise((resolve, reject) => {
      this.beginPut(put, settings, { resolve: (revision) => resolve({ revision }), reject })
    })
  }

  /** Like `put`, for callers that have a promise of their own. */
  beginPut(put: PutRequest, settings: ProposeSettings, caller: PutCaller): void {
    const problem = problemOf(put)
    if (problem === null) this.#batches.add(put, settings, caller)
    else caller.reject(new StoreError(problem))
  }

  /** Resolves when the cluster has a leader that answers. */
  async ready(settings: QuerySettings): Promise<void> {
    await this.ask({ kind: 'stats' }, { timeoutMs: Infinity, ...settings })
  }

  /** Resolves after some time, or rejects with the reason of the signal. */
  sleep(ms: number, signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted()
      const abort = (): void => {
        cancel()
        reject(signal.reason)
      }
      const cancel = this.runtime.after(ms, () => {
        signal.removeEventListener('abort', abort)
        resolve()
      })
      signal.addEventListener('abort', abort, { once: true })
    })
  }

  /** Grants a lease, and keeps it until it is closed. */
  async lease(ttl: number | string, settings?: OperationSettings): Promise<Lease> {
    const ttlSeconds = secondsOf('ttl', ttl)
    const id = this.runtime.leaseId()
    const grantedAt = this.runtime.now()
    await this.propose({ kind: 'grantLease', leaseId: id, ttlSeconds }, settings)
    return new Lease(id, ttlSeconds * 1000, grantedAt, this.#closed.signal, {
      runtime: this.runtime,
      renew: async (timeoutMs) => {
        await this.ask({ kind: 'renewLease', leaseId: id }, { timeoutMs })
      },
      revoke: async () => {
        await this.propose({ kind: 'revokeLease', leaseId: id, term: null })
      },
    })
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
  protected async largeResult(_index: LogIndex): Promise<StoreResult> {
    const problem = 'the command was executed, but its result is too large for a message'
    throw new KontikiError('ANSWER_LOST', 'applied', problem)
  }

  /** Called with the revision of each answer, and with the first one that it does not cover. */
  protected answered(revision: number, _nextRevision: number): void {
    this.#seenRevision = Math.max(this.#seenRevision, revision)
  }

  /** Ends all watches and leases. */
  protected ended(problem: string): void {
    this.#batches.send()
    this.#closed.abort(new KontikiError('CLOSED', 'notApplied', problem))
  }
}

const sources = new WeakMap<AbortSignal, readonly AbortSignal[]>()

/**
 * Returns a signal that aborts with the first of these. That of `AbortSignal.any` alone does not
 * keep them, so Node.js can collect an `AbortSignal.timeout`, which then never aborts.
 */
export function firstOf(...signals: readonly AbortSignal[]): AbortSignal {
  const first = AbortSignal.any([...signals])
  sources.set(first, signals)
  return first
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

export function unexpected({ kind }: StoreResult): never {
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

export function textOf({ buffer, byteOffset, length }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, length).toString('utf8')
}

const secondsOfUnit: Readonly<Record<string, number>> = { s: 1, m: 60, h: 3600 }

/** Timers of Node.js cannot be longer. */
const secondsMax = 2_147_483

/** Returns the seconds of an option such as `10s`. */
export function secondsOf(option: string, given: number | string): number {
  const [, digits, unit = ''] = /^(\d+)([smh])$/.exec(String(given)) ?? []
  const seconds =
    typeof given === 'number' ? given : Number(digits) * (secondsOfUnit[unit] ?? Number.NaN)
  if (Number.isSafeInteger(seconds) && seconds > 0 && seconds <= secondsMax) return seconds
  const problem = "must be whole seconds, or a text such as '10s', '5m' or '1h', up to 24 days"
  throw new OptionError(option, `${problem}; it is ${String(given)}`)
}

/** Returns a positive number of 63 bits, as other clients of etcd do. */
export function randomLeaseId(): bigint {
  return BigInt.asUintN(63, randomBytes(8).readBigUInt64BE()) | 1n
}

interface LeaseActions {
  readonly runtime: StoreRuntime
  /** Rejects if the lease was not renewed. */
  renew(timeoutMs: number): Promise<void>
  revoke(): Promise<void>
}

/**
 * A lease, returned by `store.lease`. It is renewed until it is closed. Keys that were put with it
 * are deleted when it ends.
 */
export class Lease {
  readonly id: bigint
  readonly #ttlMs: number
  readonly #actions: LeaseActions
  readonly #ended = new AbortController()
  readonly #storeClosed: AbortSignal
  readonly #end = (): void => this.#stop(this.#storeClosed.reason)
  /** By the clock of this process, the lease cannot end before this time. */
  #validUntil = 0
  #cancelDeadline = (): void => {}
  #cancelRenewal = (): void => {}

  /** Use `store.lease`. */
  constructor(
    id: bigint,
    ttlMs: number,
    grantedAt: number,
    storeClosed: AbortSignal,
    actions: LeaseActions,
  ) {
    this.id = id
    this.#ttlMs = ttlMs
    this.#actions = actions
    this.#storeClosed = storeClosed
    storeClosed.addEventListener('abort', this.#end)
    this.#extend(grantedAt)
  }

  /** Aborts when the lease is closed, or lost because it could not be renewed in time. */
  get signal(): AbortSignal {
    return this.#ended.signal
  }

  /** Ends the lease and deletes its keys. If the cluster cannot be reached, it ends by itself. */
  async close(): Promise<void> {
    if (this.signal.aborted) return
    this.#stop(new StoreError('leaseNotFound'))
    await this.#actions.revoke().catch(() => {})
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  async #renew(): Promise<void> {
    const sentAt = this.#actions.runtime.now()
    try {
      await this.#actions.renew(Math.max(1, this.#validUntil - sentAt))
      if (!this.signal.aborted) this.#extend(sentAt)
    } catch (error) {
      if (this.signal.aborted) return
      if (error instanceof StoreError && error.code === 'leaseNotFound') this.#stop(error)
      else this.#renewAfter(this.#ttlMs / 20)
    }
  }

  /** The lease was renewed after this time, so it lasts for its time to live from then on. */
  #extend(renewedAt: number): void {
    this.#validUntil = renewedAt + this.#ttlMs
    this.#cancelDeadline()
    const { runtime } = this.#actions
    const lost = (): void => this.#stop(new StoreError('leaseNotFound'))
    this.#cancelDeadline = runtime.after(Math.max(0, this.#validUntil - runtime.now()), lost)
    this.#renewAfter(this.#ttlMs / 3)
  }

  #renewAfter(ms: number): void {
    this.#cancelRenewal = this.#actions.runtime.after(ms, () => void this.#renew())
  }

  #stop(reason: unknown): void {
    this.#cancelDeadline()
    this.#cancelRenewal()
    this.#storeClosed.removeEventListener('abort', this.#end)
    this.#ended.abort(reason)
  }
}
