/**
 * Simulated TCP connections between processes. Frames arrive in order, each at most once, until the
 * connection ends. If it breaks, frames in flight are lost, and an end may not learn of it
 * (half-open). A blocked link only delays what is sent. A host can have a limited bandwidth.
 * Each end's callbacks run in turns of its own process.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import type { Random } from 'kontiki/internal/base/random.js'
import {
  type Connection,
  type ConnectionEvents,
  type ConnectionHandlers,
  type Dialer,
  type Listener,
  pingEveryBytes,
  progressPongEveryMs,
  serverSilenceMaxMs,
} from 'kontiki/internal/consensus/ports/index.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import type { CrashKind } from '../disk/disk.ts'
import type { Simulation } from '../time/simulation.ts'
import { type Bandwidth, Uplink } from './uplink.ts'

export interface ConnectionOptions {
  /** Returns the network delay. Called for each frame. */
  readonly delayMs: () => Milliseconds
  /** Chance, for each frame, that its connection breaks. That frame and all later ones are lost. */
  readonly breakChance: number
  /** Chance that an end does not learn that its connection broke. */
  readonly halfOpenChance: number
  /** Number of bytes that one end may have in flight. Beyond it, `send` returns false. */
  readonly bufferBytesMax: number
}

/** A process that accepts connections at an address, or that did so before it ended. */
interface ListeningProcess {
  process: SimProcess
  listener: Listener
  /** Whether its host is off, so that connection attempts get no answer at all. */
  isSilent: boolean
}

export class SimConnections {
  readonly random: Random
  readonly world: Simulation
  options: ConnectionOptions
  readonly #listenersByAddress = new Map<string, ListeningProcess>()
  readonly #paths = new Map<string, HostPath>()
  readonly #uplinks = new Map<string, Uplink>()
  /** Connections that still have an open end. */
  readonly #connections = new Set<ConnectionPair>()
  isCalm = false
  /** Statistics: the number of broken connections, and how many of them were half-open. */
  broken = 0
  halfOpen = 0

  constructor(options: ConnectionOptions, random: Random, world: Simulation) {
    this.options = options
    this.random = random
    this.world = world
  }

  /** Accepts connections to `address` in this process from now on. */
  listen(address: string, process: SimProcess, listener: Listener): void {
    this.#listenersByAddress.set(address, { process, listener, isSilent: false })
  }

