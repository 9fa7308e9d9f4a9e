/**
 * The model of the store, written independently of its state machine: revisions, ranges,
 * transactions, leases and compactions. A state contains all earlier ones, so that old revisions
 * can be read, and watches can be compared with it.
 *
 * `storeModel` is for the linearizability checker. Every change has its own revision, and every
 * answer contains the store's revision. So nearly every answer fits at one place in the order, and
 * the search takes hardly longer than executing the operations once.
 */

import { bytesEqual, compareBytes, latin1Decode, noBytes } from 'kontiki/internal/base/bytes.js'
import { isBytes } from 'kontiki/internal/base/realms.js'
import type { Term } from 'kontiki/internal/consensus/raft/index.js'
import {
  type ChangesRequest,
  type Condition,
  defaultRange,
  encodeStoreResult,
  type KeyRange,
  type KeyValue,
  type PutRequest,
  type RangeRequest,
  type StoreCommand,
  type StoreErrorCode,
  type Operation as StoreOperation,
  type StoreQuery,
  type StoreResult,
  type TransactionRequest,
} from 'kontiki/internal/store/machine/index.js'
import type { RecordedOperation } from './history.ts'
import type { Model } from './model.ts'
import { noAnswer } from './register-models.ts'

/** An immutable state of the store. */
export interface StoreState {
  readonly revision: number
  /** The existing keys with their values, sorted by key. */
  readonly entries: readonly KeyValue[]
  /** What this revision has changed, in order. A deletion has the createRevision 0. */
  readonly changes: readonly KeyValue[]
  /** The store at the revision before this one; null for the first. */
  readonly before: StoreState | null
  readonly compactRevision: number
  /** Each lease's TTL in seconds, by id. Null if leases are not tracked: then any id is valid. */
  readonly leases: ReadonlyMap<bigint, number> | null
  /** Size of the keys, the values, the leases, and the changes since the last compaction. */
  readonly bytes: number
  readonly quotaBytes: number
  /** Whether the last change that needed space was refused. */
  readonly isFull: boolean
}

/** The empty store. */
export const emptyStore: StoreState = {
  revision: 1,
  entries: [],
  changes: [],
  before: null,
  compactRevision: -1,
  leases: new Map(),
  bytes: 0,
  quotaBytes: 2 ** 31,
  isFull: false,
}

/**
 * Executes a valid request, as a log entry of `term`. Returns the new state and the result.
 *
 * @example
 * ```ts
 * const grant = { kind: 'grantLease', leaseId: 7n, ttlSeconds: 5 } as const
 * const { state, result } = executeInModel(emptyStore, grant, 1)
 * ```
 */
export function executeInModel(
  state: StoreState,
  request: StoreCommand | StoreQuery,
  term: Term,
): { readonly state: StoreState; readonly result: StoreResult } {
  if (request.kind === 'batch') return executeEach(state, request.puts, term)
  const draft = new PendingState(state)
  try {
    const result = draft.execute(request, term)
    return { state: draft.finish(), result }
  } catch (error) {
    if (!(error instanceof Refusal)) throw error
    const isFilled = error.code === 'noSpace' && !state.isFull
    const after = isFilled ? { ...state, isFull: true } : state
    return { state: after, result: { kind: 'error', code: error.code } }
  }
}

function executeEach(
  before: StoreState,
  puts: readonly PutRequest[],
  term: Term,
): ReturnType<typeof executeInModel> {
  let state = before
  const outcomes = puts.map((put) => {
    const { state: after, result } = executeInModel(state, put, term)
    state = after
    return result.kind === 'error' ? result.code : result.revision
  })
  return { state, result: { kind: 'batch', revision: state.revision, outcomes } }
}

/** Returns the store as it was at an earlier revision. */
function storeAt(state: StoreState, revision: number): StoreState {
  let at = state
  while (at.revision > revision && at.before !== null) at = at.before
  return at
}

