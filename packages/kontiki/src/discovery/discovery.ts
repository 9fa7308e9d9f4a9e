/**
 * Runs discovery for one server. Without a leader, it asks all addresses that it can find. With
 * one, it asks only that leader, and so reports itself. The leader decides about the members from
 * these reports, and looks for other clusters.
 */
import type { OpenChannel } from '../client/index.ts'
import { type ClusterMember, clusterIdOf } from '../member/index.ts'
import { incarnationOf, type LogIndex, leaderIdOf, type Milliseconds } from '../raft/index.ts'
import type { ClientReplica, ClusterStatus, Replica, Reply } from '../replica/index.ts'
import { responseTo } from '../wire/index.ts'
import { AutopilotRunner } from './autopilot-runner.ts'
import { Contacts } from './contacts.ts'
import { nextFoundingStep, noLeader, probeValidMs } from './founding.ts'
import {
  addressesMax,
  encodeProbeResponse,
  type InstanceInfo,
  type ProbeResponse,
  parseProbe,
  type Readiness,
} from './messages.ts'

export interface DiscoveryPlan {
  /** The number of voters. */
  readonly size: number
  /** A member that is silent for this time is given up. */
  readonly replaceAfterMs: Milliseconds
  /** Calls `done` once and later, with the addresses of instances or with the problem. */
  readonly lookUp: (done: (found: readonly string[] | Error) => void) => void
}

/** All access to the environment goes through these ports and functions. */
export interface DiscoveryParts extends DiscoveryPlan {
  readonly member: ClusterMember
  readonly openChannel: OpenChannel
  readonly now: () => Milliseconds
  /** Calls back after a delay. The returned function cancels that. */
  readonly later: (delayMs: Milliseconds, callback: () => void) => () => void
  /** Returns the SHA-256 of a text, in hexadecimal. */
  readonly hash: (text: string) => string
  readonly warn: (code: string, text: string) => void
  readonly decided: (text: string) => void
}

/** The pause between two turns: while something is in progress, and otherwise. */
const [busyMs, idleMs] = [50, 250]

/** How often a member reports to its leader. One that misses three reports is not running. */
const reportMs = 1000
export const runningMs: Milliseconds = 3 * reportMs

/** How often the addresses are looked up: without a leader, and by the leader. */
const [searchMs, scanMs] = [1000, 5000]

/** How long a closing member waits: for a learner to take its seat, or only to tell the leader. */
const [handOverMs, notifyMs] = [4000, 1000]

/** A reason to wait is logged when it has lasted for this time. */
const logAfterMs = 2000

/** As many decisions as fit on a screen. */
const decisionsMax = 32

export class Discovery {
  readonly #parts: DiscoveryParts
  readonly #member: ClusterMember
  readonly #contacts: Contacts
  readonly #autopilot: AutopilotRunner
  readonly #startedAt: Milliseconds
  #listed: readonly string[] = []
  #lookUpProblem: string | null = 'its first look-up has not ended'
  #lookedUpAt = Number.NEGATIVE_INFINITY
  #isLookingUp = false
  #waiting = { why: 'it has just started', since: 0, isLogged: true }
  /** The last readiness from the leader, and when it was asked for. */
  #readiness: (Readiness & { readonly at: Milliseconds }) | null = null
  #leavingSince: Milliseconds | null = null
  /** The conditions that callers wait for. Each returns true when it has ended its wait. */
  readonly #waits = new Set<() => boolean>()
  #waitBeganAt: Milliseconds = 0
  /** The lines about other clusters that were logged, for the clusters that are still seen. */
  #otherClusters = new Map<string, string>()
  readonly #decisions: { readonly at: Milliseconds; readonly text: string }[] = []
  #cancelTurn: (() => void) | null = null
  #wasReady = false
  #isClosed = false

