/**
 * Replicas in a simulated world: a network that delivers at once what is not cut off, and clocks
 * that run independently. Time passes when a test says so, and everything happens in a fixed order.
 */
import { utf8Decode, utf8Encode } from '../../src/base/bytes.ts'
import { Random } from '../../src/base/random.ts'
import type { Clock, SnapshotStore, Storage } from '../../src/consensus/ports/index.ts'
import {
  configuration,
  makeConfiguration,
  type RaftOptions,
  type ServerId,
} from '../../src/consensus/raft/index.ts'
import {
  type GivenServiceOptions,
  type GivenSnapshotOptions,
  Replica,
  type ReplicaEvents,
} from '../../src/consensus/replica/index.ts'
import type { ByteMachine } from '../../src/consensus/state-machine/index.ts'
import { MemoryStorage } from '../../src/consensus/storage/index.ts'
import {
  type ClientRequestMessage,
  type ClientResponseMessage,
  clientQueryRequest,
  clientRequest,
  requestOf,
} from '../../src/consensus/wire/index.ts'
import { NoteMachine } from './note-machine.ts'

/** A clock that starts anywhere and runs at any rate. */
export class WildClock implements Clock {
  readonly #world: ReplicaWorld
  #base: number
  #since = 0
  #rate: number
  deadline = Number.POSITIVE_INFINITY
  wake: () => void = () => {}

  constructor(world: ReplicaWorld, start: number, rate: number) {
    this.#world = world
    this.#base = start
    this.#rate = rate
  }

  now(): number {
    return this.#base + (this.#world.now - this.#since) * this.#rate
  }

  /** Jumps by `ms`, and continues at another rate. */
  set(ms: number, rate: number = this.#rate): void {
    this.#base = this.now() + ms
    this.#since = this.#world.now
    this.#rate = rate
  }

  /** When the alarm rings, in the world's time. */
  get rings(): number {
    return this.#world.now + Math.max(0, (this.deadline - this.now()) / this.#rate)
  }

  wakeAt(deadline: number, wake: () => void): void {
    this.deadline = deadline
    this.wake = wake
  }

  soon(callback: () => void): void {
    this.#world.soon(callback)
  }

  cancel(): void {
    this.deadline = Number.POSITIVE_INFINITY
  }
}

export interface TestServer {
  readonly id: ServerId
  readonly replica: Replica
  readonly machine: NoteMachine
  readonly clock: WildClock
  readonly storage: MemoryStorage
  readonly events: string[]
  readonly errors: Error[]
}

/** A client's request and its answer. A second answer fails the test. */
export interface SentRequest {
  response: ClientResponseMessage | null
}

export interface WorldSetup {
  readonly ids?: readonly ServerId[]
  readonly service?: GivenServiceOptions
  readonly raft?: Partial<RaftOptions>
  readonly digestEveryEntries?: number
  /** Replaces methods of the state machine of a server that starts. */
  readonly methods?: (id: ServerId, machine: NoteMachine) => Partial<ByteMachine>
  /** Without them, no server takes snapshots. */
  readonly snapshots?: GivenSnapshotOptions
  /** Opens a storage for a server that starts, to be used instead of its memory. */
  readonly open?: (
    id: ServerId,
    soon: (callback: () => void) => void,
  ) => Storage & { readonly snapshots: SnapshotStore }
  /** The start and the rate of each clock. */
  readonly clocks?: readonly (readonly [start: number, rate: number])[]
}

export class ReplicaWorld {
  now = 0
  readonly all: TestServer[] = []
  readonly #setup: WorldSetup
  /** Servers without a connection to other servers. Clients reach all servers. */
  readonly cutOff = new Set<ServerId>()
  /** Servers that receive nothing from other servers, though these receive their messages. */
  readonly deaf = new Set<ServerId>()
  readonly #soon: (() => void)[] = []
  #requestId = 0

  constructor(setup: WorldSetup = {}) {
    const { ids = ['a', 'b', 'c'], clocks = [] } = setup
    this.#setup = setup
    for (const [place, id] of ids.entries()) {
      const [start, rate] = clocks[place] ?? [0, 1]
      const clock = new WildClock(this, start, rate)
      this.all.push(this.#start(id, clock, new MemoryStorage((callback) => clock.soon(callback))))
    }
  }

  /** Ends the server's process, and starts another with the content of the storage. */
  restart(old: TestServer): TestServer {
    old.replica.close()
    old.clock.cancel()
    this.settle()
    const reborn = this.#start(old.id, old.clock, old.storage)
    this.all[this.all.indexOf(old)] = reborn
    return reborn
  }

  #start(id: ServerId, clock: WildClock, storage: MemoryStorage): TestServer {
    const { ids = ['a', 'b', 'c'], ...setup } = this.#setup
    const machine = new NoteMachine()
    Object.assign(machine, setup.methods?.(id, machine))
    const events: string[] = []
    const errors: Error[] = []
    const handlers: Partial<ReplicaEvents> = {
      roleChanged: (role, term) => events.push(`${role} of ${term}`),
      leaderChanged: (leaderId, term) => events.push(`leader ${leaderId} of ${term}`),
      applied: (entry, outcome) => events.push(`applied ${entry.index} ${outcome.kind}`),
      restored: ({ lastIndex }) => events.push(`restored ${lastIndex}`),
      snapshotFailed: (error) => events.push(`no snapshot: ${(error as Error).message}`),
      statesDiffer: (text) => events.push(text),
      stopped: (error) => errors.push(error),
    }
    const addresses = new Map(ids.map((member) => [member, `${member}.example:4001`]))
    const used = setup.open?.(id, (callback) => clock.soon(callback)) ?? storage
    const replica = new Replica({
      id,
      configuration: makeConfiguration(configuration(ids).voters, null, [], addresses),
      machine,
      clock,
      storage: used,
      transport: { send: (to, bytes) => this.#send(id, to, bytes) },
      random: new Random(id),
      raft: { verify: true, ...setup.raft },
      ...(setup.service === undefined ? {} : { service: setup.service }),
      ...(setup.digestEveryEntries === undefined
        ? {}
        : { digestEveryEntries: setup.digestEveryEntries }),
      ...(setup.snapshots === undefined
        ? {}
        : { snapshots: { store: used.snapshots, options: setup.snapshots } }),
      events: handlers,
    })
    replica.start()
    return { id, replica, machine, clock, storage, events, errors }
  }

  soon(callback: () => void): void {
    this.#soon.push(callback)
  }

  #send(from: ServerId, to: ServerId, bytes: Uint8Array): void {
    if (this.cutOff.has(from)) return
    this.soon(() => {
      if (!this.cutOff.has(to) && !this.deaf.has(to)) this.get(to).replica.receive(bytes, from)
    })
  }

