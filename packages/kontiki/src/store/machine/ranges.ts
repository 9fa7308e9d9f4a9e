/** Executes range reads (with limits, filters and sorting), and evaluates conditions on keys. */
import { compareBytes } from '../../base/bytes.ts'
import { defineLimit } from '../../base/limits.ts'
import { type Pace, type Steps, workOfBytes } from '../../base/steps.ts'
import type { KeySpace } from './key-space.ts'
import type { Address, Records } from './records.ts'
import type { Comparison, Condition, PageRequest, RangeRequest, RangeResult } from './requests.ts'
import { Selection } from './selection.ts'

/** The store as it was when a request began. */
export interface View {
  readonly space: KeySpace
  readonly revision: number
  readonly compactRevision: number
  /** The number of keys. */
  readonly keys: number
  readonly pace: Pace
}

/** A page has at most this many bytes of keys and values, or only one key. */
const pageBytesMax = defineLimit('store.pageBytesMax', 1024 * 1024, 64)

/** A page has at most this many keys. So it fits into a message, and is decoded quickly. */
const pageKeysMax = defineLimit('store.pageKeysMax', 10_000, 2)

/** Reads a range. `revision` is the store's revision, including this request's earlier changes. */
export function* readRange(
  { space, pace }: View,
  request: RangeRequest,
  revision: number,
): Steps<RangeResult<Selection>> {
  const { records } = space
  const wanted = request.limit || Infinity
  const asOf = request.revision === 0 ? revision : request.revision
  if (wantsOldestOrNewest(request)) {
    return { kind: 'range', revision, ...(yield* findOldestOrNewest(space, request, asOf, pace)) }
  }
  const [needsAll, hasBounds] = [isSorted(request), hasRevisionBounds(request)]
  let entries = new Selection(request.keysOnly)
  let more = false
  const visit = (address: Address): boolean => {
    if (hasBounds && !isWithinRevisionBounds(request, records, address)) return true
    more = entries.length >= wanted
    if (more && !needsAll) return false
    entries.add(records, address)
    return !more || request.sortsFirstKeys !== true
  }
  const count = yield* space.scan(request.keys, asOf, request.countOnly ? null : visit, true, pace)
  if (needsAll) entries = yield* entries.sortedBy(request.sortBy, request.descending, wanted, pace)
  return { kind: 'range', revision, entries, count, more }
}

/** Whether a range asks for its oldest or newest key, as each waiter of a lock does. */
function wantsOldestOrNewest({ limit, sortBy, countOnly, sortsFirstKeys }: RangeRequest): boolean {
  return limit === 1 && sortBy === 'createRevision' && !countOnly && sortsFirstKeys !== true
}

/** Finds the oldest or newest key of a range in one pass, without sorting. */
function* findOldestOrNewest(space: KeySpace, request: RangeRequest, asOf: number, pace: Pace) {
  const { records } = space
  const [sign, hasBounds] = [request.descending ? -1 : 1, hasRevisionBounds(request)]
  const entries = new Selection(request.keysOnly)
  let [lowest, matches] = [Infinity, 0]
  const visit = (address: Address): boolean => {
    if (hasBounds && !isWithinRevisionBounds(request, records, address)) return true
    const rank = sign * records.createRevision(address)
    matches += 1
    if (rank >= lowest) return true
    lowest = rank
    if (entries.length > 0) entries.removeLast()
    entries.add(records, address)
    return true
  }
  const count = yield* space.scan(request.keys, asOf, visit, true, pace)
  return { entries, count, more: matches > 1 }
}

/** Reads the first keys of a range. The cost does not depend on the keys after them. */
export function* readPage(
  { space, revision, pace }: View,
  request: PageRequest,
): Steps<RangeResult<Selection>> {
  const wanted = Math.min(request.limit || Infinity, pageKeysMax())
  const entries = new Selection(request.keysOnly)
  let more = false
  const visit = (address: Address): boolean => {
    entries.add(space.records, address)
    more = entries.length > wanted || (entries.length > 1 && entries.bytes > pageBytesMax())
    if (more) entries.removeLast()
    return !more
  }
  yield* space.scan(request.keys, request.revision || revision, visit, false, pace)
  return { kind: 'range', revision, entries, count: entries.length, more }
}

