/** One explored server: the real core, and the translation of actions into its inputs. */
import { broken } from 'kontiki/internal/base/assert.js'
import { utf8Encode } from 'kontiki/internal/base/bytes.js'
import { Random } from 'kontiki/internal/base/random.js'
import {
  type Configuration,
  emptyConfiguration,
  type Input,
  type Milliseconds,
  Raft,
  type Save,
  type ServerId,
  type Term,
} from 'kontiki/internal/consensus/raft/index.js'
import { asCourseMessage } from '../network/wire-format.ts'
import type { Action, Change, Elapse, Packet, Write } from './actions.ts'
import { type Disk, emptyDisk, recover } from './model-disk.ts'
import { ModelDriver, type Output } from './model-driver.ts'
import { isTimed, type ScopeDefinition } from './scope.ts'

/** Always draws the shortest timeout. A longer one is the same as a tick that comes late. */
class ShortestTimeouts extends Random {
  override between(low: number): number {
    return low
  }
}

export class ModelServer {
  readonly id: ServerId
  readonly scope: ScopeDefinition
  driver: ModelDriver
  /** The seed for the ids of ReadIndex requests. A restart changes it if it has been used. */
  seed = 0
  /** The packets that have arrived, among those that arrive only once. */
  readonly consumedPackets: Set<string> = new Set()

  constructor(id: ServerId, scope: ScopeDefinition) {
    this.id = id
    this.scope = scope
    this.driver = this.#start(emptyDisk, 0)
  }

  /** Returns the configuration that applies before the log contains one. */
  initialConfiguration({ incarnation }: Disk): Configuration {
    return incarnation === 1 ? this.scope.configuration : emptyConfiguration
  }