  get(id: ServerId): TestServer {
    const found = this.all.find((inhabitant) => inhabitant.id === id)
    if (found === undefined) throw new Error(`there is no server ${id}`)
    return found
  }

  /** Runs everything that can happen without the passing of time. */
  settle(): void {
    for (let next = this.#soon.shift(); next !== undefined; next = this.#soon.shift()) next()
  }

  /** Lets `ms` milliseconds pass. */
  run(ms: number): void {
    const end = this.now + ms
    this.settle()
    for (;;) {
      const [first] = this.all
        .map(({ clock }) => clock)
        .filter((clock) => clock.rings <= end)
        .sort((one, other) => one.rings - other.rings)
      if (first === undefined) break
      this.now = Math.max(this.now, first.rings)
      first.cancel()
      first.wake()
      this.settle()
    }
    this.now = end
  }

  /** Lets time pass until the condition holds, and fails after the deadline. */
  runUntil(isSo: () => boolean, what: string, deadlineMs = 10_000): void {
    const end = this.now + deadlineMs
    while (!isSo()) {
      if (this.now >= end) throw new Error(`${what}: not so after ${deadlineMs} ms`)
      this.run(5)
    }
  }

  /** The only leader among the connected servers, after its no-op is applied. */
  elect(): TestServer {
    const leaders = () =>
      this.all.filter(({ id, replica }) => {
        const { role } = replica.state
        if (this.cutOff.has(id) || replica.isStopped || role.kind !== 'leader') return false
        return replica.lastApplied >= role.firstIndexOfTerm
      })
    this.runUntil(() => leaders().length === 1, 'one leads')
    return leaders()[0] as TestServer
  }

  /** The leader, and the others in their order. */
  electAmong(): [leader: TestServer, ...others: TestServer[]] {
    const leader = this.elect()
    return [leader, ...this.all.filter((other) => other !== leader)]
  }

  nextRequestId(): number {
    this.#requestId += 1
    return this.#requestId
  }

  /** Sends a request without letting time pass. */
  ask({ replica }: TestServer, request: ClientRequestMessage): SentRequest {
    const asked: SentRequest = { response: null }
    replica.handleClient(request, (response) => {
      if (asked.response !== null) throw new Error(`answered twice: ${response.kind}`)
      if (response.requestId !== request.requestId) throw new Error('answers something else')
      asked.response = response
    })
    return asked
  }

  register(at: TestServer): number {
    const { response } = this.askNow(at, requestOf('register', this.nextRequestId(), {}))
    if (response?.kind !== 'registerClientResponse' || response.status !== 'ok') {
      throw new Error(`no session: ${response?.status}`)
    }
    return response.clientId
  }

  /** Sends a command of a session, or without a session if `clientId` is 0. */
  request(
    at: TestServer,
    text: string,
    clientId = 0,
    sequenceNum = 0,
    lowestUnanswered: number = Math.min(1, sequenceNum),
  ): SentRequest {
    const command = utf8Encode(text)
    const id = this.nextRequestId()
    return this.ask(at, clientRequest(id, clientId, sequenceNum, lowestUnanswered, command))
  }

  query(
    at: TestServer,
    text = '',
    consistency: 'linearizable' | 'lease' | 'stale' = 'linearizable',
  ): SentRequest {
    return this.ask(at, clientQueryRequest(this.nextRequestId(), consistency, utf8Encode(text)))
  }

  /** Sends a request, and runs everything that can happen without the passing of time. */
  askNow(at: TestServer, request: ClientRequestMessage): SentRequest {
    const asked = this.ask(at, request)
    this.settle()
    return asked
  }
}

/** The status, and the text of the response or the explanation. Null without an answer. */
export function resultOf({ response }: SentRequest): string | null {
  if (response === null) return null
  if ('response' in response && response.status === 'ok') {
    return `ok ${utf8Decode(response.response)}`.trimEnd()
  }
  const hint = 'leaderHint' in response ? response.leaderHint : null
  const to = hint === null ? '' : ` -> ${hint.id} ${hint.address}`
  return `${response.status}${response.message === '' ? '' : ` (${response.message})`}${to}`
}
