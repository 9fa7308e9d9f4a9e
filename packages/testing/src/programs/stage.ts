/** The context that all workloads of a simulation with user programs share. */
import type { Random } from 'kontiki/internal/base/random.js'
import { type Milliseconds, serversOf } from 'kontiki/internal/consensus/raft/index.js'
import type { Broken, HostWorld, Marks, Script, WorldServer } from '../sim/index.ts'
import { ClusterProcess } from '../sim/index.ts'
import { SimulatedConnection, SimulatedProgram, untrackedWaits } from '../simulated-program.ts'
import { History } from './history.ts'
import type { ProgramOptions } from './options.ts'
import { checks, type Rule } from './rules.ts'

/** The effect of a graceful restart: an election, and a client's attempt and back-off. */
export const handOverMs = 1500

/**
 * The effect of any other outage, after its end: a silent connection closes (3 s), its server dials
 * again (1 s), an adaptive election timeout passes (5 s), and the clients find the leader.
 */
const recoveryMs = 3000 + 1000 + 5000 + handOverMs

export class Stage {
  readonly options: ProgramOptions
  readonly random: Random
  readonly marks: Marks
  readonly world: HostWorld
  readonly history: History
  /** The time at which the programs started their work; Infinity until then. */
  begunAtMs: Milliseconds = Infinity
  /** True at the end of the run: there are no more faults, and programs change no more data. */
  isSettling = false
  /** True after the last check of the programs' results, when they abort their calls. */
  isFinishing = false
  /** Resolves when clients can log in. */
  usersCreated: Promise<void> = Promise.resolve()

  constructor(world: HostWorld, options: ProgramOptions) {
    this.world = world
    this.options = options
    this.random = world.random.fork('programs')
    this.marks = world.marks
    this.history = new History(world)
  }

  get now(): Milliseconds {
    return this.world.now
  }

  /** When the faults begin. Earlier, only graceful restarts and operator requests disturb a run. */
  get faultsFromMs(): Milliseconds {
    return this.begunAtMs + this.options.calmMs
  }

  get isBeforeFaults(): boolean {
    return this.now < this.faultsFromMs
  }

  /** Records an outage of a program. With SQL it affects all, as it may have the write lock. */
  addOutage(name: string, kind: string, lasts: () => boolean): void {
    const affected = this.options.activities.includes('bank') ? 'cluster' : name
    this.world.faults.addOutage(affected, kind, lasts)
  }

  /** Whether an outage of this program or of the cluster can have had an effect since a time. */
  hadOutage(name: string, sinceMs: Milliseconds): boolean {
    const { faults, running, deployment, options } = this.world
    const members = this.world.servers.filter((server) => this.isMember(server))
    const servers = [...running, ...deployment.members, ...members].map((server) => server.name)
    const effectMs = this.isBeforeFaults && options.calmMs > 0 ? handOverMs : recoveryMs
    return faults.healthySince(name, 'cluster', ...servers) + effectMs * options.pace >= sinceMs
  }

  isMember({ id }: WorldServer): boolean {
    const { checkers } = this.world
    return checkers !== null && serversOf(checkers.committedConfiguration()).includes(id)
  }

  /** Whether a restore or a recovery can have undone writes since a time. */
  hadRestore(sinceMs: Milliseconds): boolean {
    return this.world.faults.has('cluster', 'restore', sinceMs)
  }

  /** Draws a random duration, scaled by `options.pace`. */
  drawMs(low: Milliseconds, high: Milliseconds): Milliseconds {
    return this.random.between(low, high) * this.options.pace
  }

  /** Resolves after `ms` of simulated time, even if processes are paused or have crashed. */
  sleep(ms: Milliseconds): Promise<void> {
    return new Promise((resolve) => this.world.later(ms, resolve))
  }

  trace(line: string): void {
    if (!this.world.isOver) this.world.tell(line)
  }

  fail(broken: Broken, detail: string, stack: string | null = null): void {
    if (!this.world.isOver) this.world.failure = { broken, detail, atMs: this.now, stack }
  }

  /** Counts a check as active, and fails the run if the check has found a problem. */
  check(rule: Rule, problem: string | false | null | undefined): void {
    if (checks[rule].count() && problem) this.fail(checks[rule].broken, problem)
  }

  /** Runs a task in the background. The run fails if it rejects. */
  spawn(task: Promise<unknown>): void {
    task.catch((error: Error) => this.fail('promises are kept', String(error), error.stack))
  }

  /** Lets time pass until a task has ended. */
  *finish(what: string, task: Promise<unknown>): Script {
    let pending: string | null = `${what} does not end`
    this.spawn(task.then(() => (pending = null)))
    yield* this.world.waitUntil(() => pending)
  }

  /** Starts a process with the connection of `connectStore`. Each user's password is its name. */
  connect(name: string, user: string | null, password: string = user ?? ''): SimulatedConnection {
    const { world, options } = this
    const process = new ClusterProcess(world, name, 1)
    const login = options.hasAccessControl && user !== null ? { user, password } : undefined
    const core = world.createClient(name, options.client, process, login)
    return new SimulatedConnection(new SimulatedProgram(world, untrackedWaits, process, () => core))
  }
}
