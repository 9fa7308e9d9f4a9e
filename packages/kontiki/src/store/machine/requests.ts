/**
 * The requests to the store and their results, and the check that runs before a request is
 * proposed. The semantics are those of etcd: a revision for the whole store, ranges of keys,
 * transactions, leases.
 */
import { compareBytes, latin1Decode, latin1Encode, noBytes } from '../../base/bytes.ts'
import type { LogIndex, Milliseconds, Term } from '../../consensus/raft/index.ts'
import type { AccessChange, AccessState } from './access.ts'

/**
 * One key, or all keys from `first` on that are below `end`. Keys are compared by unsigned bytes.
 * An `end` of null means that there is no upper bound.
 */
export type KeyRange =
  | { readonly kind: 'key'; readonly key: Uint8Array }
  | { readonly kind: 'range'; readonly first: Uint8Array; readonly end: Uint8Array | null }

/** The revision of an empty store. The first change has the next one. */
export const firstRevision = 1

/** A key as of some revision. */
export interface KeyValue {
  readonly key: Uint8Array
  readonly value: Uint8Array
  /** Revision of the put that created the key. */
  readonly createRevision: number
  /** Revision of the last put. It only increases, so it can serve as a fencing token. */
  readonly modRevision: number
  /** Number of puts since the key was created, including the first. */
  readonly version: number
  /** The lease that deletes the key when it ends; 0n if there is none. */
  readonly leaseId: bigint
  /** The time at which the key expires. Only for a query `withExpiries`, and a key with a TTL. */
  readonly expiresAt?: Milliseconds
}

/** An array, or a list that creates each item when it is read, and so needs little memory. */
export interface List<Item> extends Iterable<Item> {
  readonly length: number
  at(index: number): Item | undefined
}

/** Reads keys. */
export interface RangeRequest {
  readonly kind: 'range'
  readonly keys: KeyRange
  /** Reads the keys as of this revision; 0 for the current one. */
  readonly revision: number
  /** Maximum number of keys to return; 0 for all. */
  readonly limit: number
  readonly sortBy: SortTarget
  readonly descending: boolean
  /** Inclusive bounds for the revisions of the returned keys; 0 for no bound. */
  readonly minModRevision: number
  readonly maxModRevision: number
  readonly minCreateRevision: number
  readonly maxCreateRevision: number
  /** Returns empty values. */
  readonly keysOnly: boolean
  /** Returns only the number of keys. */
  readonly countOnly: boolean
  /** Sorts only the first `limit + 1` keys, as etcd does. It needs {@link etcdRulesFeature}. */
  readonly sortsFirstKeys?: true
  /**
   * A negative revision from etcd's API, sent with `revision` 0. The read fails if it is below the
   * last compaction. It needs {@link etcdRulesFeature}.
   */
  readonly negativeRevision?: number
  /**
   * Adds `expiresAt` to the keys, and `dateMs` to the result. Only for the query of a page, or
   * of one key without options.
   */
  readonly withExpiries?: boolean
}

export const sortTargets = ['key', 'version', 'createRevision', 'modRevision', 'value'] as const

export type SortTarget = (typeof sortTargets)[number]

export const everyKey: KeyRange = { kind: 'range', first: noBytes, end: null }

/**
 * A range request for all keys, with default options. Derive others: `{ ...defaultRange, keys }`.
 */
export const defaultRange: RangeRequest = plainRange(everyKey)

/**
 * Returns a new range request with default options. It uses no spread, because adding a property to
 * a spread copy is thirty times slower in V8.
 */
export function plainRange(keys: KeyRange): RangeRequest {
  return {
    kind: 'range',
    keys,
    revision: 0,
    limit: 0,
    sortBy: 'key',
    descending: false,
    minModRevision: 0,
    maxModRevision: 0,
    minCreateRevision: 0,
    maxCreateRevision: 0,
    keysOnly: false,
    countOnly: false,
  }
}

/** Like {@link defaultRange}, for a query that also reads the expiries. */
export const rangeWithExpiries: RangeRequest = { ...defaultRange, withExpiries: true }

