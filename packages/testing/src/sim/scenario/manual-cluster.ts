/**
 * The cluster of a scenario, in any protocol: its servers, clocks and network, and the actions that
 * commands perform on them. Nothing happens by itself. Time and messages wait for a command, so
 * that a scenario always runs in the same way.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import { Random } from 'kontiki/internal/base/random.js'
import type {
  LogIndex,
  Milliseconds,
  ServerId,
  Term,
} from 'kontiki/internal/consensus/raft/index.js'
import type { Breach } from '../checkers/index.ts'
import {
  anyMessage,
  type Expectation,
  type ExpectedField,
  type Sight,
  untilQuiet,
} from './commands.ts'
import { expectationFailure } from './expectations.ts'
import { type Datagram, type IsOfSort, ManualNetwork, type RoutedMessage } from './network.ts'
import type { ActionCommand } from './run.ts'
import { impossible, Problem } from './scenario.ts'
import type { ManualClock } from './server.ts'
import { showMessages, Transcript } from './transcript.ts'

/** A server of a scenario, in any protocol. */
export interface ManualServer {
  readonly id: ServerId
  readonly clock: ManualClock
  readonly isDown: boolean
  /** The server's Raft role, or `down`, or `suspended`. */
  readonly roleName: string
  /** When the running server next sends heartbeats or starts an election. */
  readonly nextDeadline: Milliseconds
  /** Returns the value of a field that `expect` can check; null if the field is not set. */
  field(name: ExpectedField): number | string | null
  /** Returns the terms of the log's entries: those on disk if `isSaved`, else those in memory. */
  outline(isSaved: boolean): LogOutline
  /** Returns the lines for `show`. */
  show(sight: Exclude<Sight, 'messages'>): readonly string[]
  start(random: Random): void
  /** Describes the state with which the server has started. */
  describeStart(): string
  /** Ends the process. The first `keeping` batches of the save in progress are durable. */
  crash(keeping: number): void
  propose(command: string): void
}

/** The terms of the entries in a log, and the index after which it begins. */
export interface LogOutline {
  readonly terms: readonly Term[]
  readonly after: LogIndex
}

/** For each kind of command, the function that performs it on a cluster. */
export type Actions<C> = {
  readonly [Kind in ActionCommand['kind']]?: (
    cluster: C,
    command: Extract<ActionCommand, { kind: Kind }>,
  ) => void
}

/** The parts of a cluster that do not depend on the protocol's messages. */
type AnyCluster = Omit<ManualCluster<never, ManualServer>, 'network' | 'transcript' | 'act'> & {
  readonly network: Pick<
    ManualNetwork,
    | ('deliver' | 'drop' | 'hold' | 'release' | 'repeat')
    | ('cut' | 'heal' | 'holdLinks' | 'partition')
  >
}

/** The commands that work in every protocol. */
const commonActions: Actions<AnyCluster> = {
  leader: (cluster, { id }) => cluster.makeLeader(id),

  timeout: (cluster, { id }) => cluster.timeout(id),
  heartbeat: (cluster, { id }) => cluster.heartbeat(id),
  run: (cluster, { duration }) => cluster.run(duration),
  wait: (cluster, { ids, duration }) => cluster.wait(ids, duration),
  clock: (cluster, { id, time, isRelative }) =>
    cluster.setClock(id, isRelative ? cluster.server(id).clock.now() + time : time),
  wake: (cluster, { id }) => cluster.wake(id),

  propose: (cluster, { id, commands }) => {
    for (const command of commands) cluster.turn(() => cluster.server(id).propose(command))
  },

  deliver: ({ network }, { which, rounds }) => network.deliver(which, rounds),
  drop: ({ network }, { which }) => network.drop(which),
  repeat: ({ network }, { which, name }) => network.repeat(which, name),
  holdMessages: ({ network }, { which, name }) => network.hold(which, name),
  holdLinks: ({ network }, { links }) => network.holdLinks(links),
  release: ({ network }, { which }) => network.release(which),
  cut: ({ network }, { links }) => network.cut(links),
  heal: ({ network }, { links }) => network.heal(links),
  partition: ({ network }, { groups }) => network.partition(groups),

  crash: (cluster, { id, keeping }) => cluster.turn(() => cluster.server(id).crash(keeping)),
  restart: (cluster, { ids }) => {
    for (const id of ids) cluster.restart(id)
  },

  show: (cluster, { sight, ids }) => cluster.show(sight, ids),
  expect: (cluster, { expectation }) => cluster.expect(expectation),
}

