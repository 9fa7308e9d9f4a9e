/**
 * Read-modify-write updates. The waiting updates of one key form a round: they are computed one
 * after the other, and one transaction writes the last result if the key is still unchanged. So
 * conflicts arise only between programs, not between the calls of one program.
 */
import { AsyncResource } from 'node:async_hooks'
import { checkSignal, onAbort, type ProposeSettings } from '../../api/calls/index.ts'
import { latin1Decode } from '../../base/bytes.ts'
import { KontikiError } from '../../base/errors.ts'
import { defineLimit } from '../../base/limits.ts'
import { checkSwitch } from '../../base/options.ts'
import { checkTime } from '../../consensus/client/index.ts'
import type { StoreConnection } from '../connection/index.ts'
import {
  defaultRange,
  type KeyValue,
  type RangeRequest,
  type RangeResult,
  rangeWithExpiries,
  type StoreResult,
  type TransactionRequest,
} from '../machine/index.ts'
import { putOf, StoreError, unexpected } from '../protocol/index.ts'
import { LastKnownLifetime, type PutLifetime } from './key-end.ts'
import { priorityAfterMs, UpdateTurns, yieldMaxMs } from './update-turns.ts'

/** One change of a key. Its functions are called again after each conflict. */
export interface Update {
  /** Returns the new value, or null for no change. It receives null if the key does not exist. */
  change(value: Uint8Array | null): Uint8Array | null
  /** Replaces the key's lease or expiry. Default: the key keeps it. */
  readonly end?: PutLifetime | undefined
}

type Transact = (command: TransactionRequest, settings: ProposeSettings) => Promise<StoreResult>

/** A pending call of `update`. */
interface Call {
  readonly update: Update
  /** The async context of the caller, in which its function runs and its spans begin. */
  readonly context: AsyncResource
  readonly startedAtMs: number
  deadlineMs(): number
  readonly session: boolean | undefined
  readonly signal: AbortSignal | undefined
  /** Whether the call or its store has set a timeout. */
  readonly hasTimeout: boolean
  /** The round that is processing this call; null while the call is queued. */
  round: UpdateRound | null
  /** Resolves the call, or rejects it with `failure`. Later calls of `settle` have no effect. */
  settle(failure?: { readonly error: unknown }): void
}

/** The queued updates of one key. */
interface Queue {
  readonly key: Uint8Array
  readonly name: string
  end: LastKnownLifetime
  readonly calls: Set<Call>
  /** When the cluster last answered a write of this key. */
  answeredAtMs: number
  /** The number of conflicts since an update of this key last succeeded. */
  conflicts: number
  /** When to stop yielding to other programs: the first time a call has used half its timeout. */
  stopYieldingAtMs: number
}

/** A batch of updates of one key, which share one read and one write. */
interface UpdateRound {
  readonly queue: Queue
  readonly startedAtMs: number
  readonly yieldsUntilMs: number
  /** The calls that are not settled yet. */
  readonly calls: Set<Call>
  /** The deadline of the current request: the latest deadline among the calls. */
  deadlineMs: number
  /** Aborts when no call is left. */
  readonly abandoned: AbortController
  /** Whether a transaction has been sent and not answered yet. */
  isWriting: boolean
  /** Resolves with whether this round has priority over other programs; null if not requested. */
  turn: Promise<boolean> | null
}

/** The errors that the `change` callbacks have thrown, by call. */
type ErrorsByCall = ReadonlyMap<Call, { readonly error: unknown }>

/** The result of one attempt of a round. `entry` is the base of the next attempt. */
type Attempt =
  | { readonly kind: 'stored'; readonly failures: ErrorsByCall; readonly end: PutLifetime }
  | { readonly kind: 'unchanged'; readonly failures: ErrorsByCall }
  | { readonly kind: 'conflict'; readonly entry: KeyValue | undefined }
  | { readonly kind: 'again'; readonly entry: KeyValue | undefined }

/** The most updates in one round. Their callbacks run without yielding to the event loop. */
const roundCallsMax = defineLimit('keys.roundCallsMax', 1000, 2)

