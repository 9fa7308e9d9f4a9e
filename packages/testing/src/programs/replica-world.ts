/**
 * A simulation of `openReplica`. Under calls and faults, an operator replaces members, some after
 * the loss of their storage, and recovers the cluster with `recoverReplica`.
 */

import * as portable from 'kontiki/internal/api/open-replica/index.js'
import { noBytes } from 'kontiki/internal/base/bytes.js'
import { KontikiError } from 'kontiki/internal/base/errors.js'
import { Random } from 'kontiki/internal/base/random.js'
import type { Recovered } from 'kontiki/internal/consensus/ports/index.js'
import { type Configuration, entry } from 'kontiki/internal/consensus/raft/index.js'
import * as sim from '../sim/index.ts'
import { ReplicaMember } from './replica-member.ts'

const rules = {
  'calls of a storage do not overlap': 'promises are kept',
  'a storage opens after each write': 'durable data is kept',
  'a snapshot is stored after its entries': 'durable data is kept',
  'a member stops only for a fault': 'a server stops only for a reason',
  'no warning reports a bug': 'no server contradicts Raft',
  'a call sees all completed calls': 'linearizability',
  'a command is applied as reported': 'exactly once',
  'a call succeeds after the faults': 'liveness',
} as const
type Rule = keyof typeof rules
const checking = sim.defineChecks('replica', Object.keys(rules) as Rule[])

const limit = { timeoutMs: 1500 }
/** Time for several elections, at the longest adaptive timeout of 5 s. */
const recoveryMs = 30_000

export class ReplicaWorld extends sim.CheckedSimulation {
  readonly random: Random
  readonly options: sim.Nemesis['world']['options'] & { readonly syncMs: number }
  readonly messageBytesMax: number
  /** All but the first are the initial members. */
  readonly servers: ReplicaMember[]
  readonly serverIds: string[]
  readonly network: sim.SimNetwork<Uint8Array>
  readonly nemesis: sim.Nemesis<ReplicaMember>
  readonly connections = { isCalm: false }
  readonly told: string[] = []
  readonly trace: Pick<sim.Trace, 'add'> = {
    add: (_, place, what) => this.tell(`${this.serverIds[place] ?? 'network'}: ${what}`),
  }
  director: sim.Director<ReplicaMember> | null = null
  leader: ReplicaMember | null = null
  checkers: sim.Checkers | null = null
  /** The voters with an intact storage. */
  #members: ReplicaMember[]
  /** The reported position of each command: 0 if it was not applied, and null if unknown. */
  readonly #positions: (number | null)[] = []
  #highestResult = 0
  readonly #faultsMs: number

  constructor(seed: number, size: number, faultsMs: number) {
    super()
    this.#faultsMs = faultsMs
    const random = new Random(`replica ${seed}`)
    const faults = ['partitions', 'oneWayCuts', 'kills', 'blackouts', 'pauses']
    const timing = () => ({ everyMs: random.pick([3000, 8000, 30_000]), forMs: 500 })
    const strikes = Object.fromEntries(faults.map((kind) => [kind, timing()]))
    // With these limits, a member with a stalled storage gets a snapshot, and abandons its own.
    const log = { trailingEntriesMax: random.pick([0, 2]), inflightMessagesMax: 8 }
    const raft = { ...log, verify: true, electionTimeoutMinMs: 200 }
    const syncMs = random.pick([1, 4, 30])
    this.random = random
    this.messageBytesMax = random.pick([4096, 65_536, 65_536])
    this.options = { faults, strikes, raft, syncMs, downMs: 150, ambushChance: 0.2 }
    this.servers = Array.from({ length: size + 1 }, (_, place) => new ReplicaMember(this, place))
    this.serverIds = this.servers.map(({ id }) => id)
    this.#members = this.servers.slice(1)
    const chances = { lossChance: 0.02, repeatChance: 0.07, detourChance: 0.02 }
    const links = { ...sim.faultless, ...chances, delayMeanMs: 4, detourMaxMs: 1500 }
    this.network = new sim.SimNetwork(size + 1, links, random, Infinity, (to, bytes, delayMs) => {
      const [server, { checkers }] = [this.servers[to], this]
      // The names are used again after a recovery, so it ends the messages of the old cluster.
      const receive = () => checkers === this.checkers && server?.receive(bytes)
      this.later(delayMs, () => server?.process?.soon(receive))
    })
    this.nemesis = new sim.Nemesis(this, sim.faultNamed)
  }

