/**
 * A small simulated cluster for measurements: the real core and driver with the simulator's queue,
 * clocks and network, and a disk that only takes time. Nothing fails unless an experiment causes
 * it. Servers may have different options, and an experiment may change messages on arrival. No
 * guarantees are checked here; packages/testing/src/sim/world does that.
 */
import {
  ClusterProcess,
  faultless,
  messageIn,
  type NetworkOptions,
  SimNetwork,
  Simulation,
} from '@kontiki/testing/internal/sim/index.js'
import { assert } from 'kontiki/internal/base/assert.js'
import { Random } from 'kontiki/internal/base/random.js'
import type { Storage } from 'kontiki/internal/consensus/ports/index.js'
import {
  configuration,
  type Entry,
  type Message,
  type Milliseconds,
  type Notice,
  type RaftOptions,
  type RaftState,
  type Role,
  type ServerId,
} from 'kontiki/internal/consensus/raft/index.js'
import { Replica } from 'kontiki/internal/consensus/replica/index.js'
import { CommandLog } from 'kontiki/internal/consensus/state-machine/index.js'

export interface LabOptions {
  readonly servers: number
  readonly raftOf: (place: number) => Partial<RaftOptions>
  readonly network: Pick<NetworkOptions, 'delay' | 'delayMinMs' | 'delayMeanMs'>
  /** A save takes the minimum plus an exponentially distributed time with this mean. */
  readonly disk: { readonly syncMinMs: Milliseconds; readonly syncMeanMs: Milliseconds }
}

/** Callbacks through which an experiment observes and changes the cluster. */
export interface LabHooks {
  readonly noticed?: (server: LabServer, notice: Notice) => void
  readonly applied?: (server: LabServer, entry: Entry) => void
  /** Returns the message to deliver instead of this one; null drops it. */
  readonly arriving?: (server: LabServer, message: Message) => Message | null
}

export class Lab extends Simulation {
  readonly options: LabOptions
  readonly hooks: LabHooks
  readonly random: Random
  readonly ids: readonly ServerId[]
  readonly servers: readonly LabServer[]
  readonly network: SimNetwork
  messages = 0

  constructor(seed: number | string, options: LabOptions, hooks: LabHooks = {}) {
    super()
    this.options = options
    this.hooks = hooks
    this.random = new Random(seed)
    this.ids = Array.from({ length: options.servers }, (_, place) => `s${place + 1}`)
    this.network = new SimNetwork(
      options.servers,
      { ...faultless, ...options.network },
      this.random.fork('network'),
      options.servers,
      (to, message, delayMs) => this.servers[to]?.deliver(message, this.now + delayMs),
    )
    this.servers = this.ids.map((id, place) => new LabServer(this, id, place))
  }

  /** The running servers that are leaders. */
  get leaders(): LabServer[] {
    return this.servers.filter(({ role }) => role === 'leader')
  }

  /** The leader of the highest term that has a leader. */
  get leader(): LabServer | null {
    const [first = null] = this.leaders.sort((a, b) => b.term - a.term)
    return first
  }

  /** Starts the servers, each at a random time within `withinMs`. */
  start(withinMs: Milliseconds = 0): void {
    for (const server of this.servers) {
      this.later(this.random.between(0, withinMs), () => server.start())
    }
  }

  send(from: LabServer, message: Message): void {
    const to = this.ids.indexOf(message.to)
    assert(to >= 0, 'messages go to servers of the lab')
    this.messages += 1
    this.network.send(from.place, to, message)
  }
}

/** A server of the lab: the real replica, with a clock without drift. */
export class LabServer {
  readonly id: ServerId
  readonly place: number
  readonly #lab: Lab
  readonly #process: ClusterProcess
  #server: Replica | null = null
  /** When the last save becomes durable. Saves complete in order. */
  #savedAt: Milliseconds = 0

  constructor(lab: Lab, id: ServerId, place: number) {
    this.#lab = lab
    this.id = id
    this.place = place
    this.#process = new ClusterProcess(lab, id, 1, 0)
  }

  get isUp(): boolean {
    return this.#server !== null
  }

  /** Null while the server is down. */
  get state(): RaftState | null {
    return this.#server?.state ?? null
  }

  get role(): Role['kind'] | 'down' {
    return this.state?.role.kind ?? 'down'
  }

  get term(): number {
    return this.state?.currentTerm ?? 0
  }

  start(): void {
    const { options, ids, random, hooks } = this.#lab
    const { syncMinMs, syncMeanMs } = options.disk
    const diskRandom = random.fork(`disk of ${this.id}`)
    const storage: Storage = {
      recover: () => ({ currentTerm: 0, votedFor: null, entries: [] }),
      save: (_batches, done) => {
        const takesMs = syncMinMs - syncMeanMs * Math.log(1 - diskRandom.float())
        this.#savedAt = Math.max(this.#savedAt, this.#lab.now) + takesMs
        this.#process.at(this.#savedAt, () => done(null))
      },
      close: () => {},
    }
    this.#server = new Replica({
      id: this.id,
      configuration: configuration(ids),
      machine: new CommandLog({ line: () => {} }),
      clock: this.#process,
      storage,
      transport: { send: (to, bytes) => this.#lab.send(this, messageIn(bytes, this.id, to)) },
      random: random.fork(this.id),
      raft: options.raftOf(this.place),
      digestEveryEntries: null,
      events: {
        applied: (entry) => hooks.applied?.(this, entry),
        noticed: (notice) => hooks.noticed?.(this, notice),
        stopped: (error) => {
          throw error
        },
      },
    })
    this.#server.start()
  }

  /** Crashes the server for good. The lab never restarts a server. */
  crash(): void {
    this.#server?.close()
    this.#server = null
    this.#process.isGone = true
  }

  propose(command: Uint8Array): void {
    this.#server?.driver.propose(0, command)
  }

  /** Makes the server a follower in its current term, with a new election timer. */
  yield(): void {
    this.#server?.suspend()
    this.#server?.resume()
  }

  deliver(message: Message, at: Milliseconds): void {
    this.#process.at(at, () => {
      const { arriving } = this.#lab.hooks
      const arrived = arriving === undefined ? message : arriving(this, message)
      if (arrived !== null) this.#server?.receiveMessage(arrived)
    })
  }
}