/** Sets a key. */
export interface PutRequest {
  readonly kind: 'put'
  readonly key: Uint8Array
  /** The new value. Null keeps the value of an existing key. */
  readonly value: Uint8Array | null
  /** 0n removes the key's lease and its expiry. Null keeps those of an existing key. */
  readonly leaseId: bigint | null
  /** Returns the key as it was before. */
  readonly withPrevious: boolean
  /**
   * With `leaseId` 0n: the key expires this long after the timestamp of the command
   * (timestamps.ts).
   */
  readonly ttlMs?: Milliseconds
}

/** Adds to the integer in a key. A missing key counts as 0, and only such a key gets `ttlMs`. */
export interface IncrementRequest {
  readonly kind: 'increment'
  readonly key: Uint8Array
  readonly by: number
  readonly ttlMs?: Milliseconds
  /** Fails with `keyNotFound` if the key is missing. It needs the feature `refunds`. */
  readonly ifExists?: true
}

/** Deletes keys. */
export interface DeleteRequest {
  readonly kind: 'delete'
  readonly keys: KeyRange
  /** Returns the deleted keys. */
  readonly withPrevious: boolean
  /** Leaves the internal keys (internal-keys.ts). It needs the feature `dataDeletions`. */
  readonly onlyData?: true
}

/**
 * Carries out `success` if all conditions hold, otherwise `failure`. All changes get the same
 * revision. The conditions, also those of nested transactions, refer to the state before the whole
 * transaction.
 */
export interface TransactionRequest {
  readonly kind: 'transaction'
  readonly conditions: readonly Condition[]
  readonly success: readonly Operation[]
  readonly failure: readonly Operation[]
  /**
   * Allows a put and a deletion of the same key in the cases that etcd's check misses. Only for the
   * outermost transaction. It needs {@link etcdRulesFeature}.
   */
  readonly isLax?: true
}

/** The feature for the options that only etcd's API sends, to reproduce etcd's edge cases. */
export const etcdRulesFeature = 'etcdRules'

export function needsEtcdRules(command: StoreCommand): boolean {
  if (command.kind === 'range') return 'sortsFirstKeys' in command || 'negativeRevision' in command
  if (command.kind !== 'transaction') return false
  const { isLax = false, success, failure } = command
  return isLax || success.some(needsEtcdRules) || failure.some(needsEtcdRules)
}

/**
 * Compares a field of each key in a range with an operand. An empty range counts as one missing
 * key, whose numeric fields are 0. A comparison with the value of a missing key is always false.
 */
export type Condition = {
  readonly keys: KeyRange
  readonly comparison: Comparison
} & (
  | {
      readonly target: 'version' | 'createRevision' | 'modRevision'
      /** An integer. */
      readonly operand: number
    }
  | { readonly target: 'leaseId'; readonly operand: bigint }
  | { readonly target: 'value'; readonly operand: Uint8Array }
)

export const conditionTargets = [
  'version',
  'createRevision',
  'modRevision',
  'leaseId',
  'value',
] as const

export const comparisons = ['equal', 'notEqual', 'less', 'greater'] as const

export type Comparison = (typeof comparisons)[number]

export type Operation = RangeRequest | PutRequest | DeleteRequest | TransactionRequest