  #start(disk: Disk, now: Milliseconds): ModelDriver {
    const { id, scope } = this
    const raft = new Raft({
      id,
      incarnation: disk.incarnation,
      configuration: this.initialConfiguration(disk),
      options: { ...scope.options, verify: true },
      random: new ShortestTimeouts(`${id}/${this.seed}`),
      now,
      recovered: recover(disk, scope.hasLogOnDisk === true),
    })
    if (!isTimed(scope)) {
      // Time stands still, and every wait is already over: a heartbeat is always due, and no
      // contact with a leader is recent enough to refuse a vote. Users cannot set these values.
      const noWaits = { electionTimeoutMinMs: 0, heartbeatIntervalMs: 0, announceDelayMs: 0 }
      Object.assign(raft.state.options, noWaits)
    }
    return new ModelDriver(raft, disk)
  }

  /** Performs an action, and the disk work that follows at once. */
  perform(action: Action): Output {
    this.#dispatch(action)
    const { driver } = this
    const isSlow = this.scope.slowDisks?.includes(this.id) === true
    while (!isSlow && driver.chunks.length > 0) driver.storeChunk()
    while (driver.saves.some((save) => !isSlow || !this.#mayDelay(save))) driver.completeSave()
    return driver.takeOutput()
  }

  /** Performs an action that has been checked before, without the cost of the core's checks. */
  repeat(action: Action): void {
    const options: { verify: boolean } = this.driver.raft.state.options
    options.verify = false
    this.perform(action)
    options.verify = true
  }

  #mayDelay({ currentTerm, entries }: Save): boolean {
    if (this.scope.delaysOnlyCommands !== true) return true
    const hasCommand = entries.some(({ kind }) => kind === 'command')
    return hasCommand && currentTerm === this.driver.disk.currentTerm
  }

  #dispatch(action: Action): void {
    const { driver } = this
    const { role, currentTerm: term } = driver.raft.state
    switch (action.kind) {
      case 'receive':
        this.#receive(action.packet)
        break
      case 'timeout':
        this.#timeOut()
        break
      case 'heartbeat':
        if (role.kind === 'leader') driver.step({ kind: 'tick' })
        break
      case 'elapse':
        this.#elapse(action)
        break
      case 'save':
        driver.completeSave()
        break
      case 'storeChunk':
        driver.storeChunk()
        break
      case 'beginSnapshot':
        driver.beginSnapshot()
        break
      case 'snapshot':
        driver.completeSnapshot()
        break
      case 'batch':
        driver.inputsUntilEffects = 2
        break
      case 'forwardQuery': {
        const { to, readId: requestId } = action
        if (role.kind !== 'follower' || role.leaderId === null) break
        driver.send([{ kind: 'forwardedQuery', from: this.id, to, term, requestId }])
        break
      }
      case 'restart':
        this.#restart(this.#diskAfterCrash())
        break
      case 'rebuildLog':
        this.#restart({ ...emptyDisk, currentTerm: term + 1, rebuildTerm: term + 1 })
        break
      case 'rejoin':
        this.#rejoin(term + 1)
        break
      case 'forgetLog':
        // The rebuild term keeps the server from voting, which nothing could make safe.
        this.#restart({ ...driver.disk, log: [], snapshot: null, rebuildTerm: term + 1 })
        break
      case 'replaceDisk':
        this.#restart({ ...emptyDisk, incarnation: driver.disk.incarnation + 1 })
        break
      default:
        driver.step(inputFor(action, driver.disk))
    }
  }

  #timeOut(): void {
    const { driver, scope } = this
    const { state } = driver.raft
    if (state.role.kind === 'leader' || state.currentTerm >= scope.termMax) return
    if (!isTimed(scope)) state.electionDeadline = driver.now
    driver.step({ kind: 'tick' })
  }

  #elapse({ ms, slow, paused }: Elapse): void {
    const drift = slow === this.id ? (this.scope.options.leaseClockDriftMax ?? 0) : 0
    this.driver.now += paused === this.id ? 1 : ms / (1 + drift)
    if (paused === this.id) this.driver.step({ kind: 'paused', forMs: ms })
  }

  #diskAfterCrash(): Disk {
    const { disk, applied } = this.driver
    if (this.scope.hasStateMachineOnDisk !== true) return disk
    return { ...disk, appliedIndex: Math.max(disk.appliedIndex, applied.length) }
  }

  #restart(disk: Disk): void {
    if (this.driver.raft.state.lastReadRequestId !== null) this.seed += 1
    this.driver = this.#start(disk, this.driver.now)
  }

  /** The core starts without the rebuild term, because only its peers can tell that it is stale. */
  #rejoin(rebuildTerm: Term): void {
    const { disk } = this.driver
    const stale = { ...disk, log: disk.log.slice(0, -1) }
    this.#restart(stale)
    this.driver.disk = { ...stale, rebuildTerm }
    this.driver.step({ kind: 'resume', rebuildTerm })
  }

  #receive(packet: Packet): void {
    const { driver } = this
    const { role, currentTerm } = driver.raft.state
    const key = this.#keyIfDeliveredOnce(packet)
    if (key !== null && role.kind === 'leader') {
      if (this.consumedPackets.has(key)) return
      if (packet.kind === 'forwardedQuery' || packet.term === currentTerm) {
        this.consumedPackets.add(key)
      }
    }
    if (packet.kind === 'forwardedQuery') {
      if (role.kind !== 'leader') return
      const origin = { id: packet.from, term: packet.term }
      driver.step({ kind: 'read', readId: packet.requestId, consistency: 'linearizable', origin })
      return
    }
    const message = this.#isFromCoursePeer(packet) ? asCourseMessage(packet) : packet
    driver.step({ kind: 'receive', message })
  }

  /**
   * Returns a key for a packet that a leader receives at most once; null for any other packet.
   * Each copy of a read request could begin another round of heartbeats, without an end. And the
   * course's protocol assumes one answer to each AppendEntries. The packet keeps the request's id
   * for this purpose, but the core does not see it.
   */
  #keyIfDeliveredOnce(packet: Packet): string | null {
    const { kind, from, term } = packet
    if (kind === 'forwardedQuery' || kind === 'readIndexRequest') {
      return `${kind} ${from} ${packet.requestId}`
    }
    if (kind !== 'appendEntriesResponse' || !this.#isFromCoursePeer(packet)) return null
    if (this.scope.repeatsCourseAnswers === true) return null
    const isForEarlierTerm = packet.hintIndex === 0 && packet.hintTerm > 0
    return `${kind} ${from} ${isForEarlierTerm ? packet.hintTerm : term} ${packet.requestId}`
  }

  #isFromCoursePeer({ from }: Packet): boolean {
    return this.scope.coursePeers?.includes(from) === true
  }
}

/** Translates an action that is a single input of the core. */
function inputFor(action: Action, disk: Disk): Input {
  switch (action.kind) {
    case 'write':
      return proposalFor(action)
    case 'change':
      return changeFor(action)
    case 'read':
    case 'arriving':
      return action
    case 'transfer':
      return { kind: 'transfer', transferId: 0, to: action.to }
    case 'disconnect':
      return { kind: 'disconnected', from: action.from }
    case 'stepDown':
      return { kind: 'resume' }
    case 'fillDisk':
      return { kind: 'diskSpace', isFull: true, roomBytes: 0 }
    case 'reportCommitted':
      return { kind: 'committed', index: disk.appliedIndex }
    default:
      return broken(`the action ${action.kind} is not an input of the core`)
  }
}

function proposalFor({ command, via }: Write): Input {
  const ticket = command.charCodeAt(0)
  return {
    kind: 'propose',
    proposalId: ticket,
    entryKind: 'command',
    command: utf8Encode(command),
    origin: via === undefined ? undefined : { id: via, ticket },
  }
}

function changeFor({ voters, learners, incarnations = {} }: Change): Input {
  return {
    kind: 'changeMembership',
    changeId: 0,
    voters,
    learners,
    addresses: new Map(),
    incarnations: new Map(Object.entries(incarnations)),
    force: true,
  }
}