  /** Returns the dialer of a process. */
  dialer(process: SimProcess): Dialer {
    return { connect: (address, events) => this.#connect(process, address, events) }
  }

  /** Ends the connections of a process. After `kill` its host is still up, and resets them. */
  ended(process: SimProcess, how: CrashKind): void {
    for (const listening of this.#listenersByAddress.values()) {
      if (listening.process === process) listening.isSilent = how === 'power'
    }
    for (const line of this.#connections) {
      const end = [line.dialled, line.listening].find(
        (one) => one.process === process && !one.isOver,
      )
      if (end === undefined) continue
      end.closeWithProcess()
      if (how === 'kill') end.other.notifyClosed(resetError, this.delay())
      this.sweep(line)
    }
  }

  /** Holds back everything sent from one host to the other. Each call needs its own `unblock`. */
  block(from: string, to: string): void {
    if (!this.isCalm) this.street(from, to).blocks += 1
  }

  unblock(from: string, to: string): void {
    if (!this.isCalm) this.street(from, to).unblock()
  }

  /** Limits the bandwidth with which a host sends; null removes the limit. */
  limit(host: string, bandwidth: Bandwidth | null): void {
    const uplink = this.uplinkOf(host)
    if (uplink?.isBusy === true) {
      uplink.bandwidth = { ...uplink.bandwidth, bytesPerMs: bandwidth?.bytesPerMs ?? Infinity }
    } else if (bandwidth === null) this.#uplinks.delete(host)
    else this.#uplinks.set(host, new Uplink(this.world, bandwidth))
  }

  /** Returns null if the host has no limit. */
  uplinkOf(host: string): Uplink | null {
    return this.#uplinks.get(host) ?? null
  }

  /** Makes one end of a connection close when the other end has been silent for too long. */
  closeIfSilent(connection: Connection): void {
    if (connection instanceof ConnectionEnd) connection.watchSilence(0)
  }

  /** Breaks the connections that `chooses` selects by the hosts of their two ends. */
  break(chooses: (dialled: string, listening: string) => boolean): void {
    for (const line of this.#connections) {
      if (chooses(line.dialled.process.host, line.listening.process.host)) this.breakLine(line)
    }
  }

  /** Breaks a connection. Frames in flight may be lost, and an end may not learn of it. */
  breakLine(line: ConnectionPair): void {
    if (line.isBroken) return
    this.broken += 1
    line.isBroken = true
    line.losesFramesInFlight = this.random.chance(0.5)
    let told = 0
    for (const end of [line.dialled, line.listening]) {
      if (this.random.chance(this.options.halfOpenChance)) continue
      told += 1
      end.notifyClosed(resetError, this.delay() * this.random.between(1, 10))
    }
    if (told < 2) {
      this.halfOpen += 1
      this.world.later(clientSilenceMaxMs, () => line.listening.notifyClosed(silentPeerError, 0))
    }
    this.sweep(line)
  }

  /** Ends all faults: delays, limits, blocks and new breaks. Broken connections stay broken. */
  calm(): void {
    this.isCalm = true
    this.options = {
      ...this.options,
      delayMs: () => this.random.between(0.1, 2),
      breakChance: 0,
      halfOpenChance: 0,
    }
    for (const host of this.#uplinks.keys()) this.limit(host, null)
    for (const street of this.#paths.values()) {
      while (street.blocks > 0) street.unblock()
    }
  }

  /** The path from one host to another. */
  street(from: string, to: string): HostPath {
    const name = `${from} ${to}`
    if (!this.#paths.has(name)) this.#paths.set(name, new HostPath())
    return this.#paths.get(name) as HostPath
  }

  #connect(process: SimProcess, address: string, events: ConnectionEvents): Connection {
    const host = this.#listenersByAddress.get(address)?.process.host ?? address
    const streets = [this.street(process.host, host), this.street(host, process.host)] as const
    const line = { isBroken: false, losesFramesInFlight: false } as ConnectionPair
    line.dialled = new ConnectionEnd(this, line, streets[0], process, address)
    line.dialled.handlers = events
    line.listening = new ConnectionEnd(this, line, streets[1], noProcess, process.host)
    this.#connections.add(line)
    this.#deliverAttempt(line, address, events)
    return line.dialled
  }

  /**
   * Delivers a connection attempt. As with TCP, the target host accepts or refuses it even if its
   * process is paused.
   */
  #deliverAttempt(line: ConnectionPair, address: string, events: ConnectionEvents): void {
    const { dialled, listening } = line
    const answer = (): void => {
      if (line.isBroken) return
      if (dialled.isOver) {
        listening.handleRemoteClose()
        return
      }
      events.opened()
      dialled.flush()
    }
    const arrive = (): void => {
      if (dialled.isOver || line.isBroken) return
      const there = this.#listenersByAddress.get(address)
      if (there === undefined || there.process.isGone) {
        if (there?.isSilent !== true) dialled.notifyClosed(refusedError, this.delay())
        return
      }
      // Look up the path again: the target host may have started after the attempt began.
      dialled.street = this.street(dialled.process.host, there.process.host)
      listening.street = this.street(there.process.host, dialled.process.host)
      this.#accept(listening, there)
      listening.street.whenUnblocked(() =>
        dialled.process.at(this.world.now + this.delay(), answer),
      )
    }
    dialled.street.whenUnblocked(() => this.world.later(this.delay(), arrive))
  }

  #accept(end: ConnectionEnd, { process, listener }: ListeningProcess): void {
    end.process = process
    process.at(this.world.now, () => {
      if (end.isOver) return
      end.handlers = listener(end)
      end.flush()
    })
  }

  /** Handles data for a process that has ended: if its host is up, the sender gets a reset. */
  cameTooLate(sender: ConnectionEnd): void {
    const { host } = sender.other.process
    for (const { process, isSilent } of this.#listenersByAddress.values()) {
      if (process.host === host && !isSilent) sender.notifyClosed(resetError, this.delay())
    }
  }