/** The commands in the log. */
export type StoreCommand =
  | Operation
  /** Independent puts, each with its own revision. They do not return the previous values. */
  | { readonly kind: 'batch'; readonly puts: readonly PutRequest[] }
  | IncrementRequest
  /** Carries only a timestamp, which makes the store delete the expired keys. */
  | { readonly kind: 'expire' }
  /** Deletes the history before a revision. The keys as of that revision can still be read. */
  | { readonly kind: 'compact'; readonly revision: number }
  /** Creates a lease. The leader has chosen the id, which is not 0n, and the time to live. */
  | { readonly kind: 'grantLease'; readonly leaseId: bigint; readonly ttlSeconds: number }
  /**
   * Ends a lease, and deletes its keys. If the leader revokes an expired lease, `term` is the
   * leader's term, and the command has no effect in a later term, in which another leader may have
   * renewed the lease. For a client's revocation, `term` is null.
   */
  | { readonly kind: 'revokeLease'; readonly leaseId: bigint; readonly term: Term | null }
  | CheckpointCommand
  /** Stores the URLs at which clients reach a server. It does not increase the revision. */
  | { readonly kind: 'publish'; readonly serverId: string; readonly urls: readonly string[] }
  /** Sets the maximum size of the store. */
  | { readonly kind: 'setQuota'; readonly quotaBytes: number }
  /** Raises or clears the alarm that the store is full. */
  | { readonly kind: 'setAlarm'; readonly isFull: boolean }
  /** Changes the users and roles. It does not increase the revision. */
  | { readonly kind: 'access'; readonly change: AccessChange }

/** Stores the remaining seconds of leases; 0 removes a checkpoint. See lease-checkpoints.ts. */
export interface CheckpointCommand {
  readonly kind: 'checkpoint'
  readonly term: Term
  readonly round: number
  readonly checkpoints: readonly (readonly [leaseId: bigint, seconds: number])[]
}

/** The most lease ids in one page, so that it fits into an answer. */
export const leasePageMax = 200_000

/** The queries, which change nothing. A transaction may only read. */
export type StoreQuery =
  | RangeRequest
  | TransactionRequest
  | { readonly kind: 'lease'; readonly leaseId: bigint; readonly withoutKeys?: true }
  /** Resets a lease to its full TTL. Only the leader does this, and it is not in the log. */
  | { readonly kind: 'renewLease'; readonly leaseId: bigint }
  /** Lists the lease ids. With `from`, only the lowest {@link leasePageMax} from that id on. */
  | { readonly kind: 'leases'; readonly from?: bigint }
  | { readonly kind: 'stats' }
  /** Lists the users and roles. It needs the role root. */
  | { readonly kind: 'users' }
  | PageRequest
  | ChangesRequest

/**
 * Reads the first keys of a range, as many as fit into a response. Unlike a range request, it
 * counts only the returned keys, not the whole range.
 */
export interface PageRequest
  extends Pick<RangeRequest, 'keys' | 'revision' | 'limit' | 'keysOnly' | 'withExpiries'> {
  readonly kind: 'page'
}

/** Reads changes from the history, in their order. */
export interface ChangesRequest {
  readonly kind: 'changes'
  readonly keys: KeyRange
  readonly from: HistoryPosition
}

/** A position in the history, at which one result ends and the next one begins. */
export interface HistoryPosition {
  readonly revision: number
  /** How many changes of `revision` to skip, because an earlier result already contained them. */
  readonly skip: number
}

/**
 * The result of a request. `revision` is that of the store after the request or, for an operation
 * of a transaction, after that operation.
 */
export type StoreResult<Entries = readonly KeyValue[]> =
  | RangeResult<Entries>
  | {
      readonly kind: 'put'
      readonly revision: number
      /** Null if the key was created, or if the request did not ask for it. */
      readonly previous: KeyValue | null
    }
  | {
      readonly kind: 'delete'
      readonly revision: number
      /** Number of deleted keys. */
      readonly deleted: number
      /** The deleted keys in their order, if the request asked for them. */
      readonly previous: Entries
    }
  | {
      readonly kind: 'transaction'
      readonly revision: number
      /** Whether the conditions held. */
      readonly succeeded: boolean
      /** One result for each operation. */
      readonly results: readonly StoreResult<Entries>[]
    }
  | { readonly kind: 'batch'; readonly revision: number; readonly outcomes: readonly PutOutcome[] }
  /** The value of a key after `increment`. */
  | { readonly kind: 'sum'; readonly revision: number; readonly sum: number }
  /** The result of a compaction, and of granting or revoking a lease. */
  | { readonly kind: 'done'; readonly revision: number }
  | {
      readonly kind: 'lease'
      readonly revision: number
      readonly ttlSeconds: number
      /** The minimum remaining time of the lease; null if a follower answers. */
      readonly remainingMs: Milliseconds | null
      /** The attached keys, in their order. A renewal does not return them. */
      readonly keys: readonly Uint8Array[]
    }
  | { readonly kind: 'leases'; readonly revision: number; readonly leaseIds: readonly bigint[] }
  | ({ readonly kind: 'stats' } & StoreStats)
  | { readonly kind: 'users'; readonly revision: number; readonly access: AccessState }
  /**
   * The result is too large for a message. Each server keeps it for some time, under the log index
   * of its command.
   */
  | { readonly kind: 'large'; readonly revision: number; readonly index: LogIndex }
  | ChangesResult
  /** The request has changed nothing. */
  | { readonly kind: 'error'; readonly code: StoreErrorCode }

