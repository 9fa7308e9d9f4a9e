/**
 * A simulated server. Its disk outlives its processes, and each process runs the `Host` of
 * `openServer` on simulated ports. A subclass supplies the settings and the data of each start.
 */

import { assert } from 'kontiki/internal/base/assert.js'
import { crc32 } from 'kontiki/internal/base/crc32.js'
import { Random } from 'kontiki/internal/base/random.js'
import { Host, type HostParts } from 'kontiki/internal/cluster/host/index.js'
import { type DataPlan, type MemberData, openData } from 'kontiki/internal/cluster/member/index.js'
import type { ServerListener } from 'kontiki/internal/consensus/ports/index.js'
import type { Milliseconds, RaftState, ServerId } from 'kontiki/internal/consensus/raft/index.js'
import { storeFormats } from 'kontiki/internal/store/machine/index.js'
import { type CrashKind, type DiskOptions, SimDisk } from '../disk/disk.ts'
import { DiskSession } from '../disk/session.ts'
import type { SimConnections } from '../network/connections.ts'
import type { SimServerConnections } from '../network/server-connections.ts'
import { ClusterProcess } from '../time/process.ts'
import type { Simulation } from '../time/simulation.ts'

/** What a server needs from its simulation. */
export interface HostSimulation extends Simulation {
  readonly connections: SimConnections
  readonly lines: SimServerConnections
  /** Records an event as a line of text. */
  tell(line: string): void
  /** Called when a server has stopped with an error. Its process ends soon afterwards. */
  stopped(id: ServerId, error: Error): void
}

interface SimHostOptions {
  readonly disk: DiskOptions
  /** The maximum drift of the server's clock from simulated time, as a fraction. */
  readonly clockDriftMax: number
  /** The server's host name in the simulated network. Default: the server's id. */
  readonly name?: string
}

/** The `HostParts` for one start. They replace the defaults, but the default `emit` runs too. */
export type GivenParts = Pick<HostParts, 'plan' | 'servers' | 'data'> & Partial<HostParts>

export interface RunningHost {
  readonly process: ClusterProcess
  readonly host: Host
  readonly parts: HostParts
}

export abstract class SimHost {
  readonly id: ServerId
  /** The host name in the network. It differs from the id for a clone of the server. */
  readonly name: string
  readonly disk: SimDisk
  /** The address on which the server listens at its next start. */
  address: string
  /** Null while the server is down. */
  running: RunningHost | null = null
  /** The number of starts, including failed ones. */
  lives = 0
  /** Additional delay of the messages from other servers. */
  lagMs: Milliseconds = 0
  readonly #world: HostSimulation
  readonly #random: Random
  readonly #clockDriftMax: number
  /** The callbacks of `close` that wait for the end of the process. */
  readonly #closeCallbacks: (() => void)[] = []

  constructor(world: HostSimulation, id: ServerId, random: Random, options: SimHostOptions) {
    this.id = id
    this.name = options.name ?? id
    this.address = `${this.name}:1`
    this.disk = new SimDisk(`disk of ${this.name}`, options.disk, random.fork('disk'))
    this.#world = world
    this.#random = random
    this.#clockDriftMax = options.clockDriftMax
  }

  /** Returns the `HostParts` for a start, or null if the server cannot start with its data. */
  protected abstract prepare(process: ClusterProcess, random: Random): GivenParts | null

  /** Called after each start. */
  protected started(_running: RunningHost): void {}

  /** Called after the end of each process. */
  protected ended(_kind: CrashKind): void {}

  /** Called when the server has stopped with an error. */
  protected failed(error: Error): void {
    this.#world.stopped(this.id, error)
  }

  /** Null while the server is down or has no cluster. */
  get state(): RaftState | null {
    return this.running?.host.member.replica?.state ?? null
  }

  get isUp(): boolean {
    return this.running !== null
  }

  get isPaused(): boolean {
    return this.running?.process.isPaused ?? false
  }

  get isClosing(): boolean {
    return this.running !== null && this.running.host.state !== 'running'
  }