/** A call's timer waits this much longer, so that its request can time out first. */
const timeoutGraceMs = 250

/** The default timeout is rounded up to this step, as only equal timeouts can share a batch. */
const timeoutStepMs = timeoutGraceMs / 2

export class Updates {
  readonly #connection: StoreConnection
  readonly #transact: Transact
  readonly #turns: UpdateTurns
  /** The queue of each key that has an update in progress. */
  readonly #queues = new Map<string, Queue>()

  constructor(connection: StoreConnection, transact: Transact) {
    this.#transact = transact
    this.#connection = connection
    this.#turns = new UpdateTurns(connection)
  }

  /**
   * Resolves when the update is stored. A `timeoutMs` of the call or of the store limits the whole
   * call. Without one, each answered attempt renews the default timeout, up to `conflictTimeoutMs`.
   */
  run(key: Uint8Array, update: Update, settings: ProposeSettings): Promise<void> {
    const { runtime } = this.#connection
    const { timeoutMs = this.#connection.timeoutMs, signal, session } = settings
    checkTime('timeoutMs', timeoutMs)
    checkSignal(signal)
    checkSwitch('session', session)
    const [name, startedAtMs] = [latin1Decode(key), runtime.now()]
    const queue = this.#queues.get(name) ?? emptyQueue(key, name)
    const totalMs = settings.timeoutMs ?? this.#connection.conflictTimeoutMs
    const endMs = startedAtMs + totalMs
    const deadlineMs = () => Math.min(endMs, Math.max(startedAtMs, queue.answeredAtMs) + timeoutMs)
    queue.stopYieldingAtMs = Math.min(queue.stopYieldingAtMs, startedAtMs + timeoutMs / 2)
    return new Promise((resolve, reject) => {
      const cancellations: (() => void)[] = []
      const settle: Call['settle'] = (failure) => {
        for (const cancel of cancellations.splice(0)) cancel()
        queue.calls.delete(call)
        call.round?.calls.delete(call)
        if (failure === undefined) resolve()
        else reject(withConflictAdvice(failure.error, queue, startedAtMs, runtime.now()))
      }
      const context = new AsyncResource('kontiki.update')
      const call: Call = {
        update,
        context,
        startedAtMs,
        deadlineMs,
        session,
        signal,
        hasTimeout: totalMs === timeoutMs,
        round: null,
        settle,
      }
      const checkDeadline = (hasWaited = false): void => {
        const leftMs = deadlineMs() - runtime.now()
        // Let the request time out first, because its error names the servers and a full disk.
        const waits = leftMs < 1 && !hasWaited && call.round?.deadlineMs === deadlineMs()
        const waitMs = waits ? timeoutGraceMs : leftMs
        const problem = `it timed out after ${Math.round(deadlineMs() - startedAtMs)} ms`
        if (waitMs >= 1) cancellations.push(runtime.after(waitMs, () => checkDeadline(waits)))
        else abortCall(call, { code: 'TIMEOUT', problem })
      }
      queue.calls.add(call)
      if (timeoutMs !== Infinity) cancellations.push(runtime.after(timeoutMs, checkDeadline))
      cancellations.push(
        onAbort(signal, () => abortCall(call, { ...abortedReason, cause: signal?.reason })),
      )
      if (!this.#queues.has(name)) void this.#drainQueue(queue)
    })
  }

  /** Runs rounds until no call waits for the key. */
  async #drainQueue(queue: Queue): Promise<void> {
    this.#queues.set(queue.name, queue)
    while (queue.calls.size > 0) {
      const calls: Call[] = []
      for (const call of queue.calls) {
        queue.calls.delete(call)
        if (calls.push(call) === roundCallsMax()) break
      }
      await this.#runRound(queue, calls)
    }
    this.#queues.delete(queue.name)
  }

  /** Processes these calls as one batch, and settles each of them. */
  async #runRound(queue: Queue, calls: readonly Call[]): Promise<void> {
    const startedAtMs = this.#connection.runtime.now()
    const round: UpdateRound = {
      queue,
      startedAtMs,
      yieldsUntilMs: Math.min(startedAtMs + yieldMaxMs, queue.stopYieldingAtMs),
      calls: new Set(calls),
      deadlineMs: 0,
      abandoned: new AbortController(),
      isWriting: false,
      turn: null,
    }
    queue.stopYieldingAtMs = Infinity
    for (const call of calls) call.round = round
    try {
      await calls[0]?.context.runInAsyncScope(() => this.#write(queue.key, round))
    } catch (error) {
      round.isWriting = false
      if (round.calls.size > 1 && isSizeError(error)) {
        // Retry each call alone, so that one oversized value does not fail the others.
        for (const call of round.calls) await this.#runRound(queue, [call])
      } else for (const call of round.calls) call.settle({ error })
    }
    void round.turn?.then((hasTurn) => hasTurn && this.#turns.end(queue.name))
  }

  /** Computes and writes a round's value. The first attempt may use the local replica's value. */
  async #write(key: Uint8Array, round: UpdateRound): Promise<void> {
    const connection = this.#connection
    const query = { ...rangeWithExpiries, keys: { kind: 'key', key } } as const
    const reading = Promise.all([
      this.#send(round, 'range', (limits) => connection.range(query, limits)),
      this.#yieldToOthers(round),
    ]).then(([current]) => current)
    let attempt = await this.#attemptOnLocalValue(round, query, reading)
    const { end, calls: laterCalls } = round.queue
    if (attempt?.kind === 'stored') {
      // If no call is queued, forget the key's expiry, so that future calls do not inherit it.
      if (laterCalls.size === 0) round.queue.end = new LastKnownLifetime()
      settleCalls(round, attempt.failures)
    }
    const current = await reading
    end.read(current, connection.runtime.now())
    attempt ??= await this.#attempt(round, current.entries[0])
    while (attempt.kind === 'conflict' || attempt.kind === 'again') {
      if (attempt.kind === 'conflict') {
        round.queue.conflicts += 1
        this.#requestPriority(round)
        await this.#yieldToOthers(round)
      }
      attempt = await this.#attempt(round, attempt.entry)
    }
    if (attempt.kind === 'stored') end.stored(attempt.end, connection.runtime.now())
    settleCalls(round, attempt.failures)
  }

  /**
   * Tries the update optimistically on the local replica's value, while `reading` is pending. The
   * write is conditional, so it is safe. Other outcomes count only if `reading` confirms the value.
   */
  async #attemptOnLocalValue(
    round: UpdateRound,
    query: RangeRequest,
    reading: Promise<RangeResult>,
  ): Promise<Attempt | null> {
    reading.catch(() => {})
    // This `await` keeps `update` from calling the user's function synchronously.
    await null
    const own = this.#connection.guess(query)
    if (own === null) return null
    const [entry] = own.entries
    // If the key may expire during the call, wait for the read, so the new value keeps the expiry.
    const leftMs = (entry?.expiresAt ?? Infinity) - (own.dateMs ?? 0)
    if ((entry?.leaseId ?? 0n) !== 0n || leftMs < this.#connection.conflictTimeoutMs) return null
    const isCurrent = async () => (await reading).entries[0]?.modRevision === entry?.modRevision
    try {
      const attempt = await this.#attempt(round, entry)
      if (attempt.kind === 'again') return null
      return attempt.kind !== 'unchanged' || (await isCurrent()) ? attempt : null
    } catch (error) {
      if (!(error instanceof StoreError || isSizeError(error))) throw error
      round.isWriting = false
      if (await isCurrent()) throw error
      return null
    }
  }

  /** Computes the new value from `entry`, and writes it if the key still has that entry. */
  async #attempt(round: UpdateRound, entry: KeyValue | undefined): Promise<Attempt> {
    const { queue, calls } = round
    const session = [...calls].some((call) => call.session !== false)
    const callsBefore = calls.size
    const { value, changes, failures } = applyChanges(calls, entry)
    const end = value === null ? null : this.#leaseOrExpiryOf(queue, changes, entry)
    if (value === null || end === null) return { kind: 'unchanged', failures }
    // Recompute if a call has timed out or aborted meanwhile: its change must not be written.
    if (calls.size !== callsBefore) return { kind: 'again', entry }
    const [keys, operand] = [{ kind: 'key', key: queue.key } as const, entry?.modRevision ?? 0]
    const command: TransactionRequest = {
      kind: 'transaction',
      conditions: [{ keys, comparison: 'equal', target: 'modRevision', operand }],
      success: [Object.assign(putOf(queue.key, value, null), end)],
      // Only reads with a `limit` can be batched with other transactions (transaction-batches.ts).
      failure: [{ ...defaultRange, keys, limit: 1 }],
    }
    round.isWriting = true
    const result = await this.#send(round, 'transaction', (limits) => {
      return this.#transact(command, { ...limits, session })
        .catch(nullIfLeaseEnded)
        .catch(rethrowUnlessTooLarge)
    })
    round.isWriting = false
    queue.answeredAtMs = this.#connection.runtime.now()
    if (result === 'tooLarge') {
      const query = { ...rangeWithExpiries, keys }
      const read = (limits: ProposeSettings) => this.#connection.range(query, limits)
      return { kind: 'conflict', entry: (await this.#send(round, 'range', read)).entries[0] }
    }
    if (result !== null && result.kind !== 'transaction') return unexpected(result)
    if (result?.succeeded) return { kind: 'stored', end, failures }
    if (result === null) {
      queue.end.leaseEnded(queue.answeredAtMs)
      return { kind: 'again', entry }
    }
    const [found] = result.results
    if (found?.kind !== 'range') return unexpected(result)
    return { kind: 'conflict', entry: found.entries[0] }
  }

  /** Returns the lease or the expiry for the new value; null if that value would expire at once. */
  #leaseOrExpiryOf(
    queue: Queue,
    changes: readonly Call[],
    entry: KeyValue | undefined,
  ): PutLifetime | null {
    const given = changes.findLast(({ update }) => update.end !== undefined)?.update.end
    if (given !== undefined || entry !== undefined) return given ?? { leaseId: null }
    return queue.end.ofNewKey((changes.at(-1) as Call).startedAtMs, this.#connection.runtime.now())
  }

  /** Sends a request of a round. The trace of each call gets a span for it. */
  #send<Result>(
    round: UpdateRound,
    kind: string,
    send: (limits: ProposeSettings) => Promise<Result>,
  ): Promise<Result> {
    const limits = this.#requestSettingsOf(round)
    const { spans, traceBatched } = this.#connection
    if (traceBatched === null) return send(limits)
    const [first, ...others] = round.calls
    const sent = (first as Call).context.runInAsyncScope(() => {
      return spans?.request(kind, () => send(limits)) ?? send(limits)
    })
    for (const { context } of others) context.runInAsyncScope(() => traceBatched(kind, sent))
    return sent
  }

  #requestPriority(round: UpdateRound): void {
    if (round.turn !== null || round.queue.answeredAtMs - round.startedAtMs < priorityAfterMs)
      return
    round.turn = this.#turns.take(round.queue.name)
    void round.turn.then((hasTurn) => {
      if (!hasTurn) round.turn = null
    })
  }

  #yieldToOthers({ queue, turn, yieldsUntilMs, abandoned }: UpdateRound): Promise<void> | null {
    if (turn !== null || !this.#turns.shouldCheckPriority(queue.name)) return null
    const endMs = (): number => Math.min(yieldsUntilMs, queue.stopYieldingAtMs)
    return this.#turns.yieldToOthers(queue.name, endMs, abandoned.signal)
  }

  /** Returns the settings for the next request of a round. Throws if its time is over. */
  #requestSettingsOf(round: UpdateRound): ProposeSettings {
    const calls = [...round.calls]
    round.deadlineMs = Math.max(...calls.map((call) => call.deadlineMs()))
    const leftMs = round.deadlineMs - this.#connection.runtime.now()
    const stepMs = calls.some((call) => call.hasTimeout) ? 1 : timeoutStepMs
    // Without a signal, no call gives up before its deadline.
    const mayAbort = calls.some((call) => call.signal !== undefined)
    const signal = mayAbort ? round.abandoned.signal : undefined
    if (leftMs > 0) return { timeoutMs: Math.ceil(leftMs / stepMs) * stepMs, signal }
    const problem = 'it timed out while other changes of the key came first (had no effect)'
    throw new KontikiError('TIMEOUT', 'notApplied', problem)
  }
}