  constructor(parts: DiscoveryParts) {
    const { member, openChannel, now, size, replaceAfterMs } = parts
    this.#parts = parts
    this.#member = member
    this.#startedAt = now()
    this.#contacts = new Contacts({
      openChannel,
      now,
      ownInfo: () => this.#info,
      answered: (address, answer) => this.#answered(address, answer),
    })
    this.#autopilot = new AutopilotRunner({
      now,
      instances: () => ({ size, replaceAfterMs, ...this.#instances() }),
      hasAsked: (address, since) => this.#contacts.hasAsked(address, since),
      decided: (text) => this.#decided(text),
    })
  }

  start(): void {
    this.#turnAfter(0)
  }

  close(): void {
    this.#isClosed = true
    this.#cancelTurn?.()
    this.#contacts.close()
    for (const isOver of [...this.#waits]) isOver()
    this.#waits.clear()
  }

  /** Answers the questions of instances, and passes all other requests on. */
  before(next: ClientReplica): ClientReplica {
    return {
      id: next.id,
      handleClient: (request, reply) => {
        const info = request.kind === 'adminRequest' ? parseProbe(request.json) : null
        if (info === null || this.#isClosed) next.handleClient(request, reply)
        else reply(responseTo(request, { json: encodeProbeResponse(this.#answerTo(info)) }))
      },
      connectionEnded: (reply: Reply) => next.connectionEnded?.(reply),
    }
  }

  /**
   * Calls back with true when this member has applied an entry, and the cluster could lose any
   * member and continue from there; with false if it is closed first. The result cancels the wait.
   */
  whenSafe(index: LogIndex, done: (isSafe: boolean) => void): () => void {
    const isSafe = (): boolean => {
      // During the change from fixed lists to discovery, the leader may have no readiness.
      const isPlain = this.#contacts.at(this.#leaderAddress ?? '')?.isPlain === true
      const isStored = isPlain || (this.#readiness?.safeIndex ?? 0) >= index
      return isStored && (this.#member.replica?.lastApplied ?? 0) >= index
    }
    return this.#wait(isSafe, () => {
      this.#wasReady ||= !this.#isClosed
      done(!this.#isClosed)
    })
  }

  /** Tells the leader that this member closes. Calls back when it has no reason to wait longer. */
  leave(done: () => void): void {
    const since = this.#parts.now()
    this.#leavingSince = since
    this.#wait(() => {
      const configuration = this.#member.replica?.state.configuration
      if (configuration === undefined) return true
      if (this.#readiness?.mayLeave === true && this.#readiness.at >= since) return true
      const { learners, votersOld } = configuration
      const limitMs = learners.length > 0 || votersOld !== null ? handOverMs : notifyMs
      return this.#parts.now() - since >= limitMs
    }, done)
  }

  /** Adds what discovery knows to the status of the member. */
  described(status: ClusterStatus): ClusterStatus {
    const now = this.#parts.now()
    return {
      ...status,
      waiting: this.#isListed ? status.waiting : this.#waitingLine,
      refusals: [...status.refusals, ...this.#otherClusters.values()],
      size: this.#parts.size,
      wasReady: this.#wasReady,
      decisions: this.#decisions.map(({ at, text }) => ({ agoMs: Math.round(now - at), text })),
    }
  }

  /** Whether a leader has ever added this server. */
  get #isListed(): boolean {
    return this.#member.replica?.state.wasMember === true
  }

  get #waitingLine(): string {
    return `server ${this.#member.id} looks for a cluster: ${this.#waiting.why}`
  }

  get #info(): InstanceInfo {
    const { isOld, ...presence } = this.#member.presence
    return {
      ...presence,
      isLeader: this.#leading !== null,
      isLeaving: isOld || this.#leavingSince !== null,
    }
  }

  /** The replica, if it leads. */
  get #leading(): Replica | null {
    const { replica } = this.#member
    return replica?.state.role.kind === 'leader' ? replica : null
  }

  get #leaderAddress(): string | null {
    const state = this.#member.replica?.state
    const leaderId = state === undefined ? null : leaderIdOf(state)
    return (leaderId && this.#member.addressOf(leaderId)) || null
  }

  #wait(isOver: () => boolean, done: () => void): () => void {
    const check = (): boolean => {
      if (!this.#isClosed && !isOver()) return false
      done()
      return true
    }
    if (!check()) this.#waits.add(check)
    this.#waitBeganAt = this.#parts.now()
    this.#turnAfter(0)
    return () => void this.#waits.delete(check)
  }

  #turnAfter(delayMs: Milliseconds): void {
    this.#cancelTurn?.()
    if (!this.#isClosed) this.#cancelTurn = this.#parts.later(delayMs, () => this.#turn())
  }

  #turn(): void {
    const leader = this.#leading
    this.#contacts.sweep(({ id, isLeaving }) => {
      return isLeaving && leader?.state.configuration.addresses.has(id) === true
    })
    this.#reportOtherClusters()
    let isBusy = this.#waits.size > 0 && this.#parts.now() - this.#waitBeganAt < handOverMs
    if (leader !== null) isBusy = this.#lead(leader) || isBusy
    else if (this.#member.clusterId !== null) this.#follow(isBusy ? busyMs : reportMs)
    else this.#enter()
    for (const isOver of [...this.#waits]) if (isOver()) this.#waits.delete(isOver)
    this.#turnAfter(isBusy || this.#member.clusterId === null ? busyMs : idleMs)
  }

  #enter(): void {
    const { size, now, hash } = this.#parts
    const probes = this.#search(probeValidMs / 4).map((one) => this.#contacts.probeResult(one))
    const known = { own: this.#info, size, lookUpProblem: this.#lookUpProblem, probes }
    const entry = nextFoundingStep({ ...known, uptimeMs: now() - this.#startedAt })
    if (entry.kind === 'wait') {
      this.#waitFor(entry.why)
    } else if (entry.kind === 'found') {
      const { founders } = entry
      const clusterId = clusterIdOf(founders, hash)
      this.#member.enter({ clusterId, founders }, false)
      this.#decided(`founds cluster ${clusterId} of ${founders.map(({ id }) => id).join(', ')}`)
      for (const { address, info } of probes) if (info !== null) this.#contacts.ask(address, 0)
    } else {
      const { record, through } = entry
      this.#member.enter(record, through.isMigrated)
      this.#decided(`joins cluster ${record.clusterId}: ${through.id} belongs to it`)
      this.#contacts.ask(through.address, 0)
    }
  }

  #waitFor(why: string): void {
    const now = this.#parts.now()
    if (why !== this.#waiting.why) this.#waiting = { why, since: now, isLogged: false }
    if (this.#waiting.isLogged || now - this.#waiting.since < logAfterMs) return
    this.#waiting.isLogged = true
    this.#parts.warn('WAITING', this.#waitingLine)
  }

  #follow(everyMs: Milliseconds): void {
    const leaders = this.#instances().running.filter(({ isLeader }) => isLeader)
    // A server that was removed hears of no leader through Raft.
    for (const address of [this.#leaderAddress, ...leaders.map((info) => info.address)]) {
      if (address !== null) this.#contacts.ask(address, everyMs)
    }
    const heardAt = this.#readiness?.at ?? Number.NEGATIVE_INFINITY
    if (this.#parts.now() - heardAt > runningMs) this.#search(searchMs)
    if (this.#isListed || this.#leavingSince !== null) return
    const { address } = this.#member.presence
    const isHeard = Number.isFinite(this.#member.replica?.state.leaderContactAt)
    const next = isHeard ? 'sends it the data' : `has not added it yet at ${address}`
    this.#waitFor(leaders.length > 0 ? `${leaders[0]?.id} leads, and ${next}` : noLeader)
  }

  #lead(leader: Replica): boolean {
    const now = this.#parts.now()
    this.#lookUpEvery(scanMs)
    for (const address of this.#listed) {
      const confirmedAt = this.#contacts.at(address)?.confirmedAt ?? Number.NEGATIVE_INFINITY
      const isOwn = address === this.#member.presence.address
      if (!isOwn && now - confirmedAt > runningMs) this.#contacts.ask(address, scanMs)
    }
    const readiness = this.#autopilot.readinessFor(this.#info, leader)
    if (readiness !== null) this.#readiness = { ...readiness, at: now }
    return this.#autopilot.runStep(leader)
  }

  /** Asks each address at which an instance may run, and returns these addresses. */
  #search(everyMs: Milliseconds): string[] {
    this.#lookUpEvery(searchMs)
    const now = this.#parts.now()
    const named = this.#contacts.all.flatMap(({ answer, answeredAt }) => {
      const isRecent = answer !== null && now - answeredAt <= runningMs
      return isRecent ? [answer.info.address, ...answer.others] : []
    })
    const members = this.#member.replica?.state.configuration.addresses.values() ?? []
    const addresses = new Set([...this.#listed, ...members, ...this.#contacts.remembered, ...named])
    addresses.delete(this.#member.presence.address)
    for (const address of addresses) this.#contacts.ask(address, everyMs)
    return [...addresses]
  }

  #lookUpEvery(everyMs: Milliseconds): void {
    if (this.#isLookingUp || this.#parts.now() - this.#lookedUpAt < everyMs) return
    this.#isLookingUp = true
    this.#lookedUpAt = this.#parts.now()
    this.#parts.lookUp((found) => {
      this.#isLookingUp = false
      if (found instanceof Error) this.#lookUpProblem = found.message
      else if (found.length === 0) this.#lookUpProblem = 'discover gives no address'
      else {
        this.#lookUpProblem = null
        this.#listed = found
      }
    })
  }

  #answerTo(info: InstanceInfo): ProbeResponse {
    const isKnown = this.#contacts.called(info)
    const own = this.#info
    const leader = isKnown && info.clusterId === own.clusterId ? this.#leading : null
    const readiness = leader && this.#autopilot.readinessFor(info, leader)
    const leaderAddress = this.#leaderAddress
    const others = leaderAddress === null ? this.#contacts.remembered : [leaderAddress]
    return { info: own, others: others.slice(0, addressesMax), readiness }
  }

  #answered(address: string, { info, readiness }: ProbeResponse): void {
    const member = this.#member
    if (info.hasMetCluster) member.noteCluster()
    if (info.clusterId !== member.clusterId || info.address !== address) return
    const at = this.#contacts.at(address)?.answeredAt ?? 0
    if (readiness !== null) this.#readiness = { ...readiness, at }
    const configuration = member.replica?.state.configuration
    if (configuration?.addresses.has(info.id) !== true) return
    const expected = incarnationOf(configuration, info.id) ?? info.incarnation
    if (expected === info.incarnation) member.foundAt(info.id, address)
  }

  /** Returns the infos of this cluster that were confirmed at their own addresses, newest first. */
  #instances(): { running: InstanceInfo[]; closed: InstanceInfo[] } {
    const own = this.#info
    const now = this.#parts.now()
    const running = [own]
    const closed: InstanceInfo[] = []
    const contacts = this.#contacts.all.filter(({ answer }) => answer !== null)
    contacts.sort((one, other) => other.confirmedAt - one.confirmedAt)
    for (const { address, answer, confirmedAt } of contacts) {
      const { info } = answer as ProbeResponse
      if (info.clusterId !== own.clusterId || info.address !== address) continue
      if (now - confirmedAt <= runningMs) running.push(info)
      else if (info.isLeaving) closed.push(info)
    }
    return { running, closed }
  }

  #reportOtherClusters(): void {
    const { clusterId } = this.#member
    if (clusterId === null) return
    const before = this.#otherClusters
    this.#otherClusters = new Map()
    const now = this.#parts.now()
    for (const { address, answer, confirmedAt } of this.#contacts.all) {
      const other = now - confirmedAt <= 2 * scanMs ? (answer?.info.clusterId ?? '') : ''
      if (other === '' || other === clusterId || this.#otherClusters.has(other)) continue
      const line =
        `the instance at ${address} belongs to cluster ${other}, and this one to ${clusterId}; ` +
        'they share no data; stop all instances of one cluster, and empty their directories'
      this.#otherClusters.set(other, line)
      if (!before.has(other)) this.#parts.warn('SECOND_CLUSTER', line)
    }
  }

  #decided(text: string): void {
    if (this.#isClosed) return
    this.#decisions.push({ at: this.#parts.now(), text })
    if (this.#decisions.length > decisionsMax) this.#decisions.shift()
    this.#parts.decided(text)
  }
}