  /** Starts a process. If the data cannot be opened, it throws, and the server stays down. */
  start(): void {
    assert(this.running === null, 'a server that is started is down')
    const world = this.#world
    this.lives += 1
    const random = this.#random.fork('start')
    const rate = 1 + random.between(-this.#clockDriftMax, this.#clockDriftMax)
    const process = new ClusterProcess(world, this.name, rate)
    let running: RunningHost | null = null
    try {
      const given = this.prepare(process, random)
      if (given === null) return
      const parts = this.#withDefaults(given, process, random)
      running = { process, parts, host: new Host(parts) }
    } finally {
      process.isGone = running === null
      if (running === null) this.disk.crash('kill')
    }
    this.running = running
    const { host } = running
    const listener = world.lines.listener(
      this.name,
      this.#listenerWithLag(running),
      host.acceptClient,
    )
    world.connections.listen(this.address, process, listener)
    world.tell(`${this.name} starts at ${host.address}`)
    host.start()
    if (host.failure === null) this.started(running)
    else this.failed(host.failure)
    world.afterTurn(this.name)
  }

  /** Closes the server as after SIGTERM. Calls `ended` when the process has ended in any way. */
  close(ended: () => void = () => {}): void {
    assert(this.running !== null, 'a server that is closed is up')
    const { process, host } = this.running
    this.#world.tell(`${this.name} closes`)
    this.#closeCallbacks.push(ended)
    process.at(this.#world.now, () => host.close(() => {}))
  }

  /**
   * Ends the process at once. A power failure also loses data that is not synced. The connections
   * of a silent server are not reset, and attempts to connect to it get no answer.
   */
  crash(kind: CrashKind, isSilent: boolean = kind === 'power'): void {
    if (this.running === null) return
    const { process, host } = this.running
    process.isGone = true
    this.running = null
    this.#world.connections.ended(process, isSilent ? 'power' : 'kill')
    this.disk.crash(kind)
    const how = host.state === 'closed' ? 'has closed' : crashDescriptions[kind]
    this.#world.tell(`${this.name} ${how}`)
    this.ended(kind)
    this.#world.afterTurn(this.name)
    for (const ended of this.#closeCallbacks.splice(0)) ended()
  }

  pause(): void {
    this.running?.process.pause()
  }

  unpause(): void {
    this.running?.process.resume()
  }

  /** Opens the data directory on the simulated disk. */
  openData(process: ClusterProcess, plan: DataPlan, random: Random): MemberData {
    const disk = new DiskSession(this.disk, (delayMs, callback) => process.after(delayMs, callback))
    return openData(disk, plan, {
      clock: process,
      random: random.fork('data'),
      checksum: crc32,
      failed: (error) => this.running?.host.fail(error),
    })
  }

  #listenerWithLag({ host, process }: RunningHost): ServerListener {
    return (connection, hello) => {
      const decision = host.acceptServer(connection, hello)
      if ('code' in decision) return decision
      const frame = (bytes: Uint8Array): void => {
        if (this.lagMs === 0) decision.handlers.frame(bytes)
        else process.after(this.lagMs, () => decision.handlers.frame(bytes))
      }
      return { ...decision, handlers: { ...decision.handlers, frame } }
    }
  }

  #withDefaults(given: GivenParts, process: ClusterProcess, random: Random): HostParts {
    const world = this.#world
    return {
      clock: process,
      clientClock: process.anotherAlarm(),
      dialer: world.lines.dialer(process),
      clientDialer: world.connections.dialer(process),
      random: random.fork('host'),
      checksum: crc32,
      hash: fakeSha256,
      storeFormats,
      discovery: null,
      defer: (callback) => process.after(0, callback),
      repeat: (everyMs, callback) => runEvery(process, everyMs, callback),
      release: (done) => given.data.closeStorage(() => done()),
      ...given,
      emit: (name, event) => {
        given.emit?.(name, event)
        if (name === 'error') this.failed(event as Error)
        if (name === 'closed') process.soon(() => this.crash('kill'))
      },
    }
  }
}

const crashDescriptions = { kill: 'is killed', power: 'loses power' }

function runEvery(
  process: ClusterProcess,
  everyMs: Milliseconds,
  callback: () => void,
): () => void {
  let isWanted = true
  const tick = (): void => {
    if (!isWanted) return
    process.after(everyMs, tick)
    callback()
  }
  process.after(everyMs, tick)
  return () => {
    isWanted = false
  }
}

/** A cheap substitute for SHA-256, with the same output format. */
function fakeSha256(text: string): string {
  const random = new Random(text)
  return Array.from({ length: 8 }, () => random.uint32().toString(16).padStart(8, '0')).join('')
}