/** Settles a round's calls. Errors wait until now, as they may depend on an unwritten change. */
function settleCalls({ calls, queue }: UpdateRound, failures: ErrorsByCall): void {
  queue.conflicts = 0
  for (const call of calls) call.settle(failures.get(call))
}

function emptyQueue(key: Uint8Array, name: string): Queue {
  const end = new LastKnownLifetime()
  return {
    key,
    name,
    end,
    calls: new Set(),
    answeredAtMs: 0,
    conflicts: 0,
    stopYieldingAtMs: Infinity,
  }
}

/**
 * Runs the calls' `change` functions in order, each on the previous result. Returns the final
 * `value` (null if unchanged), the calls that changed it (`changes`), and the errors.
 */
function applyChanges(calls: ReadonlySet<Call>, entry: KeyValue | undefined) {
  const failures = new Map<Call, { readonly error: unknown }>()
  let value: Uint8Array | null = null
  const changes: Call[] = []
  for (const call of calls) {
    try {
      const before: Uint8Array | null = value ?? entry?.value ?? null
      const changed: Uint8Array | null = call.context.runInAsyncScope(() =>
        call.update.change(before),
      )
      if (changed === null) continue
      value = changed
      changes.push(call)
    } catch (error) {
      failures.set(call, { error })
    }
  }
  return { value, changes, failures }
}