  /** Called for each frame. If it returns true, the connection has broken and the frame is lost. */
  breaks(line: ConnectionPair): boolean {
    const { breakChance } = this.options
    if (breakChance === 0 || !this.random.chance(breakChance)) return false
    this.breakLine(line)
    return true
  }

  /** Forgets a connection if both ends are closed. */
  sweep(line: ConnectionPair): void {
    if (line.dialled.isOver && line.listening.isOver) this.#connections.delete(line)
  }

  delay(): Milliseconds {
    const delayMs = this.options.delayMs()
    assert(delayMs >= 0, 'nothing arrives before it was sent')
    return delayMs
  }
}

const resetError = new Error('the connection was reset')
const silentPeerError = Object.assign(new Error('the other end stopped responding'), {
  code: 'SILENT',
})
const refusedError = Object.assign(new Error('the connection was refused'), {
  systemCode: 'ECONNREFUSED',
})

/** A real server closes the connection of a client that has sent nothing for this long. */
const clientSilenceMaxMs = 60_000

/** The interval at which an end checks whether the other end is alive. */
const silenceCheckMs = 500

/** The bytes that a frame takes on the link in addition to its content. */
const overheadBytes = 60

/** A placeholder for the process at the other end until the connection is accepted. */
const noProcess: SimProcess = { host: '', isGone: false, at: () => {} }

// A single connection with its two ends, and its network path in each direction.

/** A process that can have connections. */
export interface SimProcess {
  /** The name of the process's host. */
  readonly host: string
  readonly isGone: boolean
  readonly isPaused?: boolean
  /**
   * Schedules a callback in a turn of the process. It does not run if the process has ended by
   * then.
   */
  at(time: Milliseconds, callback: () => void): void
}

/** The path from one host to another. While it is blocked, traffic waits there in order. */
class HostPath {
  blocks = 0
  /** Added to the network's delay of each frame. */
  extraDelayMs: Milliseconds = 0
  readonly #blockedTraffic: (() => void)[] = []

  whenUnblocked(action: () => void): void {
    if (this.blocks > 0) this.#blockedTraffic.push(action)
    else action()
  }

  unblock(): void {
    this.blocks -= 1
    if (this.blocks <= 0) for (const action of this.#blockedTraffic.splice(0)) action()
  }
}

interface ConnectionPair {
  dialled: ConnectionEnd
  listening: ConnectionEnd
  isBroken: boolean
  /** Whether the frames in flight were lost when the connection broke. */
  losesFramesInFlight: boolean
}

class ConnectionEnd implements Connection {
  readonly remote: string
  readonly line: ConnectionPair
  /** The path to the other end. */
  street: HostPath
  readonly #network: SimConnections
  process: SimProcess
  /** Null at the accepting end until the connection has been accepted. */
  handlers: ConnectionHandlers | null = null
  /** Whether this end is closed and delivers no more frames. */
  isOver = false
  /** Whether the `closed` callback has been scheduled or called. */
  #isCloseReported = false
  /** Sends that wait until the connection is open. */
  readonly #opening = Object.assign(new HostPath(), { blocks: 1 })
  #bytesInFlight = 0
  /** The arrival time of the last data sent. Later data never arrives before it. */
  #lastArrival: Milliseconds = 0
  /** Whether a frame was dropped while partly sent. All later frames are then dropped too. */
  #hasLostFrame = false
  #progressReportedAt: Milliseconds = 0
  #unconfirmedBytes = 0

  constructor(
    network: SimConnections,
    line: ConnectionPair,
    to: HostPath,
    process: SimProcess,
    remote: string,
  ) {
    this.#network = network
    this.line = line
    this.street = to
    this.process = process
    this.remote = remote
  }

  get other(): ConnectionEnd {
    const { dialled, listening } = this.line
    return this === dialled ? listening : dialled
  }

