/** Sends the requests of a store's parts to the cluster, until the store is closed. */

import {
  asCheap,
  type ByteClient,
  onAbort,
  type ProposeSettings,
  type QuerySettings,
  sleep,
  withAnySignal,
} from '../../api/calls/index.ts'
import type { CloseStep, Telemetry } from '../../api/runtime/index.ts'
import { KontikiError } from '../../base/errors.ts'
import { StepQueue, type Steps } from '../../base/steps.ts'
import { defaultClientOptions } from '../../consensus/client/index.ts'
import type { LogIndex } from '../../consensus/raft/index.ts'
import type { ServerStatus } from '../../consensus/replica/index.ts'
import {
  defaultOperationsMax,
  type KeyValue,
  type ListedResult,
  type PageRequest,
  type RangeRequest,
  type RangeResult,
  type StoreCommand,
  type StoreMachine,
  type StoreQuery,
  type StoreResult,
  withArrays,
} from '../machine/index.ts'
import { encoded, resultOf, StoreError, unexpected } from '../protocol/index.ts'
import { type ChangeReader, ConnectionWatches, type ReaderSettings } from '../watches/index.ts'
import { BatchedWrites } from './batched-writes.ts'
import { isCheapCommand } from './costs.ts'
import { Leases } from './leases.ts'
import { hasTimeForLocalRead, LocalReads, type ReadingMember, withTimeLeft } from './local-reads.ts'
import { readEntries, readLeaseIds } from './pages.ts'
import { nodeRuntime, type StoreRuntime } from './runtime.ts'
import type { StoreSpans } from './spans.ts'

/** What a connection holds for its watches. All numbers are 0 when the watches have ended. */
export interface FeedUsage {
  readonly readers: number
  readonly feeds: number
  readonly cachedBytes: number
}

/** How a store reaches its cluster: through a member in this process, or as a client. */
export abstract class StoreConnection {
  /** The name of this client in elections, unless it chooses another one. */
  abstract readonly name: string
  readonly runtime: StoreRuntime
  /** Maximum number of conditions, and of operations in each branch, of a transaction. */
  readonly operationsMax: number
  #configuredTimeoutMs: number | null = null
  /** The store's setting of this name. */
  telemetry: Telemetry | undefined
  /** Starts the spans of calls that make several requests. Null without a tracer. */
  spans: StoreSpans | null = null
  /** Adds a span for a batched request to one caller's trace. Null without telemetry. */
  traceBatched: ((kind: string, sent: Promise<unknown>) => void) | null = null
  /** The time at which a leader last answered a call of this store. */
  confirmedAtMs: number = Number.NEGATIVE_INFINITY
  /** The TCP client, for health checks; null if the store is not a client over TCP. */
  leaderContact: { readonly connectedLeader: string | null } | null = null
  /** Asks the presumed leader for its status. Resolves with null after a second at the latest. */
  leaderStatus = async (): Promise<ServerStatus | null> => null
  /** Sends the waiting messages of channels, before `close` disconnects. Never rejects. */
  flushMessages: (() => Promise<void>) | null = null
  /** The steps by which databases release their write locks. */
  readonly closeSteps: CloseStep[] = []
  /** Reads from the local replica; null unless the store's member runs in this thread. */
  #localReads: LocalReads | null = null
  readonly #client: ByteClient
  readonly #closed = new AbortController()
  readonly writes: BatchedWrites
  readonly watches: ConnectionWatches = new ConnectionWatches(this)
  readonly leases: Leases = new Leases(this, this.watches.starts)
  readonly #stepQueue = new StepQueue((step) => this.soon(step))
  #seenRevision = 0
  #history = new AbortController()
  #closing: Promise<void> | null = null

  constructor(
    client: ByteClient,
    runtime: StoreRuntime = nodeRuntime,
    operationsMax: number = defaultOperationsMax,
  ) {
    this.runtime = runtime
    this.operationsMax = operationsMax
    this.#client = client
    this.writes = new BatchedWrites(this, {
      client,
      answered: (revision) => this.answered(revision),
      resultOf: (response) => this.#resultOf(response, unexpected),
    })
  }

