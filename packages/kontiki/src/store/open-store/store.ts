/**
 * The replicated store that `openStore` and `connectStore` return. It adds leases, locks,
 * elections, scheduled tasks, job queues and channels to the keys of a {@link Keyspace}.
 */

import {
  checkFunction,
  checkSignal,
  Deadline,
  type OperationSettings,
  operationOptions,
  type QuerySettings,
  queryOptions,
  withAnySignal,
} from '../../api/calls/index.ts'
import {
  type CloseStep,
  type Health,
  outsideCallbacks,
  type Preparation,
  paceMethods,
  type ReadySettings,
  readyOptions,
} from '../../api/runtime/index.ts'
import { pick } from '../../api/settings/index.ts'
import { knownOptions, OptionError } from '../../base/options.ts'
import type { Codec } from '../../consensus/state-machine/index.ts'
import { Channel, Outbox } from '../channels/index.ts'
import { type Lease, type StoreConnection, withRetry } from '../connection/index.ts'
import { Keyspace, optional, transactionPartsOf } from '../keys/index.ts'
import { Election, type LockHandle, type LockSettings, runLocked } from '../locks/index.ts'
import { Queue, QueueContext, type QueueSettings } from '../queues/index.ts'
import { type EverySettings, PeriodicTask, type Slot, scheduleOf } from '../tasks/index.ts'
import { ClusterProbe } from './cluster-probe.ts'

/** Adds a step to `ready` of a store, and its problems to `health`. Ignores other objects. */
export let addPreparation: (store: object, one: Preparation) => void

/** Adds a step to `close` of a store. Ignores other objects. */
export let addCloseStep: (store: object, step: CloseStep) => void

/** A replicated store, returned by `openStore` and `connectStore`. */
export class Store<Value = unknown> extends Keyspace<Value> {
  readonly #connection: StoreConnection
  readonly #preparations: Preparation[] = []
  #probe: ClusterProbe | null = null
  #queues: QueueContext<Value> | null = null
  #outbox: Outbox | null = null