  async play(): Promise<void> {
    // Begin in a microtask: after a thread's message, the first tick would precede the promises.
    await Promise.resolve()
    let isOver = false
    void this.#operate().then(() => (isOver = true), this.#threw)
    while (!isOver && this.failure === null) {
      this.guard(() => this.step())
      // A tick comes after all pending promises, and costs less than a turn of the event loop.
      await new Promise((resolve) => process.nextTick(resolve))
    }
  }

  override afterTurn(id: string): void {
    process.nextTick(() => this.guard(() => this.checkers?.afterEvent(id)))
  }

  tell(line: string): void {
    this.told.push(`${(this.now / 1000).toFixed(3)} s: ${line}`)
  }

  require(rule: Rule, holds: boolean, seen: string): void {
    if (checking(rule) && !holds) this.fail(rules[rule], `${seen} (expected: ${rule})`)
  }

  /** Decides whether a fault strikes a call of a storage, and records it. */
  strikes(chance: number, { place }: ReplicaMember, kind: sim.FaultKind): boolean {
    if (this.connections.isCalm || !this.random.chance(chance)) return false
    this.nemesis.note(kind, place, `a call of its storage meets the fault ${kind}`)
    this.nemesis.record(place, kind)
    return true
  }

  runtimeOf(process: sim.ClusterProcess): portable.Runtime {
    const after = (ms: number, action: (() => void) | null): (() => void) => {
      process.after(ms + 0.01, () => action?.())
      return () => (action = null)
    }
    return { now: () => this.now, after, soon: (call) => after(0, call), random: this.random }
  }

  listenTo(server: ReplicaMember, api: portable.KontikiReplica): void {
    api.on('error', (error) => this.stopped(server, error))
    api.on('warning', ({ code, text }) => {
      this.tell(`${server.id}: warns: ${text}`)
      const isBug = /CONTRADICTION|DIVERGED|FAILED|INVALID/.test(code)
      this.require('no warning reports a bug', !isBug, text)
    })
    api.on('role', ({ role, term }) => {
      this.tell(`${server.id}: is ${role} in term ${term}`)
      if (role !== 'leader') return
      this.leader = server
      this.nemesis.becameLeader(server)
    })
  }

  stopped(server: ReplicaMember, error: Error & { code?: string }): void {
    if (error.code !== 'IO' && error.code !== 'LOST') this.#threw(error)
    const kind = error.code === 'IO' ? 'failingDisks' : 'emptiedDisks'
    const hasFault = this.faults.has(server.id, kind)
    this.require('a member stops only for a fault', hasFault, `on ${server.id}, ${error}`)
    this.later(0, () => this.nemesis.crash(server, 'kill', 'kills'))
  }

  /** Starts the checkers of a new cluster. After a recovery, no-ops stand for its snapshot. */
  watch(id: string, initialConfiguration: Configuration, recovered: Recovered): void {
    if (this.checkers !== null) return
    this.checkers = new sim.Checkers(this.servers, { initialConfiguration })
    const { lastIndex = 0, lastTerm = 0 } = recovered.snapshot ?? {}
    for (let index = 1; index <= lastIndex; index++) {
      this.checkers.ledger.commit(id, entry(index, lastTerm, 'noop', noBytes), lastTerm)
      this.checkers.applied(id, this.checkers.ledger.at(index).entry)
    }
    this.checkers.saving(id, [{ ...recovered, truncateFrom: null }])
    this.checkers.saved(id)
  }