  /** The default timeout of a request. It also limits calls that make several requests. */
  get timeoutMs(): number {
    return this.#configuredTimeoutMs ?? defaultClientOptions.timeoutMs
  }

  set timeoutMs(ms: number) {
    this.#configuredTimeoutMs = ms
  }

  /** The default time limit of an `update` that keeps conflicting with other writes. */
  get conflictTimeoutMs(): number {
    return this.#configuredTimeoutMs ?? 3 * defaultClientOptions.timeoutMs
  }

  /** Returns the first revision that a watch reports if it begins now. */
  nextRevision(signal?: AbortSignal): number | Promise<number> {
    return this.watches.findStart(signal)
  }

  /** The store must be open. Throws a {@link StoreError} for an invalid revision. */
  abstract openReader(settings: ReaderSettings): ChangeReader

  get feedUsage(): FeedUsage {
    return { readers: this.watches.openReaders.size, feeds: 0, cachedBytes: 0 }
  }

  /** The number of requests that have a slot, or wait for one. Simulations check it. */
  get pendingSlots(): number {
    return this.watches.pendingSlots
  }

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

  /** Aborts when another cluster has replaced the current one, whose revisions are then void. */
  get history(): AbortSignal {
    return this.#history.signal
  }

  /** Ends all watches with the code `compacted`, and forgets the former cluster's revisions. */
  protected clusterReplaced(): void {
    const former = this.#history
    const message = 'the cluster was restored or created again: read the keys again'
    this.#history = new AbortController()
    this.#seenRevision = 0
    former.abort(Object.assign(new StoreError('compacted'), { message }))
    this.watches.endAll(former.signal.reason)
  }

  /** The highest revision that any answer has contained. */
  get seenRevision(): number {
    return this.#seenRevision
  }

  /**
   * Runs an action with a signal that aborts when the store is closed or `signal` aborts. After an
   * abort, any error of the action is replaced by the abort reason.
   */
  until<Result>(
    signal: AbortSignal | undefined | (AbortSignal | undefined)[],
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
    return signal === undefined
      ? run(this.closed)
      : withAnySignal([this.closed, signal].flat(), run)
  }

  /** Sends a command. It throws synchronously for an invalid one, as `async` would cost memory. */
  propose(command: StoreCommand, settings?: ProposeSettings): Promise<StoreResult> {
    return this.#propose(command, settings, (result) => this.timeSlice(withArrays(result)))
  }

  /** Like `propose`, but a large result may list its keys lazily instead of in arrays. */
  proposeListed(command: StoreCommand, settings?: ProposeSettings): Promise<ListedResult> {
    return this.#propose(command, settings, (result) => result)
  }

  /** The client of the additional state machines. It first sends waiting batches, to keep order. */
  readonly bytes: ByteClient = {
    propose: (command, settings) => {
      this.writes.flush()
      return this.#client.propose(command, settings)
    },
    query: (query, settings) => this.#client.query(query, settings),
  }

  /** Runs the first step now, and the other steps in later turns of the event loop. */
  timeSlice<Result>(steps: Steps<Result>): Result | Promise<Result> {
    const first = steps.next()
    if (first.done === true) return first.value
    return new Promise((resolve, reject) => this.#stepQueue.add(steps, resolve, reject))
  }

  #propose<Large extends ListedResult>(
    command: StoreCommand,
    settings: ProposeSettings | undefined,
    ofLarge: (result: ListedResult) => Large | Promise<Large>,
  ): Promise<StoreResult | Large> {
    const bytes = encoded(command, this.operationsMax)
    const marked = isCheapCommand(command) ? asCheap(settings) : settings
    const proposed =
      command.kind === 'transaction'
        ? this.writes.transactions.propose(command, bytes, marked)
        : this.bytes.propose(bytes, marked)
    return this.#resultOf(proposed, ofLarge)
  }

