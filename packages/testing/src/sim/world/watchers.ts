/**
 * Programs that watch the store. Each one is connected to one server after another, and continues
 * after the last revision that it has seen. Some are slow. If a compaction has deleted changes that
 * a program has not received, it reads the keys again and watches from there.
 */
import { bytesEqual, utf8Encode } from 'kontiki/internal/base/bytes.js'
import type { Random } from 'kontiki/internal/base/random.js'
import type { ClientCore } from 'kontiki/internal/client'
import type { Milliseconds } from 'kontiki/internal/raft'
import {
  decodeStoreResult,
  defaultRange,
  defaultWatch,
  encodeStoreRequest,
  encodeStoreResult,
  type KeyRange,
  keysWithPrefix,
  type StoreMachine,
  type StoreResult,
  type Watch,
  type WatchRequest,
} from 'kontiki/internal/store'
import { executeInModel, type StoreHistory, WatchCheck } from '../../linearizability/index.ts'
import type { SimProcess } from '../network/connections.ts'
import { longTimeoutClient } from './clients.ts'
import type { SimServer } from './machine.ts'
import type { ServerProcess } from './process.ts'
import { verify } from './rules.ts'
import type { World } from './world.ts'

/** A running server with its store. */
export interface StoreHost {
  readonly owner: SimServer
  readonly life: ServerProcess
  readonly process: SimProcess
  readonly machine: StoreMachine
}

/** The connection of a watcher to one server. */
interface WatchConnection {
  readonly host: StoreHost
  watch: Watch
  /** Whether reading the watch's next message is already scheduled. */
  isAwake: boolean
}

export class SimWatcher {
  readonly #name: string
  readonly #world: World
  readonly #hosts: () => readonly StoreHost[]
  readonly #random: Random
  readonly #request: WatchRequest
  readonly #check: WatchCheck
  readonly #history: StoreHistory
  /** The time that the watcher needs to process one message. */
  readonly #processingMs: Milliseconds
  #connection: WatchConnection | null = null

  constructor(
    world: World,
    name: string,
    hosts: () => readonly StoreHost[],
    history: StoreHistory,
    random: Random,
  ) {
    this.#name = name
    this.#world = world
    this.#hosts = hosts
    this.#history = history
    this.#random = random
    this.#processingMs = random.pick([0, 0, 10, 300])
    this.#request = {
      keys: drawKeys(random),
      fromRevision: null,
      withPrevious: random.chance(0.5),
      withoutPuts: random.chance(0.1),
      withoutDeletions: random.chance(0.1),
    }
    this.#check = new WatchCheck(this.#request, history, random.pick([1, 2, 20]))
  }

  /** Watches on one server for a while, then reconnects to a random one, and so on. */
  begin(): void {
    const hosts = this.#hosts().filter(({ owner }) => owner.isActive)
    if (hosts.length > 0) this.#connect(this.#random.pick(hosts))
    const timeoutMs = this.#world.options.raft.electionTimeoutMaxMs as Milliseconds
    this.#world.later(timeoutMs * this.#random.between(1, 20), () => {
      this.#disconnect()
      this.begin()
    })
  }

  #connect(host: StoreHost): void {
    const connection: WatchConnection = { host, watch: this.#openWatch(host), isAwake: false }
    this.#connection = connection
    this.#trace(`watches ${host.owner.id} from revision ${this.#check.nextRevision} on`)
    if (this.#check.nextRevision > 2) this.#world.marks.hit('watch continued on a server')
    this.#scheduleRead(connection)
  }

  #openWatch({ machine }: StoreHost): Watch {
    const request = { ...this.#request, fromRevision: this.#check.nextRevision }
    return machine.watches.open(request, () => {
      if (this.#connection !== null) this.#scheduleRead(this.#connection)
    })
  }

  #disconnect(): void {
    const connection = this.#connection
    this.#connection = null
    if (connection === null || connection.host.process.isGone) return
    const { watch, isAwake } = connection
    if (!isAwake && !watch.isUpToDate) this.#failOnProblem('it was not woken for a change')
    watch.close()
  }

  #scheduleRead(connection: WatchConnection): void {
    if (connection.isAwake) return
    connection.isAwake = true
    connection.host.process.at(this.#world.now + this.#processingMs, () => {
      connection.isAwake = false
      if (this.#connection === connection) this.#takeMessage(connection)
    })
  }

  #takeMessage(connection: WatchConnection): void {
    const { watches } = connection.host.machine
    const message = connection.watch.take()
    if (message === null) {
      this.#failOnProblem(this.#check.progressed(watches.revision))
      return
    }
    if (message.kind === 'changes') {
      const { revision, changes } = message
      this.#failOnProblem(this.#check.reported(revision, changes, watches.compactRevision))
    } else if (message.kind === 'compacted') {
      this.#world.marks.hit('watch overtaken by a compaction')
      this.#failOnProblem(this.#check.compacted(message.compactRevision))
      this.#relistAndWatch(connection)
    }
    this.#scheduleRead(connection)
  }

  /** Reads the watched keys again, and starts a new watch after the revision of that read. */
  #relistAndWatch(connection: WatchConnection): void {
    const query = { ...defaultRange, keys: this.#request.keys }
    const listed = connection.host.machine.answer(query)
    if (listed.kind !== 'range') return
    const state = this.#history.at(listed.revision)
    const expected = state === undefined ? null : executeInModel(state, query, 0).result
    const isRight =
      expected !== null && bytesEqual(encodeStoreResult(expected), encodeStoreResult(listed))
    if (!isRight) this.#failOnProblem(`it reads wrong keys at revision ${listed.revision}`)
    this.#check.nextRevision = listed.revision + 1
    connection.watch = this.#openWatch(connection.host)
  }

  #failOnProblem(problem: string | null): void {
    const where = this.#connection === null ? '' : ` on ${this.#connection.host.owner.id}`
    verify(this.#world, 'a local watch is complete', problem && `${this.#name}${where}: ${problem}`)
  }

  #trace(what: string): void {
    this.#world.trace.add('client', -1, what, this.#name)
  }
}