export abstract class ManualCluster<M extends RoutedMessage, S extends ManualServer> {
  readonly ids: readonly ServerId[]
  readonly network: ManualNetwork<M>
  readonly transcript: Transcript<M>
  /** Violated guarantees that did not end the run, oldest first. */
  readonly breaches: Breach[] = []
  protected readonly tasks: Tasks = new Tasks()
  protected readonly servers: Map<ServerId, S> = new Map()
  readonly #expectedViolations = new Set<string>()
  readonly #seed: string
  #startCount = 0
  /** True while several commands run as one turn. */
  #isBatchingCommands = false

  constructor(
    { ids, seed }: { readonly ids: readonly ServerId[]; readonly seed: string },
    isOfSort: IsOfSort<M>,
    describe: (message: M) => string,
  ) {
    this.ids = ids
    this.#seed = seed
    this.transcript = new Transcript(ids, describe)
    this.network = new ManualNetwork(ids, isOfSort, this.transcript, (datagram) =>
      this.#receive(datagram),
    )
  }

  /** The actions that this protocol has besides {@link commonActions}, or instead of them. */
  protected abstract readonly ownActions: Actions<never>
  /** Called when an event has been handled completely. */
  protected abstract afterEvent(): void
  protected abstract receive(server: S, message: M): void
  /** The running servers that could win an election now. */
  abstract electable(): readonly ServerId[]
  /** Checks an expectation that only this protocol has. Returns what is wrong, or null. */
  abstract expectationFailure(expectation: Expectation): string | null

  server(id: ServerId): S {
    return this.servers.get(id) as S
  }

  get running(): ServerId[] {
    return this.ids.filter((id) => !this.server(id).isDown)
  }

  /** Runs several commands as one turn: the servers handle their inputs only after all of them. */
  together(commands: () => void): void {
    this.#isBatchingCommands = true
    this.network.isOneRound = true
    commands()
    this.#isBatchingCommands = false
    this.network.isOneRound = false
    this.turn(() => {})
  }