/** A result whose keys may be lazy lists. Later changes of the store do not affect it. */
export type ListedResult = StoreResult<List<KeyValue>>

/** The revision of a put in a batch, or why the put has changed nothing. */
export type PutOutcome = number | StoreErrorCode

export interface RangeResult<Entries = readonly KeyValue[]> {
  readonly kind: 'range'
  readonly revision: number
  readonly entries: Entries
  /** Number of keys in the range, including those that the limit and the bounds omit. */
  readonly count: number
  /** Whether the limit has left out keys. */
  readonly more: boolean
  /** The server's wall-clock time, if a key has `expiresAt`. */
  readonly dateMs?: Milliseconds
}

interface ChangesResult {
  readonly kind: 'changes'
  readonly revision: number
  /** Each key after its change. After a deletion, its `createRevision` is 0. */
  readonly changes: readonly KeyValue[]
  /** Where the next request continues. */
  readonly next: HistoryPosition
}

export type StoreStats = {
  readonly revision: number
  /** Revision of the last compaction; -1 before the first. */
  readonly compactRevision: number
  readonly keys: number
  readonly leases: number
  /** Size of the keys, the values, their history, and the leases. It is the same on all servers. */
  readonly bytes: number
  /** The part of `bytes` that compactions can release. */
  readonly historyBytes: number
  /** The quota: the limit for `bytes`. */
  readonly quotaBytes: number
  /** The alarm that the store is full: a change did not fit into the quota. */
  readonly isFull: boolean
  /** Memory of the keys, the values and their history, in bytes. It differs between servers. */
  readonly heldBytes: number
  /** Only in a status: this server never compacts the history by itself. */
  readonly keepsHistory?: boolean
  /** The number of changes to users and roles, if there were any. */
  readonly accessRevision?: number
}

export const storeErrorCodes = [
  /** The bytes are not a request, or a number is not an integer in its bounds. */
  'malformed',
  'keyEmpty',
  /** A put with a null value or lease was made on a key that does not exist. */
  'keyNotFound',
  'leaseNotFound',
  'leaseExists',
  /** Only the leader can renew a lease, and revoke an expired one. */
  'notLeader',
  'ttlTooLarge',
  /** The history of the revision is deleted. */
  'compacted',
  /** The revision does not exist yet. */
  'futureRevision',
  'tooManyOperations',
  /** A transaction would change a key twice. */
  'duplicateKey',
  /** The change does not fit into the quota. */
  'noSpace',
  /** The ranges of a transaction overlap so much that it would read too many keys. */
  'tooManyKeys',
  // Access control.
  'userEmpty',
  'permissionDenied',
  'invalidToken',
  'wrongPassword',
  'tooManyLogins',
  'userExists',
  'userNotFound',
  'roleEmpty',
  'roleExists',
  'roleNotFound',
  'roleNotGranted',
  'permissionNotGranted',
  'rootUserMissing',
  'rootRoleMissing',
  'invalidAccessChange',
  'accessLimit',
  // Counters.
  'notInteger',
  'unsafeSum',
] as const

export type StoreErrorCode = (typeof storeErrorCodes)[number]

