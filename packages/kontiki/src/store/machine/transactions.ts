/** Checks the limits of a transaction and decides its conditions, before anything is changed. */
import { compareBytes } from '../../base/bytes.ts'
import { partitionPoint } from '../../base/partition-point.ts'
import { type Pace, type Steps, sorted } from '../../base/steps.ts'
import { conditionHolds, keyLimitOf, tryEvaluate, type View } from './ranges.ts'
import {
  contains,
  type DeleteRequest,
  hasTooManyParts,
  type KeyRange,
  type Operation,
  type PutRequest,
  type RangeRequest,
  type StoreErrorCode,
  type TransactionRequest,
} from './requests.ts'

/** An operation other than a nested transaction. */
export type Action = RangeRequest | PutRequest | DeleteRequest

/** A transaction whose conditions are decided. */
export interface Branch {
  readonly kind: 'branch'
  readonly succeeded: boolean
  readonly parts: readonly (Action | Branch)[]
}

/** A transaction may read or delete at most `2 * keys in the store + extraReadKeysMax` keys. */
const extraReadKeysMax = 100_000

/** Maximum number of ranges in a transaction and its nested ones. Single keys do not count. */
export const rangesMax = 1024

/** Returns the branch that a transaction takes, or an error. Adds its operations to `actions`. */
export function* decideTransaction(
  view: View,
  transaction: TransactionRequest,
  actions: Action[],
): Steps<Branch | StoreErrorCode> {
  if (hasTooManyParts(transaction)) return 'tooManyOperations'
  if (hasRanges(transaction) && (yield* readsTooManyKeys(view, transaction))) return 'tooManyKeys'
  const branch = yield* branchOf(view, transaction, actions)
  const { isLax = false } = transaction
  const isRepeated = actions.length > 1 && (yield* repeatsKey(actions, isLax, view.pace))
  return isRepeated ? 'duplicateKey' : branch
}

function hasRanges(operation: Operation): boolean {
  if (operation.kind === 'put') return false
  if (operation.kind !== 'transaction') return operation.keys.kind === 'range'
  const { conditions, success, failure } = operation
  if (conditions.some(({ keys }) => keys.kind === 'range')) return true
  return success.some(hasRanges) || failure.some(hasRanges)
}

/**
 * Whether the ranges of a transaction contain many more keys than the store. Without this check, a
 * short command could exhaust the memory of all servers, and again after each restart.
 */
function* readsTooManyKeys(view: View, transaction: TransactionRequest): Steps<boolean> {
  const counter = new KeyCounter(view)
  const keys = yield* counter.keysOf([transaction])
  return keys > 2 * view.keys + extraReadKeysMax || counter.ranges > rangesMax
}

/**
 * Counts the keys that the operations of one transaction can read or delete. It is a class because
 * nested generator functions would cost V8 a new prototype for each transaction.
 */
class KeyCounter {
  ranges = 0
  #puts = 0
  readonly #view: View

  constructor(view: View) {
    this.#view = view
  }

  *keysOf(operations: readonly Operation[]): Steps<number> {
    let sum = 0
    for (const one of operations) {
      if (one.kind === 'put') this.#puts += 1
      else if (one.kind === 'delete') sum += yield* this.#countOf(one.keys)
      else if (one.kind === 'range') {
        sum += Math.min(yield* this.#countOf(one.keys, one.revision), keyLimitOf(one))
      } else {
        for (const { keys } of one.conditions) sum += yield* this.#countOf(keys)
        sum += Math.max(yield* this.keysOf(one.success), yield* this.keysOf(one.failure))
      }
    }
    return sum
  }

  *#countOf(keys: KeyRange, revision = 0): Steps<number> {
    if (keys.kind === 'key') return 0
    if (++this.ranges > rangesMax) return Infinity
    const view = this.#view
    const isKept = revision !== 0 && revision >= view.compactRevision
    const asOf = isKept ? Math.min(revision, view.revision) : view.revision
    // Any earlier put of the transaction may be in the range.
    return (yield* view.space.scan(keys, asOf, null, true, view.pace)) + this.#puts
  }
}

function* branchOf(view: View, transaction: TransactionRequest, actions: Action[]): Steps<Branch> {
  let succeeded = true
  for (const condition of transaction.conditions) {
    succeeded &&= tryEvaluate(view, condition) ?? (yield* conditionHolds(view, condition))
    if (view.pace.spend(4)) yield
  }
  const parts: (Action | Branch)[] = []
  for (const one of succeeded ? transaction.success : transaction.failure) {
    if (one.kind !== 'transaction') actions.push(one)
    parts.push(one.kind === 'transaction' ? yield* branchOf(view, one, actions) : one)
  }
  return { kind: 'branch', succeeded, parts }
}

/**
 * Whether the transaction puts a key and also puts it again or deletes it. That would invalidate
 * the up-front checks, such as the quota. Unlike `problemOf`, this looks only at the executed
 * branches, so it costs only a sort of the keys. With `isLax`, deleting a put's key is allowed,
 * unless the put keeps the old value or lease.
 */
function* repeatsKey(actions: readonly Action[], isLax: boolean, pace: Pace): Steps<boolean> {
  const byKey = (a: PutRequest, b: PutRequest): number => compareBytes(a.key, b.key)
  const unsorted = actions.filter((one) => one.kind === 'put')
  const puts = yield* sorted(unsorted, byKey, pace)
  const needed = puts.filter(({ value, leaseId }) => !isLax || value === null || leaseId === null)
  const keys = needed.map(({ key }) => key)
  return (
    puts.some((put, at) => at > 0 && byKey(put, puts[at - 1] as PutRequest) === 0) ||
    actions.some((one) => one.kind === 'delete' && containsAny(one.keys, keys))
  )
}

function containsAny(keys: KeyRange, ascending: readonly Uint8Array[]): boolean {
  const first = keys.kind === 'key' ? keys.key : keys.first
  const low = partitionPoint(ascending, (key) => compareBytes(key, first) < 0)
  return low < ascending.length && contains(keys, ascending[low] as Uint8Array)
}