interface AbortReason {
  readonly code: 'TIMEOUT' | 'ABORTED'
  readonly problem: string
  readonly cause?: unknown
}

const abortedReason: AbortReason = { code: 'ABORTED', problem: 'it was aborted' }

/** Rejects one call on its timeout or abort. The other calls of its round continue. */
function abortCall(call: Call, { code, problem, cause }: AbortReason): void {
  const { round } = call
  const [outcome, effect] = round?.isWriting
    ? (['unknown', 'may have taken effect'] as const)
    : (['notApplied', 'had no effect'] as const)
  call.settle({ error: new KontikiError(code, outcome, `${problem} (${effect})`, cause) })
  if (round?.calls.size === 0) round.abandoned.abort()
}

/** Explains a timeout if conflicts, and not an outage, have taken most of the call's time. */
function withConflictAdvice(
  error: unknown,
  queue: Queue,
  startedAtMs: number,
  nowMs: number,
): unknown {
  if (!(error instanceof KontikiError && error.code === 'TIMEOUT')) return error
  if (queue.conflicts < 2 || queue.answeredAtMs < (startedAtMs + nowMs) / 2) return error
  const effect = error.outcome === 'notApplied' ? 'had no effect' : 'may have taken effect'
  const problem =
    `it timed out after ${Math.round(nowMs - startedAtMs)} ms (${effect}), because other changes ` +
    `of the key came first ${queue.conflicts} times. Only updates take turns: use update instead ` +
    'of put or increment for all frequent writes of this key'
  return new KontikiError('TIMEOUT', error.outcome, problem, error)
}

function nullIfLeaseEnded(error: unknown): null {
  if (error instanceof StoreError && error.code === 'leaseNotFound') return null
  throw error
}

/** Rethrows any error but an oversized result, which means a conflict: only those return data. */
function rethrowUnlessTooLarge(error: unknown): 'tooLarge' {
  const isLost = error instanceof KontikiError && error.code === 'ANSWER_LOST'
  if (isLost && error.outcome === 'applied') return 'tooLarge'
  throw error
}

function isSizeError(error: unknown): boolean {
  if (!(error instanceof KontikiError) || error.outcome !== 'notApplied') return false
  return ['TOO_LARGE', 'noSpace'].includes(error.code)
}
