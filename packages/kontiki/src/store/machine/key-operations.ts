/**
 * Executes the operations on keys: ranges, puts, increments, deletions and transactions. The caller
 * has checked the permissions.
 */
import { latin1Decode, noBytes } from '../../base/bytes.ts'
import { type Pace, type Steps, workOfBytes } from '../../base/steps.ts'
import { addToCounter, encodeCounter } from './counters.ts'
import { expiryBytes } from './expiries.ts'
import { isLockKey, isReserved } from './internal-keys.ts'
import { isPlainRange, readRange, type View } from './ranges.ts'
import { type Address, sizeOfChange } from './records.ts'
import type {
  DeleteRequest,
  IncrementRequest,
  KeyValue,
  ListedResult,
  Operation,
  PutRequest,
  RangeRequest,
  RangeResult,
  StoreErrorCode,
  StoreResult,
} from './requests.ts'
import { refusal } from './results.ts'
import { Selection } from './selection.ts'
import type { StoreState } from './store-state.ts'
import { type Action, type Branch, decideTransaction } from './transactions.ts'

/** The work of changing a key, as a multiple of the work of reading one. */
export const workPerKeyChange = 6

export class KeyOperations {
  /** Counts of the operations that this server has executed. Deleting a range counts once. */
  readonly executed: { puts: number; deletions: number } = { puts: 0, deletions: 0 }
  readonly #state: StoreState

  constructor(state: StoreState) {
    this.#state = state
  }

  putAndPublish(put: PutRequest): StoreResult {
    const problem = this.#putProblem(put)
    if (problem !== null) return refusal(problem)
    if (!this.#state.hasSpaceFor(this.#sizeOf(put))) return refusal('noSpace')
    const result = this.#put(put)
    this.#state.publish()
    return result
  }

  increment({ key, by, ttlMs, ifExists }: IncrementRequest): StoreResult {
    const current = this.#state.keySpace.existing(this.#state.keySpace.latest(key))
    if (current === 0 && ifExists) return refusal('keyNotFound')
    const sum = addToCounter(
      current === 0 ? null : this.#state.keySpace.records.entry(current).value,
      by,
    )
    if (typeof sum === 'string') return refusal(sum)
    const end = current === 0 ? { leaseId: 0n, ...(ttlMs && { ttlMs }) } : { leaseId: null }
    const value = encodeCounter(sum)
    const result = this.putAndPublish({ kind: 'put', key, value, withPrevious: false, ...end })
    return result.kind === 'error' ? result : { kind: 'sum', revision: result.revision, sum }
  }

  /** Executes an operation or a transaction. All checks come before the first change. */
  *execute(operation: Operation, view: View, isCommand: boolean): Steps<ListedResult> {
    const isAlone = operation.kind !== 'transaction'
    const actions: Action[] = isAlone ? [operation] : []
    const part = isAlone ? operation : yield* decideTransaction(view, operation, actions)
    if (typeof part === 'string') return refusal(part)
    let size = 0
    for (const action of actions) {
      const problem = this.#problemOf(action, view)
      if (problem !== null) return refusal(problem)
      if (action.kind === 'put') size += this.#sizeOf(action)
      if (view.pace.spend(1)) yield
    }
    if (!this.#state.hasSpaceFor(size)) return refusal('noSpace')
    return yield* this.#executeAction(part, view, isCommand)
  }

  /** Returns the maximum number of bytes that a put adds to the store's size. */
  #sizeOf({ key, value, ttlMs }: PutRequest): number {
    const expiry = ttlMs === undefined ? 0 : expiryBytes + key.length
    return sizeOfChange(key.length, (value ?? this.#valueOf(key)).length) + expiry
  }

  #valueOf(key: Uint8Array): Uint8Array {
    const current = this.#state.keySpace.existing(this.#state.keySpace.latest(key))
    return current === 0 ? noBytes : this.#state.keySpace.records.entry(current).value
  }

  #problemOf(action: Action, view: View): StoreErrorCode | null {
    if (action.kind === 'put') return this.#putProblem(action)
    if (action.kind === 'delete') return null
    return revisionProblem(action.negativeRevision ?? action.revision, view)
  }

  #putProblem({ key, value, leaseId, ttlMs }: PutRequest): StoreErrorCode | null {
    if (ttlMs !== undefined && !this.#state.expiries.hasRoomFor(key)) return 'noSpace'
    const hasLease = leaseId !== null && leaseId !== 0n
    if (hasLease && this.#state.leases.get(leaseId) === undefined) return 'leaseNotFound'
    if (value !== null && leaseId !== null) return null
    return this.#state.keySpace.existing(this.#state.keySpace.latest(key)) === 0
      ? 'keyNotFound'
      : null
  }

  *#executeAction(part: Action | Branch, view: View, isCommand: boolean): Steps<ListedResult> {
    switch (part.kind) {
      case 'range':
        return yield* readRange(view, part, isCommand ? this.#state.commandRevision : view.revision)
      case 'put': {
        const before = view.space.records.size
        const result = this.#put(part)
        if (view.pace.spend(workPerKeyChange + workOfBytes(view.space.records.size - before))) yield
        return result
      }
      case 'delete':
        return yield* this.#delete(part, view.pace)
      default: {
        const results: ListedResult[] = []
        for (const one of part.parts) {
          const before = view.space.records.size
          const result = isCommand ? this.#tryFastAction(one) : null
          results.push(result ?? (yield* this.#executeAction(one, view, isCommand)))
          const work = workPerKeyChange + workOfBytes(view.space.records.size - before)
          if (result !== null && view.pace.spend(work)) yield
        }
        const revision = isCommand ? this.#state.commandRevision : view.revision
        return { kind: 'transaction', revision, succeeded: part.succeeded, results }
      }
    }
  }

  *#delete({ keys, withPrevious, onlyData }: DeleteRequest, pace: Pace): Steps<ListedResult> {
    const { records } = this.#state.keySpace
    const previous = new Selection()
    let deleted = 0
    const visit = (address: Address): boolean => {
      const key = records.key(address)
      const hasLease = records.leaseId(address) !== 0n
      if (onlyData && (isReserved(key) || (hasLease && isLockKey(records.entry(address))))) {
        return true
      }
      deleted += 1
      if (withPrevious) previous.add(records, address)
      this.#deleteKey(key, address)
      pace.add(workPerKeyChange + workOfBytes(key.length))
      return true
    }
    yield* this.#state.keySpace.scan(keys, this.#state.revision + 1, visit, true, pace)
    this.executed.deletions += 1
    return { kind: 'delete', revision: this.#state.commandRevision, deleted, previous }
  }

  #put({ key, value, leaseId, withPrevious, ttlMs }: PutRequest): StoreResult {
    const { records } = this.#state.keySpace
    const latest = this.#state.keySpace.latest(key)
    const current = this.#state.keySpace.existing(latest)
    const modRevision = this.#state.revision + 1
    const previous =
      current !== 0 && (withPrevious || value === null) ? records.entry(current) : null
    const entry: KeyValue = {
      key,
      value: value ?? previous?.value ?? noBytes,
      createRevision: current === 0 ? modRevision : records.createRevision(current),
      modRevision,
      version: current === 0 ? 1 : records.version(current) + 1,
      leaseId: leaseId ?? (current === 0 ? 0n : records.leaseId(current)),
    }
    this.#state.append(entry, latest)
    if (current !== 0 && leaseId !== null) this.#state.expiries.delete(key)
    if (ttlMs !== undefined) {
      this.#state.expiries.add({
        key: latin1Decode(key),
        dateMs: this.#state.commandTimestampMs + ttlMs,
      })
    }
    this.executed.puts += 1
    return { kind: 'put', revision: modRevision, previous: withPrevious ? previous : null }
  }

  #deleteKey(key: Uint8Array, current: Address): void {
    this.#state.expiries.delete(key)
    this.#state.append(this.#state.deletionOf(key), current)
  }