/** Returns the changes to `keys` from the position `from` on, oldest first. */
function changesSince(state: StoreState, { keys, from }: ChangesRequest): KeyValue[] {
  const revisions: KeyValue[][] = []
  for (let at: StoreState | null = state; at !== null; at = at.before) {
    if (at.revision < from.revision) break
    const changes = at.changes.filter(({ key }) => isInRange(keys, key))
    revisions.unshift(at.revision === from.revision ? changes.slice(from.skip) : changes)
  }
  return revisions.flat()
}

export function isInRange(keys: KeyRange, key: Uint8Array): boolean {
  if (keys.kind === 'key') return compareBytes(key, keys.key) === 0
  const isBelowEnd = keys.end === null || compareBytes(key, keys.end) < 0
  return isBelowEnd && compareBytes(key, keys.first) >= 0
}

/** Rejects a request before it has an effect. Not an `Error`, whose stack is slow to capture. */
class Refusal {
  readonly code: StoreErrorCode

  constructor(code: StoreErrorCode) {
    this.code = code
  }
}

/** Executes one request, and collects its changes until `finish` returns the new state. */
class PendingState {
  readonly #before: StoreState
  readonly #changes: KeyValue[] = []
  #entries: readonly KeyValue[]
  /** The new values of the state's fields other than the keys, such as the leases. */
  #otherFields: Partial<StoreState> = {}
  /** The space that the request needs. Deletions need none. */
  #neededBytes = 0

  constructor(state: StoreState) {
    this.#before = state
    this.#entries = state.entries
  }