  #resultOf<Large extends ListedResult>(
    proposed: Promise<Uint8Array>,
    ofLarge: (result: ListedResult) => Large | Promise<Large>,
  ): Promise<StoreResult | Large> {
    const answered = proposed.then<StoreResult | Large>((response) => {
      const result = resultOf(response, 'unknown')
      this.answered(result.revision)
      this.confirmedAtMs = this.runtime.now()
      return result.kind === 'large' ? this.largeResult(result.index).then(ofLarge) : result
    })
    return this.watches.starts.follow(answered)
  }

  ask(query: StoreQuery, settings?: QuerySettings): Promise<StoreResult> {
    return this.watches.starts.follow(this.askQuietly(query, settings))
  }

  /** Like `ask`, for a query that the program has not made. Telemetry does not report it. */
  async askQuietly(query: StoreQuery, settings?: QuerySettings): Promise<StoreResult> {
    const mayReadLocally = !this.closed.aborted && hasTimeForLocalRead(settings, this.timeoutMs)
    const own = (mayReadLocally && this.#localReads?.read(query, settings ?? {})) || null
    const startedAt = own === null ? 0 : this.runtime.now()
    let result: StoreResult | null = own === null ? null : await own
    if (result === null) {
      const left =
        own === null
          ? settings
          : withTimeLeft(settings, this.timeoutMs, this.runtime.now() - startedAt)
      const response = await this.#client.query(encoded(query, this.operationsMax), left)
      result = resultOf(response, 'notApplied')
    }
    if (settings?.consistency !== 'stale') this.confirmedAtMs = this.runtime.now()
    // Ignore the revision of a stale read until one is known: a member treats the first as current.
    if (settings?.consistency !== 'stale' || this.#seenRevision > 0) this.answered(result.revision)
    return result
  }

  /** Makes linearizable reads of single keys use this member's local replica. */
  readFrom(member: ReadingMember, machine: StoreMachine): void {
    this.#localReads = new LocalReads(member, machine, (ms, action) =>
      this.runtime.after(ms, action),
    )
  }

  /** Whether the store's member runs in this thread, and has a leader. */
  get isMemberWithLeader(): boolean {
    return this.#localReads?.hasLeader ?? false
  }

  /** Reads a key from the local replica without a read index; null if it is probably stale. */
  guess(query: RangeRequest): RangeResult | null {
    const own = this.#seenRevision > 0 && !this.closed.aborted && this.#localReads?.guess(query)
    return own && own.revision >= this.#seenRevision ? own : null
  }

  async range(query: RangeRequest | PageRequest, settings?: QuerySettings): Promise<RangeResult> {
    const result = await this.ask(query, settings)
    return result.kind === 'range' ? result : unexpected(result)
  }

  /** Iterates over the keys of a range in their order, all as of the same revision. */
  entries(
    range: RangeRequest,
    settings: () => QuerySettings | undefined,
  ): AsyncGenerator<KeyValue, void> {
    return readEntries((page) => this.range(page, settings()), range)
  }

  leaseIds(settings: QuerySettings): Promise<{ revision: number; leaseIds: bigint[] }> {
    return readLeaseIds(async (query) => {
      const page = await this.ask(query, settings)
      return page.kind === 'leases' ? page : unexpected(page)
    })
  }

  /** Resolves when the cluster has a leader that answers. */
  async ready(settings: QuerySettings): Promise<void> {
    await this.ask({ kind: 'stats' }, { ...settings, timeoutMs: settings.timeoutMs ?? Infinity })
  }

  /** Resolves after some time, or rejects with the reason of the signal. */
  sleep(ms: number, signal: AbortSignal): Promise<void> {
    return sleep(this.runtime, ms, signal)
  }

  /** Schedules `send` as a microtask, so that calls that are made together share a batch. */
  soon(send: () => void): void {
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
    this.writes.flush()
    this.#closed.abort(new KontikiError('CLOSED', 'notApplied', problem))
    this.watches.endAll(this.closed.reason)
  }

  async #close(): Promise<void> {
    this.ended('the store was closed')
    if (!this.leases.isEmpty) await this.leases.close()
    if (this.flushMessages !== null) await this.flushMessages()
    const steps = this.closeSteps.flatMap((step) => step() ?? [])
    if (steps.length > 0) await Promise.all(steps)
    await this.disconnect()
  }
}