/**
 * Maximum number of conditions, and of operations in each branch, of a transaction. The operations
 * of a nested transaction count as part of the outer one.
 */
export const defaultOperationsMax = 128

/**
 * Maximum number of all conditions and operations in a transaction and its nested ones. The state
 * machine checks it, so it is the same on all servers, and no option raises it.
 */
export const transactionPartsMax = 10_000

/** The quota of a new store, until the leader sets the configured quota. */
export const firstQuotaBytes: number = 2 * 1024 ** 3

/** Maximum depth of nested transactions. */
export const transactionDepthMax = 128

/** Maximum time to live of a lease or a key. */
export const ttlSecondsMax = 9_000_000_000

/**
 * Returns why a request is invalid, or null. Call it before a command is proposed. The state
 * machine does not rely on it, and has its own checks for requests that could harm the servers.
 */
export function problemOf(
  request: StoreCommand | StoreQuery,
  operationsMax: number = defaultOperationsMax,
): StoreErrorCode | null {
  switch (request.kind) {
    case 'transaction':
      if (hasTooManyParts(request)) return 'tooManyOperations'
      return (
        transactionProblem(request, transactionDepthMax, operationsMax) ??
        (mayRepeatKeys(request) && writesOfOperation(request, request.isLax) === null
          ? 'duplicateKey'
          : null)
      )
    case 'range':
    case 'put':
    case 'delete':
      return operationProblem(request)
    case 'page':
      return operationProblem({ ...defaultRange, ...request, kind: 'range' })
    case 'increment':
      if (request.key.length === 0) return 'keyEmpty'
      return Number.isSafeInteger(request.by) ? null : 'malformed'
    case 'compact':
      return isWholeNumber(request.revision) ? null : 'malformed'
    case 'setQuota':
      return isWholeNumber(request.quotaBytes) ? null : 'malformed'
    case 'changes':
      if (isEmpty(request.keys)) return 'keyEmpty'
      return isWholeNumber(request.from.revision) ? null : 'malformed'
    case 'grantLease':
      if (!isWholeNumber(request.ttlSeconds) || request.leaseId === 0n) return 'malformed'
      return request.ttlSeconds > ttlSecondsMax ? 'ttlTooLarge' : null
    default:
      return null
  }
}

export function hasTooManyParts(transaction: TransactionRequest): boolean {
  return countParts(transaction) > transactionPartsMax
}

function countParts(operation: Operation): number {
  if (operation.kind !== 'transaction') return 0
  let parts = operation.conditions.length
  for (const one of operation.success) parts += 1 + countParts(one)
  for (const one of operation.failure) parts += 1 + countParts(one)
  return parts
}

function transactionProblem(
  { conditions, success, failure }: TransactionRequest,
  depthLeft: number,
  operationsMax: number,
): StoreErrorCode | null {
  const left = operationsMax - Math.max(conditions.length, success.length, failure.length)
  if (left < 0 || depthLeft === 0) return 'tooManyOperations'
  for (const { keys, target, operand } of conditions) {
    if (isEmpty(keys)) return 'keyEmpty'
    const isNumber = target !== 'value' && target !== 'leaseId'
    if (isNumber && !Number.isSafeInteger(operand)) return 'malformed'
  }
  for (const operation of [...success, ...failure]) {
    const problem =
      operation.kind === 'transaction'
        ? transactionProblem(operation, depthLeft - 1, left)
        : operationProblem(operation)
    if (problem !== null) return problem
  }
  return null
}

function operationProblem(
  operation: RangeRequest | PutRequest | DeleteRequest,
): StoreErrorCode | null {
  if (operation.kind === 'put') return operation.key.length === 0 ? 'keyEmpty' : null
  if (isEmpty(operation.keys)) return 'keyEmpty'
  if (operation.kind === 'delete') return null
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = operation
  const numbers = [operation.revision, operation.limit, minModRevision, maxModRevision]
  const areValid = [...numbers, minCreateRevision, maxCreateRevision].every(isWholeNumber)
  return areValid ? null : 'malformed'
}