  finish(): StoreState {
    const before = this.#before
    const others = { ...this.#otherFields }
    const addedLeaseBytes =
      sizeOfLeases(others.leases ?? before.leases) - sizeOfLeases(before.leases)
    others.bytes ??= before.bytes + addedLeaseBytes + sizeOf(this.#changes)
    if ('compactRevision' in others || 'quotaBytes' in others || addedLeaseBytes < 0) {
      const { isFull, bytes, quotaBytes } = { ...before, ...others }
      others.isFull = isFull && bytes > 0.9 * quotaBytes
    }
    if (this.#neededBytes > 0) {
      const share = before.isFull ? 0.9 : 1
      others.isFull = before.bytes + this.#neededBytes > share * before.quotaBytes
      if (others.isFull) throw new Refusal('noSpace')
    }
    if (this.#changes.length === 0) {
      const names = Object.keys(others) as (keyof StoreState)[]
      const isSame = names.every((name) => others[name] === before[name])
      return isSame ? before : { ...before, ...others }
    }
    return {
      ...before,
      ...others,
      revision: before.revision + 1,
      entries: this.#entries,
      changes: this.#changes,
      before,
    }
  }

  execute(request: Exclude<StoreCommand | StoreQuery, { kind: 'batch' }>, term: Term): StoreResult {
    const revision = this.#revision
    switch (request.kind) {
      case 'compact':
        if (request.revision <= this.#before.compactRevision) throw new Refusal('compacted')
        if (request.revision > revision) throw new Refusal('futureRevision')
        this.#otherFields = {
          compactRevision: request.revision,
          bytes: sizeAfterCompaction(this.#before, request.revision) + sizeOfLeases(this.#leases),
        }
        return { kind: 'done', revision }
      case 'grantLease':
        if (this.#leases?.has(request.leaseId) === true) throw new Refusal('leaseExists')
        this.#setLease(request.leaseId, request.ttlSeconds)
        this.#neededBytes += leaseBytes
        return { kind: 'done', revision }
      case 'revokeLease':
        this.#requireLease(request.leaseId)
        if (request.term !== null && request.term !== term) throw new Refusal('notLeader')
        for (const kv of this.#entriesOf(request.leaseId)) this.#change(deletion(kv.key, revision))
        this.#setLease(request.leaseId, null)
        return { kind: 'done', revision: this.#revision }
      case 'lease': {
        this.#requireLease(request.leaseId)
        const ttlSeconds = this.#leases?.get(request.leaseId) ?? 0
        const keys = this.#entriesOf(request.leaseId).map(({ key }) => key)
        return { kind: 'lease', revision, ttlSeconds, remainingMs: null, keys }
      }
      case 'leases':
        return { kind: 'leases', revision, leaseIds: [...(this.#leases?.keys() ?? [])] }
      case 'stats': {
        const { compactRevision, bytes, quotaBytes, isFull } = this.#before
        const historyBytes = bytes - sizeOf(this.#entries) - sizeOfLeases(this.#leases)
        const sizes = { heldBytes: 0, bytes, historyBytes, quotaBytes, isFull }
        const counts = { keys: this.#entries.length, leases: this.#leases?.size ?? 0 }
        return { kind: 'stats', revision, compactRevision, ...counts, ...sizes }
      }
      case 'setQuota':
        this.#otherFields = { quotaBytes: request.quotaBytes }
        return { kind: 'done', revision }
      case 'setAlarm':
        this.#otherFields = { isFull: request.isFull }
        return { kind: 'done', revision }
      case 'publish':
        return { kind: 'done', revision }
      case 'changes': {
        const { from } = request
        if (from.revision < this.#before.compactRevision) throw new Refusal('compacted')
        const next = from.revision > revision ? from : { revision: revision + 1, skip: 0 }
        return { kind: 'changes', revision, changes: changesSince(this.#before, request), next }
      }
      case 'page': {
        // Treat a page as a range: the values are too small to reach a page's limit of bytes.
        const result = this.#executeOperation({ ...defaultRange, ...request, kind: 'range' })
        return result.kind === 'range' ? { ...result, count: result.entries.length } : result
      }
      case 'access':
      case 'users':
      case 'checkpoint':
      case 'increment':
      case 'expire':
        // These requests need optional features, which the model never activates.
        throw new Refusal('malformed')
      case 'renewLease':
        // Renewing a lease needs a leader's clock, and the model has no clock.
        throw new Refusal('notLeader')
      default:
        return this.#executeOperation(request)
    }
  }

  get #leases(): ReadonlyMap<bigint, number> | null {
    return this.#before.leases
  }

  get #revision(): number {
    return this.#before.revision + (this.#changes.length > 0 ? 1 : 0)
  }

  #executeOperation(operation: StoreOperation): StoreResult {
    switch (operation.kind) {
      case 'range':
        return this.#range(operation)
      case 'put':
        return this.#put(operation)
      case 'delete': {
        const entries = this.#entries.filter(({ key }) => isInRange(operation.keys, key))
        for (const { key } of entries) this.#change(deletion(key, this.#before.revision))
        const previous = operation.withPrevious ? entries : []
        return { kind: 'delete', revision: this.#revision, deleted: entries.length, previous }
      }
      default: {
        const succeeded = operation.conditions.every((condition) => this.#conditionHolds(condition))
        const operations = succeeded ? operation.success : operation.failure
        const results = operations.map((one) => this.#executeOperation(one))
        return { kind: 'transaction', revision: this.#revision, succeeded, results }
      }
    }
  }

  /** Conditions refer to the state before the whole transaction. */
  #conditionHolds({ keys, target, comparison, operand }: Condition): boolean {
    const entries = this.#before.entries.filter(({ key }) => isInRange(keys, key))
    const fields = entries.map((entry) => entry[target])
    if (fields.length === 0) {
      if (target === 'value') return false
      fields.push(target === 'leaseId' ? 0n : 0)
    }
    return fields.every((field) => {
      const order = compareFields(field, operand)
      if (comparison === 'equal') return order === 0
      if (comparison === 'notEqual') return order !== 0
      return comparison === 'less' ? order < 0 : order > 0
    })
  }

  #put({ key, value, leaseId, withPrevious }: PutRequest): StoreResult {
    const old = this.#entries.find((entry) => compareBytes(entry.key, key) === 0)
    if (leaseId !== null && leaseId !== 0n) this.#requireLease(leaseId)
    if (old === undefined && (value === null || leaseId === null)) throw new Refusal('keyNotFound')
    const modRevision = this.#before.revision + 1
    this.#change({
      key,
      value: value ?? old?.value ?? noBytes,
      createRevision: old?.createRevision ?? modRevision,
      modRevision,
      version: (old?.version ?? 0) + 1,
      leaseId: leaseId ?? old?.leaseId ?? 0n,
    })
    return { kind: 'put', revision: modRevision, previous: (withPrevious && old) || null }
  }

  #range(request: RangeRequest): StoreResult {
    const { revision, limit, sortBy, descending, countOnly, keysOnly } = request
    if (revision > this.#before.revision) throw new Refusal('futureRevision')
    if (revision !== 0 && revision < this.#before.compactRevision) throw new Refusal('compacted')
    const source = revision === 0 ? this.#entries : storeAt(this.#before, revision).entries
    const all = source.filter(({ key }) => isInRange(request.keys, key))
    let entries = countOnly ? [] : all.filter((entry) => matchesRevisionFilters(request, entry))
    entries.sort((a, b) => (descending ? -1 : 1) * compareFields(a[sortBy], b[sortBy]))
    const more = limit > 0 && entries.length > limit
    if (more) entries = entries.slice(0, limit)
    if (keysOnly) entries = entries.map((entry) => ({ ...entry, value: noBytes }))
    return { kind: 'range', revision: this.#revision, entries, count: all.length, more }
  }

  #entriesOf(leaseId: bigint): readonly KeyValue[] {
    return this.#entries.filter((entry) => entry.leaseId === leaseId)
  }

  #requireLease(leaseId: bigint): void {
    if (this.#leases?.has(leaseId) === false) throw new Refusal('leaseNotFound')
  }

  #setLease(leaseId: bigint, ttlSeconds: number | null): void {
    if (this.#leases === null) return
    const leases = new Map(this.#leases)
    if (ttlSeconds === null) leases.delete(leaseId)
    else leases.set(leaseId, ttlSeconds)
    this.#otherFields = { ...this.#otherFields, leases }
  }

  #change(entry: KeyValue): void {
    this.#changes.push(entry)
    if (entry.createRevision > 0) this.#neededBytes += sizeOf([entry])
    const entries = [...this.#entries]
    let at = 0
    while (at < entries.length && compareBytes((entries[at] as KeyValue).key, entry.key) < 0) at++
    const isThere = at < entries.length && bytesEqual((entries[at] as KeyValue).key, entry.key)
    entries.splice(at, isThere ? 1 : 0, ...(entry.createRevision === 0 ? [] : [entry]))
    this.#entries = entries
  }
}

/** The bytes that each change counts against the quota, in addition to its key and value. */
const changeBytes = 64

const leaseBytes = 512

function sizeOfLeases(leases: StoreState['leases']): number {
  return leaseBytes * (leases?.size ?? 0)
}

function sizeOf(changes: readonly KeyValue[]): number {
  return changes.reduce((size, { key, value }) => size + changeBytes + key.length + value.length, 0)
}

/** Returns the size of the changes that can still be read or watched. */
function sizeAfterCompaction(state: StoreState, compactRevision: number): number {
  let size = 0
  /** For each key, the revision of the change that replaced the one being visited. */
  const nextRevision = new Map<string, number>()
  for (let at: StoreState | null = state; at !== null; at = at.before) {
    for (const change of at.changes) {
      const key = latin1Decode(change.key)
      const isDeletion = change.createRevision === 0
      const end = isDeletion ? at.revision : (nextRevision.get(key) ?? Infinity)
      if (end > compactRevision) size += sizeOf([change])
      nextRevision.set(key, at.revision)
    }
  }
  return size
}

function deletion(key: Uint8Array, revision: number): KeyValue {
  const modRevision = revision + 1
  return { key, value: noBytes, createRevision: 0, modRevision, version: 0, leaseId: 0n }
}

function compareFields<T extends number | bigint | Uint8Array>(a: T, b: T): number {
  if (isBytes(a)) return compareBytes(a, b as Uint8Array)
  return a < b ? -1 : a > b ? 1 : 0
}

function matchesRevisionFilters(
  request: RangeRequest,
  { modRevision, createRevision }: KeyValue,
): boolean {
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request
  const isNotAbove = (revision: number, max: number): boolean => max === 0 || revision <= max
  return (
    modRevision >= minModRevision &&
    createRevision >= minCreateRevision &&
    isNotAbove(modRevision, maxModRevision) &&
    isNotAbove(createRevision, maxCreateRevision)
  )
}

/* The model for the linearizability checker. */

export type StoreInput =
  | StoreCommand
  | StoreQuery
  /** Reads all changes so far, as a watch reports them from the first revision on. */
  | { readonly kind: 'history' }

export type StoreOutput =
  | StoreResult
  /** The changes of each revision, from revision 2 on. */
  | { readonly kind: 'history'; readonly revisions: readonly (readonly KeyValue[])[] }

/**
 * The model of the store. It does not track which leases exist and what is compacted: the leader's
 * clock decides that. So it accepts errors about leases and compaction at any point, and checks
 * everything else.
 *
 * If the history contains a complete `history` operation, that operation shows which operations
 * without an answer took effect, and where.
 */
export const storeModel: Model<StoreState, StoreInput, StoreOutput> = createStoreModel(null)

function createStoreModel(
  places: RevisionHints | null,
): Model<StoreState, StoreInput, StoreOutput> {
  const first: StoreState = { ...emptyStore, leases: null }
  const later = new Map<StoreState, Map<string, StoreState>>()
  /** Interns a state: equal changes to the same previous state return the same object. */
  const shared = (next: StoreState): StoreState => {
    const before = next.before as StoreState
    const siblings = later.get(before) ?? new Map<string, StoreState>()
    later.set(before, siblings)
    const key = changesText(next.changes)
    const known = siblings.get(key) ?? next
    siblings.set(key, known)
    return known
  }
  return {
    name: 'store',
    partition: () => '',
    init: () => first,
    step: (state, input, output) => {
      if (isUnchecked(input, output)) return isAtRevision(state, output) ? state : undefined
      if (input.kind === 'history') return isHistoryOf(state, output) ? state : undefined
      if (!revisionMayFollow(state, output)) return undefined
      // The model has no terms, so run a revocation in the term that it expects.
      const term = input.kind === 'revokeLease' ? (input.term ?? 0) : 0
      const next = executeInModel(state, input, term)
      if (output !== undefined && !isSameResult(next.result, output)) return undefined
      if (next.state === state) return state
      if (places?.allows(next.state, output !== undefined) === false) return undefined
      return shared(next.state)
    },
    key: (state) => state,
    readOnly: (input) => places?.canIgnore(input) ?? isReadOnly(input),
    narrow: (operations) => createStoreModel(new RevisionHints(operations)),
    describe: (input, output) => {
      const asked = `asked to ${requestText(input)}`
      return output === undefined
        ? `${asked}${noAnswer}`
        : `${asked}, and got ${resultText(output)}`
    },
    label: (input) => requestText(input),
    describeState: ({ revision, entries }) => `revision ${revision}: ${entriesText(entries)}`,
  }
}

/** Requests whose results are not checked: they depend on more than the keys, and change none. */
const uncheckedKinds: readonly StoreInput['kind'][] = [
  ...(['compact', 'grantLease', 'lease', 'leases', 'publish', 'renewLease', 'stats'] as const),
  ...(['setAlarm', 'setQuota'] as const),
]

const uncheckedErrors: readonly StoreErrorCode[] = [
  ...(['compacted', 'leaseExists', 'leaseNotFound', 'noSpace', 'notLeader'] as const),
]

function isUnchecked({ kind }: StoreInput, output: StoreOutput | undefined): boolean {
  if (uncheckedKinds.includes(kind)) return true
  return output?.kind === 'error' && uncheckedErrors.includes(output.code)
}

function isAtRevision(state: StoreState, output: StoreOutput | undefined): boolean {
  return output === undefined || !('revision' in output) || output.revision === state.revision
}

/** A quick filter: whether the answer's revision can follow this state. Most orders fail it. */
function revisionMayFollow({ revision }: StoreState, output: StoreOutput | undefined): boolean {
  if (output === undefined || !('revision' in output)) return true
  // Revoking a lease raises the revision only if the lease had keys, so accept either case.
  if (output.kind === 'done' && output.revision === revision + 1) return true
  return output.revision === revision + (hasChanged(output) ? 1 : 0)
}

/**
 * Whether this answer shows that a key has changed. False for `done`, which does not show it.
 *
 * @internal
 */
export function hasChanged(output: StoreOutput): boolean {
  if (output.kind === 'transaction') return output.results.some(hasChanged)
  return output.kind === 'put' || (output.kind === 'delete' && output.deleted > 0)
}

function isSameResult(result: StoreResult, output: StoreOutput): boolean {
  if (output.kind === 'history' || result.kind !== output.kind) return false
  return bytesEqual(encodeStoreResult(result), encodeStoreResult(output))
}

function isHistoryOf(state: StoreState, output: StoreOutput | undefined): boolean {
  if (output === undefined) return true
  if (output.kind !== 'history' || output.revisions.length !== state.revision - 1) return false
  for (let at = state; at.before !== null; at = at.before) {
    if (changesText(at.changes) !== changesText(output.revisions[at.revision - 2] ?? []))
      return false
  }
  return true
}

function isReadOnly(input: StoreInput): boolean {
  if (input.kind === 'transaction') return [...input.success, ...input.failure].every(isReadOnly)
  return input.kind === 'range' || input.kind === 'history' || uncheckedKinds.includes(input.kind)
}

/** Uses the revisions in the answers to rule out orders of the operations early. */
class RevisionHints {
  /** The changes of each revision, as text, if they are known. */
  readonly #changes = new Map<number, string>()
  /** The revisions created by operations that were answered. */
  readonly #answeredRevisions = new Set<number>()
  /** Operations that changed nothing, or whose values appear nowhere in the store's history. */
  readonly #ignorableInputs = new Set<StoreInput>()
  #lastRevision = 0

  constructor(operations: readonly RecordedOperation<StoreInput, StoreOutput>[]) {
    let text: string | null = null
    for (const { output } of operations) {
      if (output === undefined) continue
      if (output.kind === 'error') {
        // The answer has no revision, so there may be any number of changes before it.
        if (!uncheckedErrors.includes(output.code)) this.#lastRevision = Infinity
        continue
      }
      if (output.kind === 'history') {
        const texts = output.revisions.map(changesText)
        for (const [at, changes] of texts.entries()) this.#changes.set(at + 2, changes)
        text = texts.join('\n')
        this.#lastRevision = Math.max(this.#lastRevision, output.revisions.length + 1)
        continue
      }
      if (hasChanged(output)) this.#answeredRevisions.add(output.revision)
      this.#lastRevision = Math.max(this.#lastRevision, output.revision)
    }
    for (const { input, output } of operations) {
      const canIgnore =
        output === undefined
          ? text !== null && isAbsentFromHistory(input, text)
          : output.kind === 'error' || (output.kind !== 'done' && !hasChanged(output))
      if (canIgnore || isReadOnly(input)) this.#ignorableInputs.add(input)
    }
  }

  canIgnore(input: StoreInput): boolean {
    return this.#ignorableInputs.has(input)
  }

  /** Whether the answers allow an operation to create the revision of this state. */
  allows({ revision, changes }: StoreState, isAnswered: boolean): boolean {
    if (revision > this.#lastRevision) return false
    if (!isAnswered && this.#answeredRevisions.has(revision)) return false
    const known = this.#changes.get(revision)
    return known === undefined || known === changesText(changes)
  }
}

/** Whether the operation puts values, and none of them appears in the store's history. */
function isAbsentFromHistory(input: StoreInput, history: string): boolean {
  const values = valuesPutBy(input)
  return values.length > 0 && !values.some((value) => history.includes(value))
}

/** Returns the values that an operation may put. A deletion counts as the empty string. */
function valuesPutBy(input: StoreInput): string[] {
  if (input.kind === 'put') return [input.value === null ? '' : latin1Decode(input.value)]
  if (input.kind === 'delete') return ['']
  return input.kind === 'transaction'
    ? [...input.success, ...input.failure].flatMap(valuesPutBy)
    : []
}

/**
 * Serializes changes, so that two lists can be compared as strings.
 *
 * @internal
 */
export function changesText(changes: readonly KeyValue[]): string {
  return changes
    .map(({ key, value, createRevision, version, leaseId }) => {
      return `${latin1Decode(key)} ${createRevision} ${version} ${leaseId} ${latin1Decode(value)}`
    })
    .join('\0')
}

/* Short texts that describe requests and results in reports. */

/**
 * Describes a request in a few words, which can follow "asked to".
 *
 * @example
 * ```ts
 * requestText({ kind: 'revokeLease', leaseId: 7n, term: null }) // revokeLease 7
 * ```
 */
export function requestText(input: StoreInput): string {
  switch (input.kind) {
    case 'put':
      return (
        `put ${input.value === null ? 'the same value' : bytesText(input.value)} to ` +
        `${bytesText(input.key)}${input.leaseId ? ` with lease ${input.leaseId}` : ''}`
      )
    case 'range':
    case 'page':
      return `get ${keysText(input.keys)}${input.revision > 0 ? ` at ${input.revision}` : ''}`
    case 'delete':
      return `delete ${keysText(input.keys)}`
    case 'transaction':
      return transactionText(input)
    case 'batch':
      return input.puts.map(requestText).join(', then ')
    case 'compact':
      return `compact at ${input.revision}`
    case 'setQuota':
      return `set the quota to ${input.quotaBytes} bytes`
    case 'setAlarm':
      return `${input.isFull ? 'raise' : 'clear'} the alarm`
    case 'publish':
      return `publish the addresses of ${input.serverId}`
    case 'access':
      return input.change.action
    case 'checkpoint':
      return 'store checkpoints of leases'
    case 'increment':
      return `increment ${keysText({ kind: 'key', key: input.key })} by ${input.by}`
    case 'expire':
      return 'delete expired keys'
    case 'history':
      return 'read the history'
    case 'changes':
      return `get the changes of ${keysText(input.keys)} from ${input.from.revision} on`
    case 'leases':
    case 'stats':
    case 'users':
      return `get the ${input.kind}`
    default:
      return `${input.kind} ${input.leaseId}`
  }
}

function transactionText({ conditions, success, failure }: TransactionRequest): string {
  const wishes = conditions.map(({ keys, target, comparison, operand }) => {
    const value = isBytes(operand) ? bytesText(operand) : String(operand)
    return `${target} of ${keysText(keys)} ${comparison} ${value}`
  })
  const [then, otherwise] = [success, failure].map((operations) => {
    return operations.map(requestText).join(', ') || 'nothing'
  })
  return `{if ${wishes.join(' and ') || 'true'}: ${then}; else ${otherwise}}`
}

/** Describes a result in a few words, which can follow "got". */
function resultText(output: StoreOutput): string {
  switch (output.kind) {
    case 'error':
      return `the error ${output.code}`
    case 'history':
      return `${output.revisions.length} changes`
    case 'range':
      return `${entriesText(output.entries)} of ${output.count} at revision ${output.revision}`
    case 'transaction': {
      const results = output.results.map(resultText).join(', ')
      const branch = output.succeeded ? 'success' : 'failure'
      return `${branch} at revision ${output.revision} [${results}]`
    }
    case 'delete':
      return `${output.deleted} deletions at revision ${output.revision}`
    default:
      return `${output.kind} at revision ${output.revision}`
  }
}

function entriesText(entries: readonly KeyValue[]): string {
  const texts = entries.map(({ key, value, modRevision }) => {
    return `${latin1Decode(key)}=${bytesText(value)}@${modRevision}`
  })
  return `[${texts.join(' ')}]`
}

/** How many characters of a value are shown: enough for the serial number at its start. */
const shownCharsMax = 12

function bytesText(bytes: Uint8Array): string {
  const text = latin1Decode(bytes)
  return JSON.stringify(text.length > shownCharsMax ? `${text.slice(0, shownCharsMax)}…` : text)
}

function keysText(keys: KeyRange): string {
  if (keys.kind === 'key') return bytesText(keys.key)
  return `${bytesText(keys.first)} to ${keys.end === null ? 'the last key' : bytesText(keys.end)}`
}
