/** The programs of a run: what they do with their store, and what they report to the checkers. */

import { openTickets } from '@kontiki/sqlite/internal'
import type { KontikiError } from 'kontiki/internal/base/errors.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import { jsonCodec } from 'kontiki/internal/consensus/state-machine/index.js'
import type { StoreConnection } from 'kontiki/internal/store/connection/index.js'
import type { LockHandle } from 'kontiki/internal/store/locks/index.js'
import {
  type LinkedConnection,
  MemberStore,
  type RunningStore,
  Store,
  type WithMachines,
} from 'kontiki/internal/store/open-store/index.js'
import { StoreError } from 'kontiki/internal/store/protocol/index.js'
import type { ProcessRuntime } from '../simulated-program.ts'
import { Bank } from './bank.ts'
import { Holders, ttlSeconds } from './holders.ts'
import { Intervals, intervalSeconds, taskName } from './intervals.ts'
import { Jobs } from './jobs.ts'
import { Keys } from './keys.ts'
import { type AdditionalMachines, additionalMachinesOf } from './members.ts'
import { channelName, type Message, Messages } from './messages.ts'
import type { ActivityName } from './options.ts'
import { isOwnFailure, tolerate } from './outages.ts'
import { concurrentTransactions, usePrivateKeys } from './private-keys.ts'
import { QueueUser } from './queue-user.ts'
import type { Stage } from './stage.ts'
import { dataPrefix, stateText, WatchCheck } from './watches.ts'

export const lockName = 'lock'
/** A second lock whose keys lie under the first lock's prefix. Neither may block the other. */
const innerLockName = `${lockName}/inner`
export const electionName = 'election'

/** The checkers that all programs of a run share. */
export class Checks {
  readonly holders: Holders
  readonly intervals: Intervals
  readonly keys: Keys
  readonly jobs: Jobs
  readonly bank: Bank
  readonly messages: Messages
  /** Each state that the watched keys have had. */
  readonly states: Set<string> = new Set([stateText([])])
  /** The programs that have started, and the earliest time of their next round of reads. */
  readonly programs: Set<Program> = new Set()
  nextReadsAtMs: Milliseconds = 0

  constructor(stage: Stage) {
    const { history } = stage
    this.holders = new Holders(stage)
    this.intervals = new Intervals(stage, this.holders)
    this.bank = new Bank(stage)
    this.keys = new Keys(stage)
    this.jobs = new Jobs(stage)
    this.messages = new Messages(stage)
    history.onKeysChanged = () => {
      this.messages.checkWrites()
      this.states.add(stateText(history.existing(dataPrefix)))
      if (stage.options.activities.includes('queue')) this.jobs.check()
    }
  }
}

export class Program {
  readonly name: string
  readonly runtime: ProcessRuntime
  /** A hook for injecting a fault. It is called once, when the program sends its next request. */
  onNextRequest: (() => void) | null = null
  /** A hook for injecting faults at critical moments, which random timing would rarely hit. */
  onCriticalMoment: (moment: 'relies on a lock' | 'is inside a revision') => void = () => {}
  /** The checker of the program's open watch; null if none is open. */
  watch: WatchCheck | null = null
  /** The keys and the leader's token that `observe` reported last; null while not observing. */
  observedState: string | null = null
  observedLeader: number | null = null
  readonly #stage: Stage
  readonly #checks: Checks
  readonly #store: Store & WithMachines<AdditionalMachines>
  readonly #connection: StoreConnection
  /** Aborts at the end of the run, and so ends the calls that would otherwise go on. */
  readonly #finishing = new AbortController()
  #runningTasks = 0
  /** How many of the history's first changes this program must see, as they were acknowledged. */
  #acknowledgedChanges: number

  constructor(
    stage: Stage,
    checks: Checks,
    connection: StoreConnection | RunningStore | LinkedConnection,
    version: number = 1,
  ) {
    const runtime = connection.runtime as ProcessRuntime
    const member = 'server' in connection ? connection : undefined
    const store = member ? new MemberStore(member, jsonCodec()) : new Store(connection, jsonCodec())
    const { timeoutMs } = stage.options.client
    connection.timeoutMs = timeoutMs
    this.name = runtime.process.host
    connection.leases.onExtended = (id, untilMs) => checks.holders.extended(this.name, id, untilMs)
    this.#connection = connection
    this.runtime = runtime
    this.#stage = stage
    this.#checks = checks
    this.#acknowledgedChanges = stage.history.acknowledgedCount
    const machines = additionalMachinesOf(stage, version)
    this.#store = runtime.addMachines(store, connection.bytes, machines, timeoutMs, member)
    runtime.onRequest = (command) => {
      if (command !== null && checks.intervals.inspectCommand(runtime, command)) {
        this.onCriticalMoment('relies on a lock')
      }
      const { onNextRequest } = this
      this.onNextRequest = null
      onNextRequest?.()
    }
  }