  readonly #threw = (error: unknown): void => {
    this.failure ??= sim.failureOf(error, this.now, null)
  }

  #sleep(ms: number): Promise<undefined> {
    return new Promise((resolve) => this.later(ms, () => resolve(undefined)))
  }

  async #operate(): Promise<void> {
    const { random, servers } = this
    void this.#disturb().catch(this.#threw)
    await this.#insist('ready', (api) => api.ready(limit))
    for (
      let untilRecovery = random.integer(1, 4);
      this.now < this.#faultsMs;
      await this.#sleep(1000)
    ) {
      if (untilRecovery-- === 0) await this.#recover()
      const old = random.pick(this.#members)
      const isLost = this.#members.length >= 3 && random.chance(0.4)
      for (const server of isLost ? [] : servers.filter((one) => !this.#members.includes(one))) {
        await this.#insist(`addServer ${server.id}`, (api) => api.addServer(server.id, limit))
        this.#members.push(server)
      }
      this.#members = this.#members.filter((one) => one !== old)
      if (isLost) {
        old.empty(old.isFounder)
        const { disk } = old
        this.nemesis.note('emptiedDisks', old.place, 'has lost its storage')
        this.faults.addDamage(old.id, 'emptiedDisks', () => old.disk === disk)
        await this.#sleep(1000)
      }
      await this.#insist(`removeServer ${old.id}`, (api) => api.removeServer(old.id, limit))
      old.empty()
    }
    for (const server of this.#members) await this.#checkCommands(server)
  }

  /** Makes calls under faults, and then ends the faults. */
  async #disturb(): Promise<void> {
    const { random, servers, nemesis, connections } = this
    for (const { place } of servers) nemesis.record(place, 'loss', () => !connections.isCalm)
    for (const server of servers) server.start()
    for (nemesis.begin(); this.now < this.#faultsMs; await this.#sleep(random.between(0, 50))) {
      const { api, isActive } = random.pick(servers)
      if (isActive && api !== null) this.#call(api, random.chance(0.3)).catch(this.#threw)
    }
    this.tell('all faults end')
    nemesis.stop()
    connections.isCalm = true
    this.network.calm(sim.among(servers.map(({ place }) => place)))
    for (const server of servers) server[server.isUp ? 'unpause' : 'start']()
  }

  /** Both kinds of call return the number of applied commands, which orders all calls. */
  async #call(api: portable.KontikiReplica, isRead: boolean): Promise<void> {
    const least = this.#highestResult + (isRead ? 0 : 1)
    const command = this.#positions.push(null) - 1
    const [timeoutMs, session] = [this.random.pick([100, 1500]), this.random.chance(0.8)]
    try {
      const call = isRead ? api.query(0, limit) : api.propose(command, { timeoutMs, session })
      const result = (await call) as number
      const seen = `${api.id} returned ${result}, not at least ${least}`
      this.require('a call sees all completed calls', result >= least, seen)
      this.#highestResult = Math.max(this.#highestResult, result)
      if (!isRead) this.#positions[command] = result
    } catch (error) {
      if (!(error instanceof KontikiError)) throw error
      if (error.outcome === 'notApplied') this.#positions[command] = 0
    }
  }

  async #checkCommands(server: ReplicaMember): Promise<void> {
    const [positions, least] = [[...this.#positions], this.#highestResult]
    await this.#insist(`takeSnapshot on ${server.id}`, (api) => api.takeSnapshot(limit), [server])
    const { id, commands } = server
    this.require('a call sees all completed calls', commands.length >= least, `${id} is behind`)
    for (const [command, reported] of positions.entries()) {
      const [first, last] = [commands.indexOf(command) + 1, commands.lastIndexOf(command) + 1]
      const seen = `${id} has command ${command} at ${first} and ${last}, reported at ${reported}`
      const isRight = first === last && first === (reported ?? first)
      this.require('a command is applied as reported', isRight, seen)
    }
  }

  /** Repeats a call until it succeeds. A call never ends if its member crashes. */
  async #insist(
    what: string,
    call: (api: portable.KontikiReplica) => Promise<unknown>,
    members = this.#members,
  ): Promise<void> {
    this.tell(`the operator calls ${what}`)
    for (const startMs = this.now; ; await this.#sleep(50)) {
      const { api, isActive } = this.random.pick(members)
      const ended = isActive && api !== null ? call(api).then(() => 'done', String) : 'down'
      const outcome = await Promise.race([ended, this.#sleep(limit.timeoutMs + 1)])
      const sinceMs = Math.max(startMs, this.faults.healthySince(...this.serverIds))
      const [isInTime, seen] = [this.now < sinceMs + recoveryMs, `${what}: ${outcome ?? 'no end'}`]
      if (sinceMs < Infinity) this.require('a call succeeds after the faults', isInTime, seen)
      if (outcome === 'done') return
    }
  }

  /** Recovers from the most advanced log. It has all committed entries, so all checks stay on. */
  async #recover(): Promise<void> {
    const logs = []
    for (const { disk: from } of this.#members) {
      const copied = portable.recoverReplica({ from, to: portable.memoryStorage() })
      const log = await copied.catch((error) => /has no data/.test(error) || Promise.reject(error))
      if (log !== true) logs.push({ from, ...log })
    }
    const [best] = logs.sort((a, b) => b.lastTerm - a.lastTerm || b.lastIndex - a.lastIndex)
    const first = this.random.pick(this.servers)
    this.tell(`${first.id}: is recovered from a log to ${best?.lastIndex}@${best?.lastTerm}`)
    this.checkers = null
    this.#members = [first]
    for (const server of this.servers) server.empty(false, server === first ? best?.from : null)
  }
}