  send(frame: Uint8Array): boolean {
    const { bufferBytesMax } = this.#network.options
    if (this.isOver || this.#bytesInFlight + frame.length > bufferBytesMax) return false
    this.#bytesInFlight += frame.length
    this.#opening.whenUnblocked(() => this.#send(frame))
    return true
  }

  close(): void {
    if (this.isOver) return
    this.#closeWith(null)
  }

  /**
   * Closes the connection when the other end has been silent for too long. Pings are not simulated:
   * the other end counts as alive while it could send them. A paused process does not measure
   * silence.
   */
  watchSilence(silentMs: Milliseconds): void {
    this.process.at(this.#network.world.now + silenceCheckMs, () => {
      if (this.isOver) return
      const { process, street } = this.other
      const isAway = process === noProcess || process.isGone || process.isPaused === true
      if (!isAway && !this.line.isBroken && street.blocks === 0) this.watchSilence(0)
      else if (silentMs < serverSilenceMaxMs) this.watchSilence(silentMs + silenceCheckMs)
      else this.#closeWith(silentPeerError)
    })
  }

  /** Marks the connection as open, and sends what was waiting for that. */
  flush(): void {
    this.#opening.unblock()
  }

  /** Notifies this process, after a delay, that the connection has ended. */
  notifyClosed(error: Error | null, delayMs: Milliseconds): void {
    if (this.#isCloseReported || this.process.isGone) return
    this.#isCloseReported = true
    this.process.at(this.#network.world.now + delayMs, () => {
      this.#markClosed()
      this.handlers?.closed(error)
    })
  }

  /** Closes this end because its process has ended. */
  closeWithProcess(): void {
    this.#isCloseReported = true
    this.#markClosed()
  }

  /** Handles the close of the other end. */
  handleRemoteClose(): void {
    if (!this.isOver) this.notifyClosed(null, 0)
  }

  #closeWith(error: Error | null): void {
    this.#opening.whenUnblocked(() =>
      this.#sendThroughUplink(0, () => this.#transmit(() => this.other.handleRemoteClose())),
    )
    this.notifyClosed(error, 0)
    this.#markClosed()
  }

  #send(frame: Uint8Array): void {
    const { line } = this
    // The sender is not notified that the frame is lost.
    if (line.isBroken || this.#network.breaks(line)) return
    this.#sendThroughUplink(overheadBytes + frame.length, () => {
      if (this.#hasLostFrame) return
      this.#transmit(() => {
        this.#bytesInFlight -= frame.length
        if (!this.other.isOver) this.other.handlers?.frame(frame)
      })
    })
  }

  /** Calls `left` when this many bytes have passed the uplink of this host. */
  #sendThroughUplink(bytes: number, left: () => void): void {
    const uplink = this.#network.uplinkOf(this.process.host)
    if (uplink === null) {
      left()
      return
    }
    uplink.send(this, this.street, {
      bytesLeft: bytes,
      advanced: () => this.#reportProgress(),
      left: () => {
        this.#unconfirmedBytes += bytes
        if (this.#unconfirmedBytes >= pingEveryBytes) this.#transmit(() => this.#acknowledgeBytes())
        this.#unconfirmedBytes %= pingEveryBytes
        left()
      },
    })
  }

  /** Reports a large frame's progress to both ends, as often as the real transport does. */
  #reportProgress(): boolean {
    const { now } = this.#network.world
    this.#hasLostFrame ||= this.isOver || this.other.isOver || this.line.isBroken
    if (this.#hasLostFrame || now < this.#progressReportedAt + progressPongEveryMs)
      return !this.#hasLostFrame
    this.#progressReportedAt = now
    this.#transmit(() => {
      if (!this.other.isOver) this.other.handlers?.arriving?.('here')
      this.#acknowledgeBytes()
    })
    return true
  }

  /** Makes the other end acknowledge the bytes that it has received from this end. */
  #acknowledgeBytes(): void {
    if (this.other.isOver) return
    this.other.#transmit(() => {
      if (!this.isOver) this.handlers?.arriving?.('there')
    })
  }

  /** Runs `arrive` at the other end, after everything that is already in flight. */
  #transmit(arrive: () => void): void {
    const { line, other } = this
    const network = this.#network
    this.street.whenUnblocked(() => {
      if (other.process.isGone) return network.cameTooLate(this)
      const delayMs = network.delay() + this.street.extraDelayMs
      this.#lastArrival = Math.max(this.#lastArrival, network.world.now + delayMs)
      other.process.at(this.#lastArrival, () => {
        if (!line.isBroken || !line.losesFramesInFlight) arrive()
      })
    })
  }

  #markClosed(): void {
    if (this.isOver) return
    this.isOver = true
    this.#network.sweep(this.line)
  }
}