/** Whether this is the empty key. No key is empty, but a range may begin with it. */
function isEmpty(keys: KeyRange): boolean {
  return keys.kind === 'key' && keys.key.length === 0
}

function isWholeNumber(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0
}

/** Whether a branch has several operations or a nested transaction, and so may repeat a key. */
function mayRepeatKeys({ success, failure }: TransactionRequest): boolean {
  return [success, failure].some((branch) => {
    return branch.length > 1 || branch[0]?.kind === 'transaction'
  })
}

/** The keys that operations change: single keys as Latin-1 strings, and deleted ranges. */
interface Writes {
  readonly puts: string[]
  readonly deletedKeys: string[]
  readonly deletedRanges: KeyRange[]
}

/**
 * Returns the keys that these operations change. Returns null if one of them may put a key that
 * another one changes as well. Two deletions may overlap, and so may the two branches of a
 * transaction, because only one of them is carried out.
 *
 * etcd's lax check ignores deletions without an end. It takes the operations in `laxCheckOrder`,
 * and compares each put only with the changes before it.
 */
function writesOf(operations: readonly Operation[], isLax: boolean): Writes | null {
  const all = emptyWrites()
  const [put, deleted] = [new Set<string>(), new Set<string>()]
  const ofKind = (kind: string) => operations.filter((one) => one.kind === kind)
  for (const operation of isLax ? laxCheckOrder.flatMap(ofKind) : operations) {
    const own = writesOfOperation(operation, isLax)
    if (own === null || own.puts.some((key) => put.has(key) || deleted.has(key))) return null
    if (isInRanges(own.puts, all.deletedRanges)) return null
    if (!isLax && own.deletedKeys.some((key) => put.has(key))) return null
    if (!isLax && isInRanges(all.puts, own.deletedRanges)) return null
    for (const key of own.puts) put.add(key)
    for (const key of own.deletedKeys) deleted.add(key)
    addWrites(all, own)
  }
  return all
}

const laxCheckOrder = ['delete', 'transaction', 'put']

function writesOfOperation(operation: Operation, isLax = false): Writes | null {
  if (operation.kind === 'transaction') {
    const success = writesOf(operation.success, isLax)
    const failure = writesOf(operation.failure, isLax)
    return success && failure && addWrites(success, failure)
  }
  const own = emptyWrites()
  if (operation.kind === 'put') own.puts.push(latin1Decode(operation.key))
  if (operation.kind !== 'delete') return own
  const { keys } = operation
  if (keys.kind === 'key') own.deletedKeys.push(latin1Decode(keys.key))
  else if (!isLax || keys.end !== null) own.deletedRanges.push(keys)
  return own
}

function emptyWrites(): Writes {
  return { puts: [], deletedKeys: [], deletedRanges: [] }
}

function addWrites(to: Writes, others: Writes): Writes {
  to.puts.push(...others.puts)
  to.deletedKeys.push(...others.deletedKeys)
  to.deletedRanges.push(...others.deletedRanges)
  return to
}

function isInRanges(keys: readonly string[], ranges: readonly KeyRange[]): boolean {
  if (ranges.length === 0) return false
  return keys.map(latin1Encode).some((key) => ranges.some((range) => contains(range, key)))
}

/** Whether a range contains a key. */
export function contains(keys: KeyRange, key: Uint8Array): boolean {
  if (keys.kind === 'key') return compareBytes(keys.key, key) === 0
  const { first, end } = keys
  return compareBytes(first, key) <= 0 && (end === null || compareBytes(key, end) < 0)
}

/** Returns the range of all keys that begin with these bytes. */
export function keysWithPrefix(prefix: Uint8Array): KeyRange {
  let length = prefix.length
  while (length > 0 && prefix[length - 1] === 0xff) length--
  if (length === 0) return { kind: 'range', first: prefix, end: null }
  const end = prefix.slice(0, length)
  end[length - 1] = (end[length - 1] as number) + 1
  return { kind: 'range', first: prefix, end }
}