/** Fast path for a condition on one key. Null for a range, or if the key is newer than the view. */
export function tryEvaluate({ space, revision, pace }: View, condition: Condition): boolean | null {
  if (condition.keys.kind !== 'key') return null
  const latest = space.latest(condition.keys.key)
  if (latest !== 0 && space.records.modRevision(latest) > revision) return null
  if (space.existing(latest) === 0) return holdsForMissingKey(condition)
  pace.add(workOf(condition))
  return isSatisfied(condition.comparison, compareWithOperand(condition, space.records, latest))
}

/** Whether a condition is true for all its keys. */
export function* conditionHolds(
  { space, revision, pace }: View,
  condition: Condition,
): Steps<boolean> {
  let isTrueSoFar = true
  const visit = (address: Address): boolean => {
    pace.add(workOf(condition))
    isTrueSoFar = isSatisfied(
      condition.comparison,
      compareWithOperand(condition, space.records, address),
    )
    return isTrueSoFar
  }
  const count = yield* space.scan(condition.keys, revision, visit, false, pace)
  return count > 0 ? isTrueSoFar : holdsForMissingKey(condition)
}

function workOf(condition: Condition): number {
  return 2 + (condition.target === 'value' ? workOfBytes(condition.operand.length) : 0)
}

/** Evaluates a condition for a missing key, whose numbers are 0, and which matches no value. */
function holdsForMissingKey(condition: Condition): boolean {
  if (condition.target === 'value') return false
  return isSatisfied(condition.comparison, compare<number | bigint>(0, condition.operand))
}

/** Compares a record's field with the operand. It reads the whole entry only to compare values. */
function compareWithOperand(condition: Condition, records: Records, address: Address): number {
  switch (condition.target) {
    case 'value':
      return compareBytes(records.entry(address).value, condition.operand)
    case 'leaseId':
      return compare(records.leaseId(address), condition.operand)
    default:
      return compare(records[condition.target](address), condition.operand)
  }
}

/** `order` is below 0 if the key's field is less than the operand. */
function isSatisfied(comparison: Comparison, order: number): boolean {
  switch (comparison) {
    case 'equal':
      return order === 0
    case 'notEqual':
      return order !== 0
    case 'less':
      return order < 0
    default:
      return order > 0
  }
}

export function compare<T extends number | bigint>(a: T, b: T): number {
  return a < b ? -1 : a > b ? 1 : 0
}

/** Whether a range request is in ascending key order, without filters and without `countOnly`. */
export function isPlainRange(request: RangeRequest): boolean {
  return !isSorted(request) && !hasRevisionBounds(request) && !request.countOnly
}

/** Returns the maximum number of keys to read for a range. */
export function keyLimitOf(request: RangeRequest): number {
  if (request.countOnly) return 0
  return isPlainRange(request) && request.limit > 0 ? request.limit : Infinity
}

function isSorted({ sortBy, descending }: RangeRequest): boolean {
  return sortBy !== 'key' || descending
}

function hasRevisionBounds(request: RangeRequest): boolean {
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request
  return minModRevision + maxModRevision + minCreateRevision + maxCreateRevision > 0
}

function isWithinRevisionBounds(
  request: RangeRequest,
  records: Records,
  address: Address,
): boolean {
  const modRevision = records.modRevision(address)
  const createRevision = records.createRevision(address)
  return (
    modRevision >= request.minModRevision &&
    modRevision <= (request.maxModRevision || Infinity) &&
    createRevision >= request.minCreateRevision &&
    createRevision <= (request.maxCreateRevision || Infinity)
  )
}