  /** Executes a put, or a plain read or deletion of one key, without steps. Otherwise null. */
  #tryFastAction(part: Action | Branch): StoreResult | null {
    if (part.kind === 'put') return this.#put(part)
    if (part.kind === 'branch' || part.keys.kind !== 'key') return null
    if (part.kind === 'range' ? !isPlainCurrentRead(part) : part.withPrevious) return null
    if (part.kind === 'delete' && part.onlyData) return null
    const current = this.#state.keySpace.existing(this.#state.keySpace.latest(part.keys.key))
    if (part.kind === 'range') return this.rangeOf(current, this.#state.commandRevision)
    if (current !== 0) this.#deleteKey(part.keys.key, current)
    this.executed.deletions += 1
    return {
      kind: 'delete',
      revision: this.#state.commandRevision,
      deleted: current && 1,
      previous: [],
    }
  }

  rangeOf(address: Address, revision: number): RangeResult {
    const entries = address === 0 ? [] : [this.#state.keySpace.records.entry(address)]
    return { kind: 'range', revision, entries, count: entries.length, more: false }
  }
}

/** Whether a range asks for the current keys with their values, and for nothing else. */
export function isPlainCurrentRead(range: RangeRequest): boolean {
  return range.revision === 0 && !range.keysOnly && isPlainRange(range)
}

export function revisionProblem(revision: number, view: View): StoreErrorCode | null {
  if (revision > view.revision) return 'futureRevision'
  return revision !== 0 && revision < view.compactRevision ? 'compacted' : null
}