  static {
    addPreparation = (store, one) => {
      if (#preparations in store) store.#preparations.push(one)
    }
    addCloseStep = (store, step) => {
      if (#connection in store) store.#connection.closeSteps.push(step)
    }
  }

  static {
    paceMethods(Store.prototype, (self) => self.#connection.runtime)
  }

  /** Use `openStore` or `connectStore`. */
  constructor(connection: StoreConnection, values: Codec<Value>) {
    super(connection, '', values)
    this.#connection = connection
  }

  /**
   * Resolves when the cluster has a leader that answers, and the migrations of the databases in
   * `machines` have run. Rejects with the error of a migration. Waits without limit by default.
   *
   * @example
   * ```ts
   * await store.ready({ timeoutMs: 30_000 })
   * ```
   */
  ready(settings: QuerySettings & ReadySettings = {}): Promise<void> {
    return this.#prepare(settings)
  }

  async #prepare(given: QuerySettings & ReadySettings): Promise<void> {
    const known = knownOptions('ready', given, [...readyOptions, 'consistency'])
    // Only a member waits for voters, in `MemberStore`.
    const settings = pick(known, queryOptions)
    const deadline = Deadline.startLeniently(settings, this.#connection.runtime, Infinity)
    await this.#connection.ready(settings)
    if (settings.consistency === 'stale') return
    for (const one of this.#preparations) await one.finish(deadline)
  }

  /**
   * Returns at once whether this instance can serve requests, and why not, so a readiness probe can
   * call it often. A client of `connectStore` queries the cluster once a second from its first call
   * on. A member sends nothing.
   */
  health(): Health {
    if (this.#connection.closed.aborted) return { ok: false, reason: 'the store is closed' }
    const problems = this.#preparations.map((one) => one.problem())
    const reason = problems.find((problem) => problem !== null) ?? this.whyUnavailable()
    return { ok: reason === null, reason }
  }

  /** @internal */
  protected whyUnavailable(): string | null {
    this.#probe ??= new ClusterProbe(this.#connection)
    return this.#probe.problem()
  }

  /**
   * Runs an action again while it fails because of an outage: after a timeout, a lost lease or
   * lock, or a compacted revision. The failed attempt may have had effects, so the action must be
   * safe to repeat. Rejects with other errors, with the reason of the signal, and when the store is
   * closed.
   *
   * @example
   * ```ts
   * await store.retry(() => store.put('config/theme', 'dark'), { signal })
   * ```
   */
  async retry<Result>(
    action: () => Promise<Result>,
    settings: { readonly signal?: AbortSignal | undefined } = {},
  ): Promise<Result> {
    const { signal } = knownOptions('retry', settings, ['signal'])
    checkFunction('action', action ?? null)
    return await withRetry(this.#connection, signal, () => action())
  }

  /**
   * Grants a lease, and keeps it until it is closed. If this process fails, the lease ends after
   * its time to live, and its keys are deleted. `ttl` is in seconds, or a text such as `10s`.
   *
   * @example
   * ```ts
   * const lease = await store.lease('10s')
   * await store.put('workers/7', address, { lease })
   * ```
   */
  async lease(ttl: number | string, settings?: OperationSettings): Promise<Lease> {
    return await this.#connection.leases.open(ttl, optional('lease', settings, operationOptions))
  }

  /**
   * Runs an action while no other client holds the same lock. Clients get the lock in the order in
   * which they asked for it. A list of names locks all of them. If the lock is lost before the
   * action has returned, the call rejects with a `LockLostError`. The layout of the keys is that
   * of etcd's Go package `concurrency`.
   *
   * If an etcd client shares the lock, store no data below its name, because that client waits for
   * every older key there. While a call with several names waits for one of them, it holds up the
   * callers of the others for a while. A release by an operator can go unnoticed in an outage, or
   * after `close`.
   *
   * If you share a lock with such a program, store no data below its name, because an etcd client
   * waits for every older key there. While a call with several names waits for one of them, it
   * holds up the callers of the others for a while. A release by an operator can go unnoticed in an
   * outage, or after `close`.
   *
   * @example
   * ```ts
   * await store.lock('invoices', async ({ fencingToken, signal }) => {
   *   await sendInvoices({ fencingToken, signal })
   * })
   * await store.lock(['accounts/ada', 'accounts/bob'], () => {})
   * ```
   */
  lock<Result>(
    name: string | readonly string[],
    action: (lock: LockHandle) => Promise<Result> | Result,
    settings: LockSettings = {},
  ): Promise<Result> {
    return runLocked(this.#connection, name, action, settings)
  }

  /**
   * Returns an election among all clients that use this name.
   *
   * @example
   * ```ts
   * await store.election('scheduler').run(async ({ fencingToken, signal }) => {
   *   while (!signal.aborted) await scheduleNext({ fencingToken, signal })
   * })
   * ```
   */
  election(name: string): Election
  election(name: string, settings?: unknown): Election {
    if (typeof settings === 'object' && settings !== null) {
      throw new OptionError('election', 'takes no settings: pass them to run or campaign')
    }
    return new Election(this.#connection, name)
  }

  /**
   * Runs a task once in each interval, in one program at a time. Call this in all of them. An
   * interval is in seconds, a text such as `5m`, or a cron expression. If a run takes longer than
   * that, the next one begins after it. If it fails, the next one begins as usual. Resolves when
   * the store is closed, or after the signal in the settings has aborted.
   *
   * A cron expression can have a sixth field at the front, for seconds. After a crash during a run,
   * the task waits about 10 seconds for its lock. A run that the console requests receives the
   * `time` of the current slot. The task's keys have its name as encoded by `encodeURIComponent`.
   *
   * @example
   * ```ts
   * store.every('cleanup', '5m', async ({ time, signal }) => {
   *   await deleteSessionsBefore(time, { signal })
   * })
   * store.every('weekly', '30 2 * * MON', () => {}, { timeZone: 'Europe/Berlin' })
   * ```
   */
  every(
    name: string,
    interval: number | string,
    task: (slot: Slot) => unknown,
    settings: EverySettings = {},
  ): Promise<void> {
    const known = knownOptions('every', settings, [
      'signal',
      'onError',
      'timeZone',
      'attempts',
      'timeLimit',
    ])
    const { signal, onError } = known
    const schedule = scheduleOf(interval, known.timeZone)
    checkFunction('task', task ?? null)
    checkSignal(signal)
    checkFunction('onError', onError)
    const periodic = new PeriodicTask(this.#connection, name, schedule, task, known)
    const signals = [this.#connection.closed, signal]
    return outsideCallbacks(() => withAnySignal(signals, (ended) => periodic.repeat(ended)))
  }

  /**
   * Returns the job queue with this name, which all clients of the store share.
   *
   * @example
   * ```ts
   * const mails = store.queue<{ to: string }>('mails', { keep: '1d' })
   * await mails.add({ to: 'ada@example.com' })
   * mails.work(({ to }) => console.log(to), { concurrency: 8 })
   * ```
   */
  queue<Input = unknown, Result = unknown>(
    name: string,
    settings: QueueSettings = {},
  ): Queue<Input, Result, Value> {
    this.#queues ??= new QueueContext(this.#connection, transactionPartsOf(this))
    return new Queue(this.#queues, name, settings)
  }

  /**
   * Returns the channel with this name, which carries JSON messages between all clients of the
   * store. A channel needs no setup and no cleanup.
   *
   * @example
   * ```ts
   * const chat = store.channel<{ text: string }>('chat')
   * const messages = chat.subscribe({ signal })
   * await chat.publish({ text: 'hello' })
   * for await (const { message } of messages) console.log(message.text)
   * ```
   */
  channel<Message = unknown>(name: string): Channel<Message> {
    this.#outbox ??= new Outbox(this.#connection)
    return new Channel(this.#connection, this.#outbox, name)
  }

  /**
   * Ends all watches and leases, and closes the connections or, after `openStore`, the server of
   * this member. It aborts the signals of locks, and releases each when its action has ended. It
   * waits for that for five seconds at most, and two more for unsent messages of channels.
   */
  close(): Promise<void> {
    return this.#connection.close()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }
}