  get isRunning(): boolean {
    return !this.#connection.closed.aborted && !this.runtime.process.isGone
  }

  get finishing(): AbortSignal {
    return this.#finishing.signal
  }

  /** Starts the program's activities. Each one is included with this probability. */
  start(chance: number): void {
    const { random, options } = this.#stage
    const activities = options.activities.filter(() => random.chance(chance))
    const { programs, keys, jobs, messages } = this.#checks
    const { machines } = this.#store
    programs.add(this)
    const sender = programs.size
    const queue = new QueueUser(this.#stage, jobs, this.#store, this)
    const tasks: Record<ActivityName, readonly (() => Promise<void>)[]> = {
      lock: [() => this.#useLock()],
      election: [
        () => (random.chance(0.5) ? this.#runAsLeader() : this.#campaign()),
        () => this.#observeLeader(),
      ],
      every: [() => this.#runPeriodicTask()],
      lease: [() => this.#putWithLease()],
      watch: [() => this.#watch(), () => this.#writeData()],
      observe: [() => this.#observeData(), () => this.#writeData()],
      keys: [
        () => this.#useCounter(),
        () => this.#useCounter(),
        () => this.#useExpiringKeys(),
        () => usePrivateKeys(this.#stage, this.#store, concurrentTransactions),
      ],
      private: [() => usePrivateKeys(this.#stage, this.#store)],
      queue: [() => queue.call(), () => queue.work()],
      channel: [
        () => this.#publish(sender),
        () => messages.subscribe(this.#store.channel(channelName), this),
      ],
      machine: [async () => keys.checkUnique('add', await machines.ledger.commands.add())],
      bank: [() => this.#useBank()],
    }
    for (const task of activities.flatMap((name) => tasks[name])) {
      this.#stage.spawn(this.#repeatWhileRunning(task))
    }
  }

  /** Resolves when the cluster has answered a command of this program, and its last jobs. */
  async probe(): Promise<void> {
    await this.#store.retry(() => this.#useCounter())
    if (this.name === 'p1' && this.#stage.options.activities.includes('queue'))
      await new QueueUser(this.#stage, this.#checks.jobs, this.#store, this).addBurst()
  }

  /** Ends all activities, and leaves the store open. */
  finish(): void {
    this.#finishing.abort()
  }

  /** Returns what this program still keeps for its calls; null if there is nothing. */
  leftover(): string | null {
    const { activities } = this.#stage.options
    const tickets = activities.includes('bank') && openTickets.get(this.#store.machines.bank)
    const counts = {
      activities: this.#runningTasks,
      tickets: tickets ? tickets.size : 0,
      ...this.#connection.feedUsage,
      slots: this.#connection.pendingSlots,
    }
    const [kind, count] = Object.entries(counts).find(([, one]) => one !== 0) ?? []
    return kind === undefined ? null : `${this.name} keeps ${kind}: ${count}`
  }

  async close(): Promise<void> {
    this.#stage.trace(`${this.name} closes its store`)
    this.#stage.addOutage(this.name, 'closes', () => !this.runtime.process.isGone)
    await this.#store.close()
    if (!(this.#store instanceof MemberStore)) return
    this.#stage.check('closed is unhealthy', this.#store.health().ok && `${this.name} is healthy`)
  }

  /** Awaits a call that was just made. Throws its error, unless a fault explains it. */
  tolerate(call: Promise<unknown>): Promise<unknown> {
    const own = call.catch((error) => isOwnFailure(error, this.runtime) || Promise.reject(error))
    return tolerate(this.#stage, this.name, own)
  }

  async #repeatWhileRunning(task: () => Promise<void>): Promise<void> {
    const { finishing } = this
    const unlessFinishing = (error: KontikiError) =>
      finishing.aborted && (error === finishing.reason || error.code === 'ABORTED')
        ? undefined
        : Promise.reject(error)
    this.#runningTasks += 1
    while (this.isRunning && !finishing.aborted) {
      await this.tolerate(task().catch(unlessFinishing))
      await this.work(this.#stage.drawMs(10, 1200))
    }
    this.#runningTasks -= 1
  }

  /** Simulates work: resolves after `ms`, or when the signal aborts. */
  work(ms: Milliseconds, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      if (signal?.aborted === true) resolve()
      signal?.addEventListener('abort', () => resolve())
      this.runtime.after(ms, resolve)
    })
  }

  get #lockSettings() {
    return { ttl: ttlSeconds * this.#stage.options.pace }
  }

  #holdLock(name: string, lock: LockHandle, askedAtMs: number, noticeMs?: number): Promise<void> {
    const released = this.#checks.holders.acquired(this.runtime, name, lock, askedAtMs, noticeMs)
    return this.#workWhileHolding(lock, released)
  }

  /** Holds a lock for a random time, sometimes longer than its TTL, and then calls `released`. */
  async #workWhileHolding({ signal }: LockHandle, released: () => void): Promise<void> {
    const stage = this.#stage
    const mostMs = stage.random.pick([300, 300, 6000])
    if (mostMs > 1000 * ttlSeconds) this.onCriticalMoment('relies on a lock')
    await this.work(stage.drawMs(0, mostMs), signal)
    released()
  }

  async #useLock(): Promise<void> {
    const { now, random, marks } = this.#stage
    const { holders } = this.#checks
    const both = random.shuffle([lockName, innerLockName])
    const names = random.pick([[lockName], [lockName], [innerLockName], both])
    let checkOutcome = (_isLost: boolean): void => {}
    const action = async (lock: LockHandle): Promise<void> => {
      if (names.length > 1) marks.hit('list of locks acquired')
      const releases = names.map((name) => holders.acquired(this.runtime, name, lock, now))
      await this.#workWhileHolding(lock, () => {
        for (const release of releases) release()
      })
      checkOutcome = holders.ended(names, lock.fencingToken)
    }
    const isLost = await this.#store.lock(names, action, this.#lockSettings).then(
      () => false,
      (error) => error.code === 'LOCK_LOST' || Promise.reject(error),
    )
    // Skip the check while the store closes, because `lock` cannot read its keys any more.
    if (this.isRunning) checkOutcome(isLost)
  }

  async #useCounter(): Promise<void> {
    const { keys } = this.#checks
    const how = this.#stage.random.pick(['increment', 'update'] as const)
    await keys.incrementCounter(this.#store, how)
    this.#readInAllPrograms((program) => keys.readCounter(program.#store, `counters/${how}`))
  }

  async #useBank(): Promise<void> {
    const { bank } = this.#checks
    await bank.use(this.#store.machines.bank, (ms) => this.work(ms))
    this.#readInAllPrograms((program) => bank.read(program.#store.machines.bank))
  }

  /** Makes all programs read right after a write, which their members may not have applied yet. */
  #readInAllPrograms(read: (program: Program) => Promise<void>): void {
    const [stage, checks] = [this.#stage, this.#checks]
    if (stage.isSettling || stage.now < checks.nextReadsAtMs) return
    checks.nextReadsAtMs = stage.now + stage.drawMs(500, 1500)
    for (const program of [...checks.programs].filter(({ isRunning }) => isRunning)) {
      program.runtime.after(0, () => stage.spawn(program.tolerate(read(program))))
    }
  }

  async #useExpiringKeys(): Promise<void> {
    const { random, isSettling } = this.#stage
    if (isSettling || random.chance(0.6)) await this.#checks.keys.getExpiring(this.#store)
    else await this.#checks.keys.putExpiring(this.#store, random.chance(0.6))
  }

  #runAsLeader(): Promise<void> {
    let askedAtMs = this.#stage.now
    return this.#store.election(electionName).run(
      async (leadership) => {
        await this.#holdLock(electionName, leadership, askedAtMs)
        askedAtMs = this.#stage.now
      },
      { ...this.#lockSettings, signal: this.finishing },
    )
  }

  async #campaign(): Promise<void> {
    const { now } = this.#stage
    const leadership = await this.#store.election(electionName).campaign(this.#lockSettings)
    await this.#holdLock(electionName, leadership, now)
    await leadership.resign()
  }

  /** Puts a key with a lease, and checks that the key exists until the lease's signal aborts. */
  async #putWithLease(): Promise<void> {
    const { now } = this.#stage
    const lease = await this.#store.lease(this.#lockSettings.ttl)
    const name = `workers/${lease.id}`
    try {
      const { revision } = await this.#store.put(`${name}/${this.name}`, '', { lease })
      const held = { fencingToken: revision, signal: lease.signal, isHeld: () => lease.isValid }
      // The holder need not notice a lost key: a restore can bring back the lease without it.
      await this.#holdLock(name, held, now, Infinity)
    } finally {
      await lease.close()
    }
  }

  async #observeLeader(): Promise<void> {
    this.observedLeader = -1
    for await (const leader of this.#store
      .election(electionName)
      .observe({ signal: this.finishing })) {
      this.observedLeader = leader?.fencingToken ?? 0
    }
  }

  #runPeriodicTask(): Promise<void> {
    const { intervals } = this.#checks
    const stage = this.#stage
    const sinceMs = stage.now
    return this.#store.every(
      taskName,
      intervalSeconds * stage.options.pace,
      (slot) => this.#workWhileHolding(slot, intervals.checkRunStart(this.runtime, slot, sinceMs)),
      {
        onError: (error) => intervals.checkReportedError(this.runtime, error),
        signal: this.finishing,
      },
    )
  }

  async #writeData(): Promise<void> {
    const { random, history, isSettling, now } = this.#stage
    if (isSettling) return
    const keys = random.shuffle(['a', 'b', 'c', 'd', 'e']).map((name) => dataPrefix + name)
    const [key = dataPrefix] = keys
    const value = `${this.name} at ${now}`
    const write = random.pick([
      () => this.#store.put(key, value),
      () => this.#store.delete(key),
      () => this.#store.transaction({ do: keys.slice(1).map((put) => ({ put, value })) }),
    ])
    const count = history.acknowledge((await write()).revision)
    this.#acknowledgedChanges = Math.max(this.#acknowledgedChanges, count)
  }

  /** Publishes a burst. It awaits no call, so later messages meet writes that are in flight. */
  async #publish(sender: number): Promise<void> {
    const stage = this.#stage
    const channel = this.#store.channel<Message>(channelName)
    for (let left = stage.random.pick([1, 3, 12]); left > 0 && !stage.isSettling; left--) {
      stage.spawn(this.tolerate(this.#checks.messages.publish(channel, sender)))
      if (stage.random.chance(0.3)) await this.work(stage.drawMs(0, 10))
    }
  }

  async #watch(): Promise<void> {
    const stage = this.#stage
    const { random, history } = stage
    // Sometimes do a stale read first, to check that the watch does not start at its revision.
    if (random.chance(0.3)) await this.#store.get(dataPrefix, { consistency: 'stale' })
    const recent = random.chance(0.3) ? history.changes.at(-random.integer(1, 8)) : undefined
    const from = recent === undefined ? {} : { fromRevision: recent.revision }
    // A program on a member reads locally, so it may miss writes acknowledged to other programs.
    const isMember = stage.world.server(this.name) !== undefined
    const acknowledged = isMember ? this.#acknowledgedChanges : history.acknowledgedCount
    const check = new WatchCheck(stage, this.name, acknowledged, recent?.revision)
    stage.trace(`${this.name} watches from ${recent?.revision ?? 'now'}`)
    const changes = this.#store.watch({ prefix: dataPrefix }, { ...from, signal: this.finishing })
    this.#store.ready().then(
      () => check.markReady(),
      () => {},
    )
    const slowMs = random.pick([0, 0, 150])
    let left = random.pick([3, 30, Infinity])
    this.watch = check
    try {
      for await (const change of changes) {
        check.reported(change)
        if (check.isInsideRevision) this.onCriticalMoment('is inside a revision')
        left -= 1
        if (left <= 0 && !stage.isSettling) break
        if (slowMs > 0) await this.work(stage.drawMs(0, slowMs))
      }
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'compacted')) throw error
      check.compacted()
    } finally {
      this.watch = null
    }
  }

  async #observeData(): Promise<void> {
    this.observedState = 'nothing'
    for await (const entries of this.#store.observe(
      { prefix: dataPrefix },
      { signal: this.finishing },
    )) {
      this.observedState = stateText(entries)
      const isKnown = this.#checks.states.has(this.observedState)
      const detail = `${this.name} observes ${this.observedState}, which the store has never had`
      this.#stage.check('observed states exist', !isKnown && detail)
    }
  }
}