  /** Runs an action and everything that follows from it immediately. */
  turn(action: () => void): void {
    action()
    if (this.#isBatchingCommands) return
    this.afterEvent()
    this.tasks.run(() => this.afterEvent())
  }

  /** Carries out a command. Throws a {@link Problem} if that is not possible. */
  act(command: ActionCommand): void {
    // The cast is safe: the tables' types give each action the command of its own kind.
    const action = (this.ownActions[command.kind] ?? commonActions[command.kind]) as
      | ((cluster: this, command: ActionCommand) => void)
      | undefined
    if (action === undefined) throw impossible(`this protocol does not support "${command.kind}"`)
    action(this, command)
  }

  /** Checks an expectation. Throws an `EXPECTATION` problem if it does not hold. */
  expect(expectation: Expectation): void {
    const wrong = expectationFailure(this, expectation)
    if (wrong !== null) throw new Problem('EXPECTATION', wrong)
  }

  /** Marks a violation as expected. Returns an error text if it has not happened, else null. */
  expectBreach(invariant: string): string | null {
    this.#expectedViolations.add(invariant)
    const isBroken = this.breaches.some((breach) => breach.invariant === invariant)
    return isBroken ? null : `${invariant} is not violated`
  }

  /** Describes a deadlock: a state in which the protocol can never make progress; or null. */
  get stuck(): Breach | null {
    return null
  }

  /** Checks the run as a whole after the last command. Returns the problem, or null. */
  end(): Problem | null {
    const surprise = this.breaches.find(({ invariant }) => !this.#expectedViolations.has(invariant))
    if (surprise === undefined) return null
    return new Problem('INVARIANT', `${surprise.invariant}: ${surprise.detail}`)
  }

  /** Writes what a `show` command asks for: the state of servers, or the messages in flight. */
  show(sight: Sight, ids: readonly ServerId[]): void {
    if (sight === 'messages') {
      showMessages(this.network, this.transcript)
      return
    }
    for (const id of ids) {
      for (const line of this.server(id).show(sight)) this.transcript.say(id, line)
    }
  }

  /** Returns the output since the last call, and resets the counters of messages and rounds. */
  takeOutput(): string[] {
    this.network.countAnew()
    return this.transcript.take()
  }

  /**
   * Makes `id` the leader, and lets every server learn its commitIndex. Nothing is written to the
   * transcript.
   */
  makeLeader(id: ServerId): void {
    this.transcript.isMuted = true
    this.timeout(id)
    this.network.deliver(anyMessage, untilQuiet)
    if (this.server(id).roleName !== 'leader') throw impossible(`${id} does not win the election`)
    this.heartbeat(id)
    this.network.deliver(anyMessage, untilQuiet)
    this.transcript.isMuted = false
    this.network.countAnew()
  }

  /** Lets the server's election timeout pass. */
  timeout(id: ServerId): void {
    const { nextDeadline, roleName } = this.server(id)
    if (roleName === 'leader') throw impossible(`${id} is the leader, and has no election timeout`)
    this.fireTimerAt(id, nextDeadline)
  }

  /** Moves time to the leader's next heartbeat. */
  heartbeat(id: ServerId): void {
    const { nextDeadline, roleName } = this.server(id)
    if (roleName !== 'leader') throw impossible(`${id} is not the leader`)
    this.fireTimerAt(id, nextDeadline)
  }

  /**
   * Lets time pass for all servers, and delivers messages at once. The transcript leaves out the
   * messages, but shows what the servers do.
   */
  run(duration: Milliseconds): void {
    const deliver = (): void => this.network.deliver(anyMessage, untilQuiet)
    this.transcript.isBrief = true
    deliver()
    this.wait(this.ids, duration, deliver)
    this.transcript.isBrief = false
  }

  /** Advances the clocks of these servers. The alarm with the least time left fires first. */
  wait(ids: readonly ServerId[], duration: Milliseconds, afterwards?: () => void): void {
    const waiting = ids.map((id) => ({ id, begin: this.server(id).clock.now() }))
    const timeLeft = ({ id, begin }: { id: ServerId; begin: Milliseconds }): Milliseconds =>
      (this.server(id).clock.deadline ?? Number.POSITIVE_INFINITY) - begin
    for (;;) {
      const first = waiting.reduce((a, b) => (timeLeft(b) < timeLeft(a) ? b : a))
      const passed = timeLeft(first)
      if (passed > duration) break
      for (const { id, begin } of waiting) {
        this.setClock(id, Math.max(this.server(id).clock.now(), begin + passed))
      }
      this.wake(first.id)
      afterwards?.()
    }
    for (const { id, begin } of waiting) this.setClock(id, begin + duration)
  }

  /** Sets a server's clock without waking the server. */
  setClock(id: ServerId, time: Milliseconds): void {
    const { clock } = this.server(id)
    if (time < clock.now()) throw impossible(`the clock of ${id} already shows ${clock.now()} ms`)
    clock.moveTo(time)
  }

  /** Triggers the server's alarm. Throws if it is not due. */
  wake(id: ServerId): void {
    const { clock } = this.server(id)
    this.turn(() => {
      if (!clock.ring()) throw impossible(`nothing is due on ${id} at ${clock.now()} ms`)
    })
  }

  restart(id: ServerId): void {
    this.startServer(id)
    this.transcript.say(id, this.server(id).describeStart())
  }

  protected startServer(id: ServerId): void {
    this.#startCount += 1
    const random = new Random(`${this.#seed}/${id}/${this.#startCount}`)
    this.turn(() => this.server(id).start(random))
  }

  protected fireTimerAt(id: ServerId, time: Milliseconds): void {
    this.setClock(id, Math.max(time, this.server(id).clock.now()))
    this.wake(id)
  }

  /** Passes a message to its receiver. A suspended server gets it too, and drops it itself. */
  #receive({ message, to, afterSave }: Datagram<M>): void {
    const server = this.server(to)
    const { isDown, roleName } = server
    const isLost = isDown || roleName === 'suspended'
    const remark = isLost ? `lost: ${to} is ${roleName}` : afterSave ? 'after save' : ''
    this.transcript.message(message, remark)
    if (!isDown) this.turn(() => this.receive(server, message))
  }
}

// The queue of work that follows a command at once, such as a driver's handling of an input, or a
// save that the disk does not hold back. Tasks run in the order in which they were added.

/** Number of tasks after which a turn is considered endless. */
const tasksPerTurnMax = 1_000_000

export class Tasks {
  #pendingTasks: (() => void)[] = []

  add(task: () => void): void {
    this.#pendingTasks.push(task)
  }

  /** Runs all tasks, including those added meanwhile, and calls `after` after each one. */
  run(after: () => void): void {
    for (let done = 0; this.#pendingTasks.length > 0; done++) {
      assert(done < tasksPerTurnMax, `a turn ends within ${tasksPerTurnMax} tasks`)
      const task = this.#pendingTasks.shift() as () => void
      task()
      after()
    }
  }
}