/** A client that watches the store over the network, as `connectStore` does. */
export class RemoteWatcher {
  readonly #name: string
  readonly #world: World
  readonly #random: Random
  readonly #keys: KeyRange
  readonly #history: StoreHistory
  readonly #check: WatchCheck
  #core: ClientCore | null = null

  constructor(world: World, name: string, history: StoreHistory, random: Random) {
    this.#name = name
    this.#world = world
    this.#history = history
    this.#random = random
    this.#keys = drawKeys(random)
    this.#check = new WatchCheck({ ...defaultWatch, keys: this.#keys }, history, 2)
  }

  /** Watches through one client for a while, then replaces the client, and so on. */
  begin(): void {
    const core = longTimeoutClient(this.#world, this.#name, this.#random)
    this.#core = core
    this.#pollChanges(core)
    this.#world.later(this.#timeoutMs * this.#random.between(5, 50), () => {
      this.#core = null
      core.close()
      this.begin()
    })
  }

  get #timeoutMs(): Milliseconds {
    return this.#world.options.raft.electionTimeoutMaxMs as Milliseconds
  }

  #pollChanges(core: ClientCore): void {
    if (this.#core !== core) return
    const from = { revision: this.#check.nextRevision, skip: 0 }
    const query = encodeStoreRequest({ kind: 'changes', keys: this.#keys, from })
    core.call('watch', { query }, { timeoutMs: Number.POSITIVE_INFINITY }, (result) => {
      if (this.#core !== core) return
      if (result.error !== null) {
        this.#world.later(this.#timeoutMs, () => this.#pollChanges(core))
        return
      }
      const problem = this.#checkPollResult(decodeStoreResult(result.changes))
      verify(this.#world, 'a remote watch is complete', problem && `${this.#name}: ${problem}`)
      this.#pollChanges(core)
    })
  }

  #checkPollResult(result: StoreResult | null): string | null {
    if (result?.kind === 'error' && result.code === 'compacted') {
      const { compactRevision, revision } = this.#history.last
      const problem = this.#check.compacted(compactRevision)
      // A real client would now read the keys again, and watch from the current revision.
      this.#check.nextRevision = revision + 1
      return problem
    }
    if (result?.kind !== 'changes') return `it gets the answer ${result?.kind}`
    const { next, changes } = result
    // Ignore the last revision if its changes are incomplete. The next poll requests it again.
    const whole = changes.filter(
      ({ modRevision }) => next.skip === 0 || modRevision < next.revision,
    )
    return this.#check.received(whole) ?? this.#check.progressed(next.revision - 1)
  }
}

function drawKeys(random: Random): KeyRange {
  const key = utf8Encode(`k${random.integer(0, 3)}`)
  if (random.chance(0.3)) return { kind: 'key', key }
  if (random.chance(0.3)) return { kind: 'range', first: key, end: null }
  return keysWithPrefix(utf8Encode(random.pick(['', 'k'])))
}
