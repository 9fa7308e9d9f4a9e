/**
 * The store: a state machine with the semantics of etcd. Keys and values are bytes. Each command
 * that changes something gets the next revision of the whole store, and earlier revisions can be
 * read and watched until they are compacted.
 *
 * `apply` accepts any bytes. An invalid command returns an error, which is the same on every
 * server, and changes nothing.
 */
import { compareBytes, concatBytes, latin1Decode, latin1Encode, noBytes } from '../base/bytes.ts'
import type { LogIndex, Milliseconds, Term } from '../raft/index.ts'
import {
  ActiveFeatures,
  type ApplyContext,
  type ByteMachine,
  type Features,
  type WaitingQuery,
} from '../state-machine/index.ts'
import {
  AccessControl,
  accessFeature,
  anonymous,
  type CheckedLeases,
  type Principal,
} from './access.ts'
import {
  decodeStoreCommand,
  decodeStoreQuery,
  encodeStoreAnswer,
  encodeStoreResult,
  hasPrincipal,
  splitPrincipal,
} from './encoding.ts'
import { KeyIndex, leafKeysMax } from './key-index.ts'
import { LeaseClock } from './lease-clock.ts'
import { type Address, blockUnitsMax, Records, sizeOfChange } from './records.ts'
import {
  type Comparison,
  type Condition,
  contains,
  type DeleteRequest,
  firstQuotaBytes,
  firstRevision,
  hasTooManyParts,
  type KeyRange,
  type KeyValue,
  leasePageMax,
  type Operation,
  type PutRequest,
  type RangeRequest,
  type RangeResult,
  type StoreCommand,
  type StoreErrorCode,
  type StoreQuery,
  type StoreResult,
  type StoreStats,
  type TransactionRequest,
} from './requests.ts'
import { readStoreSnapshot, writeStoreSnapshot } from './snapshot.ts'
import { ChangesQuery, Watches } from './watch.ts'

interface Lease {
  readonly ttlSeconds: number
  /** The attached keys, as texts with one character for each byte. */
  readonly keys: Set<string>
}

/** A transaction whose conditions are decided. */
interface Branch {
  readonly kind: 'branch'
  readonly succeeded: boolean
  readonly steps: readonly Step[]
}

type Step = RangeRequest | PutRequest | DeleteRequest | Branch

/** Sizes of the parts of the memory. Tests use small ones. */
export interface StoreSizes {
  readonly blockUnits: number
  readonly leafKeys: number
  /** The size of one answer to a remote watch. */
  readonly changesBytes?: number
}

/**
 * The alarm that the store is full ends when this part of the quota is free. Otherwise a full store
 * would accept a small change now and then.
 */
const freeShare = 0.1

/** A transaction can read or delete each key of the store twice, and so many keys in addition. */
const repeatedKeysMax = 100_000

/** Maximum number of ranges in a transaction and its nested ones. Single keys do not count. */
const rangesMax = 1024

/** What a lease counts for the quota, as an estimate of its memory. */
const leaseBytes = 512

/** About what a change takes in a snapshot, in addition to its key and value. */
const snapshotEntryBytes = 12

const defaultSizes: StoreSizes = { blockUnits: blockUnitsMax, leafKeys: leafKeysMax }

/**
 * Servers of different versions can be in one cluster while it is upgraded. A new command or rule
 * needs a new version here, and has no effect until `features.active` has it.
 */
const storeFeatures: Features = { version: 1, names: [accessFeature] }

/** The features that are active in an empty store. They never change. */
export const firstFeatures: Features = { version: 1, names: [] }

export class StoreMachine implements ByteMachine {
  readonly features: ActiveFeatures = new ActiveFeatures(storeFeatures, [accessFeature])
  readonly access: AccessControl = new AccessControl((leaseId) => this.#leasedKeys(leaseId))
  readonly watches: Watches
  readonly #leaseClock = new LeaseClock()
  readonly #largeResults = new LargeResults()
  readonly #sizes: StoreSizes
  #records: Records
  #index: KeyIndex
  #leases = new Map<bigint, Lease>()
  #clientUrls = new Map<string, readonly string[]>()
  #revision = firstRevision
  #compactRevision = -1
  #keys = 0
  /** Size of the changes that the last compaction has released. */
  #releasedSize = 0
  #quotaBytes = firstQuotaBytes
  #isFull = false
  /** The first change of the command that is being executed; 0 before there is one. */
  #firstChange: Address = 0

  constructor(sizes: StoreSizes = defaultSizes) {
    this.features.restore(firstFeatures)
    this.#sizes = sizes
    this.#records = new Records(sizes.blockUnits)
    this.#index = new KeyIndex(this.#records, sizes.leafKeys)
    this.watches = new Watches(this.#records)
  }

  /** The URLs at which clients reach each server, as far as the servers have published them. */
  get clientUrls(): ReadonlyMap<string, readonly string[]> {
    return this.#clientUrls
  }

  apply(bytes: Uint8Array, { term, index }: Pick<ApplyContext, 'term' | 'index'>): Uint8Array {
    if (!hasPrincipal(bytes) || !this.features.has(accessFeature)) {
      return this.#apply(bytes, term, index, anonymous)
    }
    const [by, command] = splitPrincipal(bytes)
    const prefix = bytes.subarray(0, bytes.length - command.length)
    return concatBytes([prefix, this.#apply(command, term, index, by)])
  }

  #apply(bytes: Uint8Array, term: Term, index: LogIndex, by: Principal): Uint8Array {
    const command = decodeStoreCommand(bytes)
    const result = command === null ? refusal('malformed') : this.execute(command, term, by)
    if (sizeOf(result) <= resultBytesMax) return encodeStoreResult(result)
    this.#largeResults.add(index, result)
    return encodeStoreResult({ kind: 'large', revision: this.#revision, index })
  }

  /**
   * Returns the result of a command that was too large for a message. Null if this server has not
   * applied the command, or some time ago.
   */
  largeResult(index: LogIndex): StoreResult | null {
    return this.#largeResults.at(index)
  }

  query(bytes: Uint8Array): Uint8Array {
    const [by, rest] = splitPrincipal(bytes)
    const query = decodeStoreQuery(rest)
    return encodeStoreAnswer(query === null ? refusal('malformed') : this.answer(query, by))
  }

  /**
   * Executes a command of a term, like `apply` but without encoding. Returned keys and values are
   * views.
   */
  execute(command: StoreCommand, term: Term, by: Principal = anonymous): StoreResult {
    return this.#executeIfAllowed(command, term, by)
  }

  #executeIfAllowed(
    command: StoreCommand,
    term: Term,
    by: Principal,
    checked?: CheckedLeases,
  ): StoreResult {
    const denial = this.access.refusalOf(by, command, checked)
    if (denial !== null) return refusal(denial)
    const result = this.#execute(command, term, by)
    const firstChange = this.#firstChange
    if (firstChange !== 0) {
      this.#revision += 1
      this.#firstChange = 0
      this.watches.changed(firstChange, this.#revision)
      this.#records.reclaim(this.#compactRevision, this.#index)
    }
    return result
  }

  /** Answers a query, like `query` but without encoding. */
  answer(query: StoreQuery, by: Principal = anonymous): StoreResult {
    const denial = this.access.refusalOf(by, query)
    if (denial !== null) return refusal(denial)
    const revision = this.#revision
    switch (query.kind) {
      case 'lease': {
        const lease = this.#leases.get(query.leaseId)
        if (lease === undefined) return refusal('leaseNotFound')
        const { ttlSeconds } = lease
        const remainingMs = this.#leaseClock.remainingMs(query.leaseId)
        const keys = query.withoutKeys === true ? [] : attachedKeys(lease)
        return { kind: 'lease', revision, ttlSeconds, remainingMs, keys }
      }
      case 'renewLease': {
        const { leaseId } = query
        if (this.#leaseClock.term === null) return refusal('notLeader')
        const lease = this.#leases.get(leaseId)
        if (lease === undefined || !this.#leaseClock.renew(leaseId)) return refusal('leaseNotFound')
        const remainingMs = this.#leaseClock.remainingMs(leaseId)
        return { kind: 'lease', revision, ttlSeconds: lease.ttlSeconds, remainingMs, keys: [] }
      }
      case 'leases':
        return { kind: 'leases', revision, leaseIds: pageOf([...this.#leases.keys()], query.from) }
      case 'stats':
        return { kind: 'stats', ...this.describe() }
      case 'changes':
        return new ChangesQuery(this.watches, query, () => {}, this.#sizes.changesBytes).takeAll()
      default:
        return this.#operate(query)
    }
  }

  /** Returns numbers for the status of the server. */
  describe(): StoreStats {
    const { heldBytes, currentSize } = this.#records
    return {
      revision: this.#revision,
      compactRevision: this.#compactRevision,
      keys: this.#keys,
      leases: this.#leases.size,
      bytes: this.#size,
      historyBytes: this.#size - currentSize - leaseBytes * this.#leases.size,
      quotaBytes: this.#quotaBytes,
      isFull: this.#isFull,
      heldBytes,
      ...(this.access.revision === 0 ? {} : { accessRevision: this.access.revision }),
    }
  }

  /**
   * Returns the first keys of a range as of a revision, which must not be compacted. It does not
   * count the others, so that a long range can be read in parts.
   */
  page(keys: KeyRange, revision: number, wanted: number): KeyValue[] {
    const { addresses } = this.#select(keys, revision, wanted, false)
    return addresses.map((address) => this.#records.entry(address))
  }

  /** A query for changes waits until there are some. Any other is answered at once. */
  openWatch(bytes: Uint8Array, ready: () => void): WaitingQuery {
    const [by, rest] = splitPrincipal(bytes)
    const query = decodeStoreQuery(rest)
    if (query?.kind !== 'changes') return { take: () => this.query(bytes), close: () => {} }
    const changes = new ChangesQuery(this.watches, query, ready, this.#sizes.changesBytes)
    return {
      take: () => {
        const denial = this.access.refusalOf(by, query)
        const result = denial === null ? changes.take() : refusal(denial)
        return result === null ? null : encodeStoreAnswer(result)
      },
      close: () => changes.close(),
    }
  }

  /** Call it when this server becomes leader, with its term, and with null when it steps down. */
  lead(term: Term | null): void {
    const leases = [...this.#leases].map(([id, { ttlSeconds }]) => [id, ttlSeconds * 1000] as const)
    this.#leaseClock.lead(term, leases)
  }

  /**
   * Returns the commands that end leases whose time is over. On the leader, call it four times a
   * second and propose the commands.
   */
  tick(nowMs: Milliseconds): StoreCommand[] {
    this.#largeResults.tick()
    const { term } = this.#leaseClock
    const expired = this.#leaseClock.tick(nowMs)
    return expired.map((leaseId) => ({ kind: 'revokeLease', leaseId, term }))
  }

  nextSnapshotBytes(): number {
    // Most revisions have one change.
    const changes = Math.max(this.#keys, this.#revision - this.#compactRevision)
    return Math.max(0, this.#size - changes * (sizeOfChange(0, 0) - snapshotEntryBytes))
  }

  snapshot(): Iterable<Uint8Array> {
    const leases = [...this.#leases].map(([leaseId, { ttlSeconds }]) => ({ leaseId, ttlSeconds }))
    const header = {
      features: this.features.active ?? firstFeatures,
      revision: this.#revision,
      compactRevision: this.#compactRevision,
      leases,
      clientUrls: new Map(this.#clientUrls),
      quotaBytes: this.#quotaBytes,
      isFull: this.#isFull,
      access: this.features.has(accessFeature) ? this.access.capture() : undefined,
    }
    return writeStoreSnapshot(header, this.#records.capture(this.#compactRevision))
  }

  restore(chunks: Iterable<Uint8Array>): void {
    const { header, entries } = readStoreSnapshot(chunks)
    this.features.restore(header.features)
    this.#records = new Records(this.#sizes.blockUnits)
    this.#index = new KeyIndex(this.#records, this.#sizes.leafKeys)
    this.#leases = new Map(
      header.leases.map(({ leaseId, ttlSeconds }) => [leaseId, { ttlSeconds, keys: new Set() }]),
    )
    this.#revision = header.revision
    this.#compactRevision = header.compactRevision
    this.#clientUrls = new Map(header.clientUrls)
    this.#quotaBytes = header.quotaBytes
    this.#isFull = header.isFull
    this.access.restore(header.access)
    this.#keys = 0
    for (const entry of entries) this.#append(entry, this.#index.find(entry.key))
    this.#releasedSize = this.#records.sizeReleasedAt(this.#compactRevision)
    this.#firstChange = 0
    this.watches.restored(this.#records, this.#revision, this.#compactRevision)
  }

  #execute(command: StoreCommand, term: Term, by: Principal): StoreResult {
    switch (command.kind) {
      case 'batch': {
        const checked: CheckedLeases = new Map()
        const outcomes = command.puts.map((put) => {
          const result = this.#executeIfAllowed(put, term, by, checked)
          return result.kind === 'error' ? result.code : result.revision
        })
        return { kind: 'batch', revision: this.#revision, outcomes }
      }
      case 'compact':
        if (command.revision <= this.#compactRevision) return refusal('compacted')
        if (command.revision > this.#revision) return refusal('futureRevision')
        this.#compactRevision = command.revision
        this.#releasedSize = this.#records.sizeReleasedAt(command.revision)
        this.#endAlarmIfFree()
        this.watches.compacted(command.revision)
        return this.#done()
      case 'grantLease': {
        const { leaseId, ttlSeconds } = command
        // 0n means that a key has no lease.
        if (leaseId === 0n) return refusal('malformed')
        if (this.#leases.has(leaseId)) return refusal('leaseExists')
        if (!this.#hasSpaceFor(leaseBytes)) return refusal('noSpace')
        this.#leases.set(leaseId, { ttlSeconds, keys: new Set() })
        this.#leaseClock.granted(leaseId, ttlSeconds * 1000)
        return this.#done()
      }
      case 'revokeLease': {
        const lease = this.#leases.get(command.leaseId)
        if (lease === undefined) return refusal('leaseNotFound')
        if (command.term !== null && command.term !== term) return refusal('notLeader')
        for (const key of attachedKeys(lease)) this.#remove(key, this.#index.find(key))
        this.#leases.delete(command.leaseId)
        this.#leaseClock.ended(command.leaseId)
        this.#endAlarmIfFree()
        return this.#done()
      }
      case 'access': {
        this.features.want(accessFeature)
        // That is the result on servers with an older program.
        if (!this.features.has(accessFeature)) return refusal('malformed')
        const problem = this.access.change(command.change, by)
        return problem === null ? this.#done() : refusal(problem)
      }
      case 'setQuota':
        this.#quotaBytes = command.quotaBytes
        this.#endAlarmIfFree()
        return this.#done()
      case 'setAlarm':
        this.#isFull = command.isFull
        return this.#done()
      case 'publish':
        this.#clientUrls.set(command.serverId, command.urls)
        return this.#done()
      default:
        return this.#operate(command)
    }
  }

  *#leasedKeys(leaseId: bigint | null): Generator<Uint8Array> {
    for (const id of leaseId === null ? this.#leases.keys() : [leaseId]) {
      for (const key of this.#leases.get(id)?.keys ?? []) yield latin1Encode(key)
    }
  }

  /** Everything that can fail is checked before the first change. */
  #operate(operation: Operation): StoreResult {
    if (operation.kind === 'transaction') {
      if (hasTooManyParts(operation)) return refusal('tooManyOperations')
      if (this.#readsTooMuch(operation)) return refusal('tooManyKeys')
    }
    const step = operation.kind === 'transaction' ? this.#decide(operation) : operation
    if (step.kind === 'branch' && repeatsKey(step)) return refusal('duplicateKey')
    const problem = this.#problemOf(step)
    if (problem !== null) return refusal(problem)
    return this.#hasSpaceFor(this.#sizeOf(step)) ? this.#carryOut(step) : refusal('noSpace')
  }

  /**
   * Whether the ranges of a transaction contain many more keys than the store. Otherwise a short
   * command could exhaust the memory of all servers, and again after each restart.
   */
  #readsTooMuch(transaction: TransactionRequest): boolean {
    let ranges = 0
    let puts = 0
    const countOf = (keys: KeyRange, revision = 0): number => {
      if (keys.kind === 'key') return 0
      if (++ranges > rangesMax) return Infinity
      const isKept = revision !== 0 && revision >= this.#compactRevision
      // Any earlier put of the transaction may be in the range.
      return this.#select(keys, isKept ? revision : this.#revision, 0).count + puts
    }
    const keysOf = (operation: Operation): number => {
      switch (operation.kind) {
        case 'put':
          puts += 1
          return 0
        case 'delete':
          return countOf(operation.keys)
        case 'range':
          return Math.min(countOf(operation.keys, operation.revision), keysWantedBy(operation))
        default: {
          const compared = operation.conditions.reduce((sum, { keys }) => sum + countOf(keys), 0)
          return compared + Math.max(keysOfAll(operation.success), keysOfAll(operation.failure))
        }
      }
    }
    const keysOfAll = (all: readonly Operation[]) => all.reduce((sum, one) => sum + keysOf(one), 0)
    return keysOf(transaction) > 2 * this.#keys + repeatedKeysMax || ranges > rangesMax
  }

  /** Size of the keys, the values, their history, and the leases. */
  get #size(): number {
    return this.#records.size - this.#releasedSize + leaseBytes * this.#leases.size
  }

  /**
   * Whether a change fits into the quota. Deletions always do. If a change does not fit, the alarm
   * is raised, and refuses all of them until some space is free.
   */
  #hasSpaceFor(size: number): boolean {
    if (size === 0) return true
    const share = this.#isFull ? 1 - freeShare : 1
    this.#isFull = this.#size + size > share * this.#quotaBytes
    return !this.#isFull
  }

  /** Does not wait for the next change, because load balancers avoid a server with an alarm. */
  #endAlarmIfFree(): void {
    this.#isFull &&= this.#size > (1 - freeShare) * this.#quotaBytes
  }

  /** Returns the size of the keys and values that a step adds. */
  #sizeOf(step: Step): number {
    switch (step.kind) {
      case 'put': {
        const { key, value } = step
        return sizeOfChange(key.length, (value ?? this.#valueOf(key)).length)
      }
      case 'branch':
        return step.steps.reduce((size, one) => size + this.#sizeOf(one), 0)
      default:
        return 0
    }
  }

  #valueOf(key: Uint8Array): Uint8Array {
    const current = this.#existing(this.#index.find(key))
    return current === 0 ? noBytes : this.#records.entry(current).value
  }

  #decide({ conditions, success, failure }: TransactionRequest): Branch {
    const succeeded = conditions.every((condition) => this.#holds(condition))
    const steps = (succeeded ? success : failure).map((operation) => {
      return operation.kind === 'transaction' ? this.#decide(operation) : operation
    })
    return { kind: 'branch', succeeded, steps }
  }

  #holds(condition: Condition): boolean {
    const { addresses } = this.#select(condition.keys, this.#revision, Infinity)
    if (addresses.length === 0) return condition.target !== 'value' && isTrue(condition, missingKey)
    return addresses.every((address) => isTrue(condition, this.#records.entry(address)))
  }

  #problemOf(step: Step): StoreErrorCode | null {
    switch (step.kind) {
      case 'range':
        if (step.revision > this.#revision) return 'futureRevision'
        return step.revision !== 0 && step.revision < this.#compactRevision ? 'compacted' : null
      case 'put': {
        const { key, value, leaseId } = step
        if (leaseId !== null && leaseId !== 0n && !this.#leases.has(leaseId)) return 'leaseNotFound'
        if (value !== null && leaseId !== null) return null
        return this.#existing(this.#index.find(key)) === 0 ? 'keyNotFound' : null
      }
      case 'delete':
        return null
      default:
        for (const one of step.steps) {
          const problem = this.#problemOf(one)
          if (problem !== null) return problem
        }
        return null
    }
  }

  #carryOut(step: Step): StoreResult {
    switch (step.kind) {
      case 'range':
        return this.#range(step)
      case 'put':
        return this.#put(step)
      case 'delete': {
        const { addresses } = this.#select(step.keys, this.#visibleRevision, Infinity)
        const entries = addresses.map((address) => this.#records.entry(address))
        for (const [at, { key }] of entries.entries()) this.#remove(key, addresses[at] as Address)
        const previous = step.withPrevious ? entries : []
        const revision = this.#visibleRevision
        return { kind: 'delete', revision, deleted: entries.length, previous }
      }
      default: {
        const results = step.steps.map((one) => this.#carryOut(one))
        const revision = this.#visibleRevision
        return { kind: 'transaction', revision, succeeded: step.succeeded, results }
      }
    }
  }

  #range(request: RangeRequest): RangeResult {
    const { limit, countOnly } = request
    const revision = this.#visibleRevision
    const asOf = request.revision === 0 ? revision : request.revision
    const isPlain = !isSorted(request) && !isBounded(request)
    const { addresses, count } = this.#select(request.keys, asOf, keysWantedBy(request))
    let entries = addresses.map((address) => this.#records.entry(address))
    if (isBounded(request)) entries = entries.filter((entry) => isWithinBounds(request, entry))
    if (isSorted(request)) entries.sort(orderOf(request))
    const available = isPlain && !countOnly ? count : entries.length
    const more = limit > 0 && available > limit
    if (more) entries = entries.slice(0, limit)
    if (request.keysOnly) entries = entries.map((entry) => ({ ...entry, value: noBytes }))
    return { kind: 'range', revision, entries, count, more }
  }

  #put({ key, value, leaseId, withPrevious }: PutRequest): StoreResult {
    const records = this.#records
    const latest = this.#index.find(key)
    const current = this.#existing(latest)
    const modRevision = this.#revision + 1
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
    this.#append(entry, latest)
    return { kind: 'put', revision: modRevision, previous: withPrevious ? previous : null }
  }

  /** Deletes an existing key. */
  #remove(key: Uint8Array, latest: Address): void {
    const modRevision = this.#revision + 1
    const value = noBytes
    const deletion = { key, value, createRevision: 0, modRevision, version: 0, leaseId: 0n }
    this.#append(deletion, latest)
  }

  /** Records a change. `latest` is the key's latest record; 0 if there is none. */
  #append(entry: KeyValue, latest: Address): void {
    const { key, leaseId } = entry
    const leaseBefore = latest === 0 ? 0n : this.#records.leaseId(latest)
    if (entry.createRevision !== 0) this.#keys += 1
    if (this.#existing(latest) !== 0) this.#keys -= 1
    const address = this.#records.append(entry, latest)
    this.#index.set(key, address)
    if (leaseBefore !== leaseId) {
      // While a snapshot is restored, its history can contain leases that have ended.
      const text = latin1Decode(key)
      this.#leases.get(leaseBefore)?.keys.delete(text)
      this.#leases.get(leaseId)?.keys.add(text)
    }
    if (this.#firstChange === 0) this.#firstChange = address
  }

  /** The store's revision, including the changes of the command that is being executed. */
  get #visibleRevision(): number {
    return this.#firstChange === 0 ? this.#revision : this.#revision + 1
  }

  #done(): StoreResult {
    return { kind: 'done', revision: this.#visibleRevision }
  }

  /** Returns the record, or 0 if it is a deletion or there is none. */
  #existing(address: Address): Address {
    return address === 0 || this.#records.createRevision(address) === 0 ? 0 : address
  }

  /** Returns a key's record as of a revision that is not compacted; 0 if it did not exist. */
  #asOf(latest: Address, revision: number): Address {
    let address = latest
    while (address !== 0 && this.#records.modRevision(address) > revision) {
      address = this.#records.previous(address)
    }
    return this.#existing(address)
  }

  /** Returns up to `wanted` keys of a range as of a revision, and the number of all its keys. */
  #select(
    keys: KeyRange,
    revision: number,
    wanted: number,
    countsAll: boolean = true,
  ): { readonly addresses: Address[]; readonly count: number } {
    if (keys.kind === 'key') {
      const address = this.#asOf(this.#index.find(keys.key), revision)
      return {
        addresses: address === 0 || wanted === 0 ? [] : [address],
        count: address === 0 ? 0 : 1,
      }
    }
    const addresses: Address[] = []
    let count = 0
    for (const { leaf, start, end } of this.#index.slices(keys.first, keys.end)) {
      if (!countsAll && addresses.length >= wanted) break
      const isWhole = start === 0 && end === leaf.count
      if (isWhole && addresses.length >= wanted && leaf.newestRevision <= revision) {
        count += leaf.existing
        continue
      }
      for (let at = start; at < end; at++) {
        const address = this.#asOf(leaf.addresses[at] as Address, revision)
        if (address === 0) continue
        count += 1
        if (addresses.length < wanted) addresses.push(address)
      }
    }
    return { addresses, count }
  }
}

/**
 * Whether a branch puts a key that it also puts again or deletes. The checks before the first
 * change, such as that of the quota, would be wrong for it. Unlike `problemOf`, this ignores the
 * branches that are not carried out, and so it needs only the time to sort the keys.
 */
function repeatsKey(branch: Branch): boolean {
  if (branch.steps.length <= 1 && branch.steps[0]?.kind !== 'branch') return false
  const puts: Uint8Array[] = []
  const deletions: KeyRange[] = []
  const collect = (step: Step): void => {
    if (step.kind === 'put') puts.push(step.key)
    else if (step.kind === 'delete') deletions.push(step.keys)
    else if (step.kind === 'branch') step.steps.forEach(collect)
  }
  collect(branch)
  puts.sort(compareBytes)
  return (
    puts.some((key, at) => at > 0 && compareBytes(key, puts[at - 1] as Uint8Array) === 0) ||
    deletions.some((keys) => containsAny(keys, puts))
  )
}

function containsAny(keys: KeyRange, sorted: readonly Uint8Array[]): boolean {
  const first = keys.kind === 'key' ? keys.key : keys.first
  let [low, high] = [0, sorted.length]
  while (low < high) {
    const middle = (low + high) >>> 1
    if (compareBytes(sorted[middle] as Uint8Array, first) < 0) low = middle + 1
    else high = middle
  }
  return low < sorted.length && contains(keys, sorted[low] as Uint8Array)
}

/** Larger results do not fit into a message of 2 MiB. */
const resultBytesMax = 2_000_000

/** What a key in a result takes in addition to its name and value, at most. */
const besideKeyAndValue = 50

/** Returns about how many bytes a result takes, or somewhat more. */
function sizeOf(result: StoreResult): number {
  switch (result.kind) {
    case 'range':
      return sizeOfEntries(result.entries)
    case 'put':
      return result.previous === null ? 0 : sizeOfEntries([result.previous])
    case 'delete':
      return sizeOfEntries(result.previous)
    case 'transaction':
      return result.results.reduce((sum, one) => sum + sizeOf(one), 0)
    default:
      return 0
  }
}

function sizeOfEntries(entries: readonly KeyValue[]): number {
  return entries.reduce((sum, { key, value }) => {
    return sum + key.length + value.length + besideKeyAndValue
  }, 0)
}

/** Large results are kept for this number of ticks, which is about ten seconds. */
const largeResultTicks = 40

/** Size of all large results that are kept, unless it is only one. */
const largeResultsBytesMax = 128 * 1024 * 1024

/** The results that are too large for a message, by the indexes of their commands. */
class LargeResults {
  readonly #results = new Map<LogIndex, { result: StoreResult; tick: number; bytes: number }>()
  #bytes = 0
  #ticks = 0

  add(index: LogIndex, result: StoreResult): void {
    const bytes = sizeOf(result)
    this.#results.set(index, { result, tick: this.#ticks, bytes })
    this.#bytes += bytes
    while (this.#bytes > largeResultsBytesMax && this.#results.size > 1) this.#removeFirst()
  }

  at(index: LogIndex): StoreResult | null {
    return this.#results.get(index)?.result ?? null
  }

  tick(): void {
    this.#ticks += 1
    for (const { tick } of this.#results.values()) {
      if (this.#ticks - tick <= largeResultTicks) return
      this.#removeFirst()
    }
  }

  #removeFirst(): void {
    const [first] = this.#results
    if (first === undefined) return
    const [index, { bytes }] = first
    this.#results.delete(index)
    this.#bytes -= bytes
  }
}

function refusal(code: StoreErrorCode): StoreResult {
  return { kind: 'error', code }
}

function pageOf(leaseIds: bigint[], from: bigint | undefined): bigint[] {
  if (from === undefined) return leaseIds
  const sorted = new BigInt64Array(leaseIds.filter((id) => id >= from)).sort()
  return [...sorted.subarray(0, leasePageMax)]
}

function attachedKeys({ keys }: Lease): Uint8Array[] {
  return [...keys].sort().map(latin1Encode)
}

/** Stands for a key that does not exist, in conditions. */
const missingKey: KeyValue = {
  key: noBytes,
  value: noBytes,
  createRevision: 0,
  modRevision: 0,
  version: 0,
  leaseId: 0n,
}

function isTrue(condition: Condition, entry: KeyValue): boolean {
  switch (condition.target) {
    case 'value':
      return isSatisfied(condition.comparison, compareBytes(entry.value, condition.operand))
    case 'leaseId':
      return isSatisfied(condition.comparison, compare(entry.leaseId, condition.operand))
    default:
      return isSatisfied(condition.comparison, compare(entry[condition.target], condition.operand))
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

function compare<T extends number | bigint>(a: T, b: T): number {
  return a < b ? -1 : a > b ? 1 : 0
}

/** Whether a range returns its first keys in their order, without filters. */
export function isPlainRange(request: RangeRequest): boolean {
  return !isSorted(request) && !isBounded(request) && !request.countOnly
}

/** Returns how many keys of a range must be read at most. */
function keysWantedBy(request: RangeRequest): number {
  if (request.countOnly) return 0
  return isPlainRange(request) && request.limit > 0 ? request.limit : Infinity
}

function isSorted({ sortBy, descending }: RangeRequest): boolean {
  return sortBy !== 'key' || descending
}

/** Returns a sort function. Entries that are equal in it remain in the order of their keys. */
function orderOf({ sortBy, descending }: RangeRequest): (a: KeyValue, b: KeyValue) => number {
  const sign = descending ? -1 : 1
  if (sortBy === 'key' || sortBy === 'value') {
    return (a, b) => sign * compareBytes(a[sortBy], b[sortBy])
  }
  return (a, b) => sign * compare(a[sortBy], b[sortBy])
}

function isBounded(request: RangeRequest): boolean {
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request
  return minModRevision + maxModRevision + minCreateRevision + maxCreateRevision > 0
}

function isWithinBounds(request: RangeRequest, entry: KeyValue): boolean {
  return (
    entry.modRevision >= request.minModRevision &&
    entry.modRevision <= (request.maxModRevision || Infinity) &&
    entry.createRevision >= request.minCreateRevision &&
    entry.createRevision <= (request.maxCreateRevision || Infinity)
  )
}
