/**
 * Runs one server as a member of its cluster: the connections to its peers, the cluster's identity,
 * and the replica. The replica is created when the server belongs to a cluster or waits to join
 * one. Before that, the server only reports what it waits for.
 */
import type { Checksum } from '../base/crc32.ts'
import { isInvitation } from '../base/invitation.ts'
import { OptionError } from '../base/options.ts'
import type { Random } from '../base/random.ts'
import { hostAndPort, isName, nameBytesMax, quoted } from '../base/server-address.ts'
import {
  type BootRecord,
  type Clock,
  noBoot,
  type Objection,
  type ServerDialer,
  type ServerIdentity,
  type Transport,
} from '../ports/index.ts'
import {
  acknowledgedBy,
  type Configuration,
  emptyConfiguration,
  incarnationOf,
  makeConfiguration,
  type RaftOptions,
  serversOf,
} from '../raft/index.ts'
import {
  type ClusterStatus,
  type EventLoopStatus,
  failure,
  type GivenServiceOptions,
  type GivenSnapshotOptions,
  Replica,
  type ReplicaEvents,
  type Reply,
  type ServerStatus,
} from '../replica/index.ts'
import type { Runnable } from '../state-machine/index.ts'
import {
  type ClusterRecord,
  type Founder,
  MemoryStorage,
  type StartRecord,
} from '../storage/index.ts'
import { type ClientRequestMessage, parseAdminQuestion, responseTo } from '../wire/index.ts'
import { StaleCopyDetector } from './admission.ts'
import { ClusterIdentity, type PeerPlace } from './cluster-identity.ts'
import type { DataPlan, MemberData } from './data.ts'
import type { NewLog } from './directory.ts'
import { hasValidToken, missingToken, waitsForLog } from './joining.ts'
import { PeerAddresses } from './peer-addresses.ts'
import { defaultBackoff, PeerTransport, type RefusedServer } from './peer-transport.ts'
import { isLossOfOurs, Refusals, secondClusterError } from './refusals.ts'
import { Repairs } from './repairs.ts'
import { Skip } from './skip.ts'

/** The options of a member. */
export interface MemberPlan extends DataPlan {
  readonly joinToken?: string | undefined
  readonly machine: Runnable
  readonly raft: Partial<RaftOptions>
  readonly service: GivenServiceOptions
  readonly snapshots: GivenSnapshotOptions
}

/** The migration of a cluster from the key-value machine to the store. */
export interface Migration {
  /** See {@link ServerIdentity.isMigrated}. */
  readonly isMigrated: boolean
  /** Whether this server has not applied the conversion yet. Until then it serves no clients. */
  readonly isPending: boolean
  /** Stores that this server joins a migrated cluster. Throws if its machine is not the store. */
  join(): void
}

/** The parts of a member. All access to its environment goes through these ports and functions. */
export interface MemberParts {
  readonly plan: MemberPlan
  /** Names and addresses of the listed servers. This server's own address has its actual port. */
  readonly servers: ReadonlyMap<string, string>
  readonly clock: Clock
  readonly dialer: ServerDialer
  readonly data: MemberData
  readonly random: Random
  /** Computes a CRC-32. */
  readonly checksum: Checksum
  /** Returns the SHA-256 of a text, in hexadecimal. */
  readonly hash: (text: string) => string
  readonly migration?: Migration
  readonly eventLoop?: () => EventLoopStatus
  readonly measured?: () => Pick<ServerStatus, 'syncs' | 'certificateExpiresAt' | 'clock'>
  /** Returns true if it keeps a request, to pass it to `handleClient` again later. */
  readonly holds?: (request: ClientRequestMessage, reply: Reply) => boolean
  /** Adds to the status of the cluster. */
  readonly described?: (status: ClusterStatus) => ClusterStatus
  readonly events: Partial<ReplicaEvents>
  /** Makes the cluster append an entry without effect. A failure is ignored. */
  readonly appendEntry?: () => void
  /** Reports a problem to the operator. */
  readonly warn: (code: string, text: string) => void
  /** Called when the server cannot continue. */
  readonly failed: (error: Error) => void
}

/**
 * Time that a server waits before it founds a cluster alone. If its directory was emptied, it would
 * otherwise found a second cluster beside its first, and there is no other founder to object.
 * Members of the first cluster still try to connect to it, each at least once within
 * `backoffMaxMs`. Half of that time is added for the connection itself. If a member connects, the
 * server stops.
 */
const listeningMs = 1.5 * defaultBackoff.backoffMaxMs

/** Time in which a server that runs is reached at a correct address, with several attempts. */
const reachingMs = 3 * defaultBackoff.backoffMaxMs

/** Refusals that discovery ends by itself: a server has moved, was removed, or is a new one. */
const passingWithDiscovery = ['NOT_MEMBER', 'OTHER_SERVER', 'OTHER_INCARNATION', 'DATA_LOST']

/** A server and its cluster, as discovery shows them to others. */
interface Presence extends Founder, ClusterRecord {
  readonly hasMetCluster: boolean
  readonly isMigrated: boolean
  /** Its data directory is an older copy, so it takes no part. */
  readonly isOld: boolean
  /** The number and id of this start; null if nothing is stored on disk. */
  readonly start: StartRecord | null
}

export class ClusterMember {
  readonly id: string
  readonly transport: PeerTransport
  readonly #parts: MemberParts
  readonly #identity: ClusterIdentity
  readonly #addresses: PeerAddresses
  readonly #refusals: Refusals
  readonly #skip: Skip
  readonly #repairs: Repairs
  /** The peers that have accepted this process with its present count of starts. */
  readonly #acceptedBy = new Set<string>()
  /** The members as far as they are known, while a damaged member has no replica. */
  #lastMembers: Configuration = emptyConfiguration
  #hasMetOthers: boolean
  readonly #staleCopies = new StaleCopyDetector((id) => {
    return this.#replica === null ? null : acknowledgedBy(this.#replica.state, id)
  })
  /** A placeholder that is never started. It describes this server until the replica exists. */
  #before: Replica | null = null
  #replica: Replica | null = null
  #founders: ClusterRecord['founders'] = null
  #isClosed = false
  #isHeld = false
  #isSecondClusterReported = false
  #isFoundingLater = false
  /** Members with an invalid name or address, each with a line for the operator. */
  #unusable: ReadonlyMap<string, string> = new Map()
  /** For each member that may have moved: the function that cancels the check of its address. */
  readonly #moveChecks = new Map<string, () => void>()
  /**
   * The data directory is an older copy that is not repaired, so the server has lost entries or
   * votes that it acknowledged. It then ignores all messages from other servers.
   */
  #isOld = false

  constructor(parts: MemberParts) {
    const { plan, servers, data } = parts
    this.id = plan.id
    this.#parts = parts
    this.#skip = new Skip({ ...parts, machine: plan.machine, isClosed: () => this.#isClosed })
    this.#identity = new ClusterIdentity({
      serverId: plan.id,
      incarnation: data.incarnation,
      clusterId: plan.clusterId,
      record: data.record,
      founders: plan.start === 'join' || plan.start === 'discover' ? null : servers,
      hasMetCluster: data.hasMetCluster,
      backup: this.#skip.backup,
      hash: parts.hash,
      isMigrated: () => parts.migration?.isMigrated === true,
    })
    this.#refusals = new Refusals(plan.id, servers.get(plan.id) as string)
    this.#addresses = new PeerAddresses(plan.id, servers, (id, address) => {
      this.transport.setAddress(id, address)
    })
    this.transport = this.#makeTransport()
    this.#hasMetOthers = data.hasMetCluster
    this.#repairs = new Repairs(parts, {
      replica: () => this.#replica,
      send: (to, bytes) => this.transport.send(to, bytes),
      checked: () => this.#recordIncarnations(),
      withdraw: (isStopped) => this.#withdraw(isStopped),
      restart: (log) => this.#restart(log),
      rejoin: (start, rebuildTerm) => {
        const replica = this.#replica as Replica
        replica.rebuildFrom(rebuildTerm)
        const { lastIndex } = replica.state.log
        this.#begin({ ...start, term: rebuildTerm, lastIndex, rebuildTerm })
      },
    })
  }

  /** Null until the server belongs to a cluster or waits to join one, and while it is damaged. */
  get replica(): Replica | null {
    return this.#replica
  }

  /** Connects to the other servers, and takes part in the cluster as soon as possible. */
  start(): void {
    const { record, damage } = this.#parts.data
    // The configuration must be loaded before the first connection, to check the identity of the
    // peers.
    if (record !== null && damage !== null) this.#startDamaged(record)
    else if (record !== null && !this.#skip.isDue) this.#takePart(record)
    else if (record === null && this.#parts.plan.start === 'join')
      this.#takePart({ founders: null })
    this.#requireAlone()
    if (!this.#isHeld) this.resume()
  }

  /** Makes `start` only load the log. The server then takes no part until `resume`. */
  hold(): void {
    this.#isHeld = true
  }

  /** Connects to the other servers, and starts the replica. */
  resume(): void {
    const { record } = this.#parts.data
    this.#isHeld = false
    // Peers remember the data with which this server started. If the first hello did not contain
    // it, a later hello would look like an older copy.
    this.transport.become(this.#identity.own)
    this.transport.start((source, bytes) => {
      if (source.kind !== 'server' || this.#isOld) return
      if (this.#repairs.isWaiting) this.#repairs.receive(bytes, source.id)
      else this.#replica?.receive(bytes, source.id)
    })
    if (this.#parts.data.machineFiles?.damage == null) this.#replica?.start()
    this.#repairs.start()
    const founded = this.#identity.founded()
    if (founded !== null) this.#foundAlone(founded)
    else if (record !== null && this.#skip.isDue) this.#settle(record)
    // Reported in a later turn, when the caller has had time to add its listeners.
    this.#parts.clock.soon(() => {
      if (this.#isClosed) return
      const { waiting } = this.#identity
      if (waiting !== null && !this.#discovers) this.#parts.warn('WAITING', waiting)
    })
  }

  handleClient(request: ClientRequestMessage, reply: Reply): void {
    if (this.#parts.holds?.(request, reply) === true) return
    const isMigrating = this.#parts.migration?.isPending === true && request.kind !== 'adminRequest'
    if ((this.#replica !== null && !this.#isHeld && !isMigrating) || isAboutServer(request)) {
      this.#shown.handleClient(request, reply)
      return
    }
    const why = this.#clusterStatus().waiting ?? `server ${this.id} has not migrated its keys yet`
    reply(responseTo(request, failure('unavailable', why)))
  }

  connectionEnded(reply: Reply): void {
    this.#replica?.connectionEnded(reply)
  }

  status(): ServerStatus {
    return this.#shown.status()
  }

  get presence(): Presence {
    const { incarnation, isMigrated = false, boot } = this.#identity.own
    const clusterId = this.clusterId ?? ''
    return {
      id: this.id,
      incarnation,
      address: this.addressOf(this.id),
      clusterId,
      founders: this.#founders,
      hasMetCluster: clusterId !== '' || this.#identity.hasMetCluster,
      isMigrated,
      isOld: this.#isOld,
      start:
        boot.startId === 0 ? this.#parts.data.start : { start: boot.start, startId: boot.startId },
    }
  }

  /** Returns the address in use for a server; '' if there is none. */
  addressOf(id: string): string {
    return this.#addresses.addressOf(id)
  }

  /** Uses the address at which discovery has found a member. */
  foundAt(id: string, address: string): void {
    this.#addresses.found(id, address)
  }

  /** Changes the address that this server reports for itself. */
  moveTo(address: string): void {
    this.#addresses.moveOwn(address)
  }

  /** Stops the server for a reason that discovery has found. */
  fail(error: Error): void {
    this.#parts.failed(error)
  }

  /** Founds or joins the cluster that discovery has selected. */
  enter(record: ClusterRecord, isMigrated: boolean): void {
    this.#settle(record, isMigrated)
  }

  /** Stores that a cluster exists, if this server has none yet. It then never founds one. */
  noteCluster(): void {
    if (this.presence.hasMetCluster) return
    this.#identity.hasMetCluster = true
    try {
      this.#parts.data.noteCluster()
    } catch (error) {
      this.#parts.failed(error as Error)
    }
  }

  /** Prepares the member for closing: see {@link Repairs.finish} and {@link Replica.handOver}. */
  handOver(done: () => void): void {
    this.#repairs.finish(() => {
      if (this.#replica === null) done()
      else this.#replica.handOver(done)
    })
  }

  /** Stops the server. The caller then closes the storage. */
  close(): void {
    this.#isClosed = true
    this.#repairs.close()
    for (const cancel of this.#moveChecks.values()) cancel()
    if (this.#replica === null) this.#parts.clock.cancel()
    this.#replica?.close()
    this.#before?.close()
    this.transport.stop()
  }

  /** A server without a port must not report its address to others. */
  #requireAlone(): void {
    const members = serversOf(this.#replica?.state.configuration ?? emptyConfiguration)
    const hasCluster = this.#replica !== null || this.#identity.hasMetCluster
    if (this.#parts.plan.start !== 'alone' || !hasCluster || members.join() === this.id) return
    const problem = `the data directory of ${this.id} belongs to a cluster with other members`
    throw new OptionError('servers', `or discover must be given: ${problem}`)
  }

  get #discovers(): boolean {
    return this.#parts.plan.start === 'discover'
  }

  get #shown(): Replica {
    if (this.#replica !== null) return this.#replica
    this.#before ??= this.#makeReplica(emptyConfiguration, null)
    return this.#before
  }

  #makeTransport(): PeerTransport {
    const { plan, servers, dialer, random } = this.#parts
    const jitter = random.fork('dialling')
    const others = [...servers].filter(([id]) => id !== plan.id)
    const peers = others.map(([id, address]) => ({ id, address, incarnation: 0 }))
    const addresses = this.#addresses
    const options = {
      ...defaultBackoff,
      get address(): string {
        return addresses.addressOf(plan.id)
      },
      joinToken: plan.joinToken,
      random: () => jitter.float(),
    }
    return new PeerTransport(this.#identity.own, peers, dialer, options, {
      identified: (peer, address, by) => {
        this.#refusals.settled(peer.serverId, by)
        this.#identified(peer, address, by)
      },
      objection: (peer, wanted) => {
        const objection =
          this.#identity.objection(peer, wanted, this.#placeOf(peer)) ??
          this.#checkJoining(peer, wanted)
        // If this server made the connection, the peer is checked later, when it connects or sends
        // a message.
        if (objection !== null || wanted === null) return objection
        const isAnswering = this.transport.openAddressOf(peer.serverId) !== null
        const running = isAnswering ? this.transport.connectedAs(peer.serverId) : null
        return this.#staleCopies.admit(peer, running)
      },
      lost: (id, problem) => {
        if (!serversOf(this.#replica?.state.configuration ?? emptyConfiguration).includes(id))
          return
        this.#parts.warn('MEMBER_LOST', `member ${id} is unreachable: ${problem}`)
      },
      back: (id) => this.#parts.warn('MEMBER_BACK', `member ${id} is reachable again`),
      refused: (refusal, isRepeated) => {
        if (isRepeated) this.#refusals.repeated(refusal.peer, this.#parts.clock.now())
        else this.#refused(refusal)
      },
    })
  }

  /** Returns why one of the two servers has not joined yet. A valid token is used here. */
  #checkJoining(peer: ServerIdentity, wanted: number | null): Objection | null {
    const { plan, hash, clock } = this.#parts
    const { own } = this.#identity
    const replica = this.#replica
    if (replica === null && this.#repairs.isWaiting) return null
    // A hello does not show whether this server is one of the founders.
    if (replica === null && this.#discovers) return ['NOT_ADDED', `${this.id} has no cluster yet`]
    if (replica === null || !waitsForLog(replica.state, own, peer, clock.now())) {
      return missingToken(own, peer, wanted ?? 0, plan.joinToken, hash)
    }
    if (hasValidToken(replica.state, peer, hash)) replica.admit(peer.serverId, peer.incarnation)
    return ['NOT_ADDED', `the log of ${this.id} does not list this server ${peer.serverId} yet`]
  }

  #makeReplica(configuration: Configuration, data: Omit<NewLog, 'start'> | null): Replica {
    const { plan, clock, events, eventLoop } = this.#parts
    return new Replica({
      id: plan.id,
      configuration,
      machine: plan.machine,
      clock,
      storage: data?.storage ?? new MemoryStorage((callback) => clock.soon(callback)),
      transport: this.#replicaTransport(),
      committed: data === null ? null : (this.#parts.data.directory?.committed ?? null),
      successor: {
        takesOver: (error) => !this.#isClosed && this.#repairs.survives(error),
        begin: (error) => this.#repairs.replicaStopped(error),
      },
      random: this.#parts.random.fork('replica'),
      raft: plan.raft,
      service: plan.service,
      snapshots: data === null ? null : { store: data.snapshots, options: plan.snapshots },
      checksum: this.#parts.checksum,
      addressOf: (id) => this.#addresses.addressOf(id),
      openAddressOf: (id) => this.transport.openAddressOf(id),
      incarnationOf: (id) => this.#incarnationOf(id),
      cluster: () => this.#clusterStatus(),
      ...(eventLoop === undefined ? {} : { eventLoop }),
      measured: this.#parts.measured,
      events: {
        ...events,
        noticed: (notice) => {
          if (notice.kind === 'configurationAdopted') this.#adopt()
          else if (notice.kind === 'configurationCommitted') this.#learn()
          else if (notice.kind === 'committedEntriesLost') this.#repairs.lostEntries(notice)
          events.noticed?.(notice)
        },
      },
    })
  }

  /** Returns the replica's transport, which drops its messages while the member is damaged. */
  #replicaTransport(): Transport {
    return {
      send: (to, bytes, lane) => {
        if (!this.#repairs.isWaiting) this.transport.send(to, bytes, lane)
      },
      onDisconnected: (listener) => this.transport.onDisconnected(listener),
      onArriving: (listener) => this.transport.onArriving(listener),
    }
  }

  /**
   * Returns the incarnation of a connected server. An earlier one may be out of date, so it is not
   * used.
   */
  #incarnationOf(id: string): number | null {
    if (id === this.id) return this.#parts.data.incarnation
    // A connection from before the invitation may still be closing.
    if (isInvited(this.#replica?.state.configuration ?? null, id)) return null
    return this.transport.connectedAs(id)?.incarnation || null
  }

  /**
   * On a leader: records the incarnation of a voter that was promoted while it was not connected.
   * Without it, the members would not notice if that voter lost its data directory.
   */
  #recordIncarnations(): void {
    const replica = this.#replica
    if (replica?.state.role.kind !== 'leader') return
    const { configuration } = replica.state
    const id = configuration.voters.find((voter) => incarnationOf(configuration, voter) === null)
    const incarnation = id === undefined ? null : this.#incarnationOf(id)
    if (id !== undefined && incarnation !== null) replica.admit(id, incarnation)
  }

  #placeOf({ serverId, incarnation }: ServerIdentity): PeerPlace {
    if (this.#replica === null) {
      const isKnown = incarnationOf(this.#lastMembers, serverId) === incarnation
      return { isExpected: isKnown, isMember: isKnown }
    }
    const { configurations } = this.#replica.state
    const isExpected = incarnationOf(configurations.newest, serverId) === incarnation
    return { isExpected, isMember: configurations.involves(serverId, incarnation) }
  }

  /** The cluster to which this server belongs; null until then, even if its id is configured. */
  get clusterId(): string | null {
    return this.#identity.standing === 'member' ? this.#identity.clusterId : null
  }

  /** Whether this server waits for the other founders of a new cluster. */
  get isFounding(): boolean {
    return this.#identity.standing === 'founding'
  }

  /** Whether this is the address of this server, or of another member of its configuration. */
  isMemberAt(address: string): boolean {
    const ids = [this.id, ...(this.replica?.state.configuration.addresses.keys() ?? [])]
    return ids.some((id) => {
      return (
        address === this.#addresses.addressOf(id) || address === this.transport.openAddressOf(id)
      )
    })
  }

  #identified(peer: ServerIdentity, address: string, by: 'us' | 'peer'): void {
    const { serverId: id } = peer
    if (by === 'peer') this.#acceptedBy.add(id)
    const isKnown = this.#parts.servers.has(id) || this.#placeOf(peer).isMember
    // Founders stay at their listed addresses. A hello cannot change them until the cluster exists.
    const isBelieved = isKnown && this.#identity.standing !== 'founding'
    if (hostAndPort(address) !== null) this.#addresses.declared(id, address, isBelieved)
    if (isBelieved && by === 'us') this.#checkMoveLater(id)
    const record = this.#identity.identified(peer, by)
    if (record === null || this.#isClosed) return
    // Another founder already belongs to the cluster, so the cluster exists.
    if (peer.standing === 'member') this.#settle(record, peer.isMigrated)
    else if (this.#isFoundingLater) return
    else if (this.#identity.takeDispute()) this.#foundLater()
    else this.#settle(record)
  }

  /**
   * Warns if a member connects to this server, reports another address, and does not answer at the
   * one in use. The difference alone is no problem: the address in use may be that of a proxy.
   */
  #checkMoveLater(id: string): void {
    if (this.#isClosed || this.#discovers || this.#moveChecks.has(id)) return
    if (this.#addresses.unusedAddressOf(id) === null) return
    const cancel = this.#parts.dialer.later(reachingMs, () => {
      this.#moveChecks.delete(id)
      const reported = this.#addresses.unusedAddressOf(id)
      const { transport } = this
      const isOneWay = transport.connectedAs(id) !== null && transport.openAddressOf(id) === null
      if (reported === null || !isOneWay) return
      this.#parts.warn(
        'MEMBER_MOVED',
        `${id} does not answer at ${this.#addresses.addressOf(id)}, and reports the address ` +
          `${reported}; if it has moved, run: kontiki member update ${id} ${reported}`,
      )
    })
    this.#moveChecks.set(id, cancel)
  }

  #refused(refusal: RefusedServer): void {
    if (this.#isHeld) return
    const { by, peer, code } = refusal
    // An operator still has to add the server. The server that waits logs this itself.
    if (code === 'NOT_ADDED' || (this.#discovers && passingWithDiscovery.includes(code))) return
    if (this.#repairsOlderCopy(refusal)) return
    const members = serversOf(this.#replica?.state.configuration ?? emptyConfiguration)
    const isStranger = by === 'us' && !this.#parts.servers.has(peer) && !members.includes(peer)
    const text = this.#refusals.refused(refusal, isStranger, this.#parts.clock.now())
    if (by === 'peer' && code === 'DATA_OLD') this.#isOld = true
    if (text !== null) this.#parts.warn(isLossOfOurs(refusal) ? 'DATA_LOST' : code, text)
    if (this.#isClosed) return
    if (this.#showsCluster(refusal)) this.noteCluster()
    this.#noteFormerCluster(refusal)
  }

  /**
   * Begins a repair if a refusal shows that the data directory is an older copy. A peer that has
   * accepted this process before refuses it only because a second copy has started since. That copy
   * runs, so it must not be displaced in turn.
   */
  #repairsOlderCopy({ by, peer, code, text }: RefusedServer): boolean {
    const isFirstContact = !this.#acceptedBy.has(peer) && !this.#repairs.isWaiting
    const isOlder = code === 'DATA_OLD' || (code === 'OTHER_COPY' && isFirstContact)
    const problem = `its data directory is an older copy, as server ${peer} reports: ${text}`
    return by === 'peer' && isOlder && !this.#isClosed && this.#repairs.foundOlderCopy(problem)
  }

  /**
   * Whether a refusal shows that a listed server has a cluster. Only answers count, because any
   * program can send a hello. A restored backup is meant to replace that cluster.
   */
  #showsCluster({ by, code }: RefusedServer): boolean {
    if (by !== 'peer' || !this.isFounding || this.#skip.backup !== null) return false
    // Two founders with different ids in their settings have no cluster yet.
    if (code === 'OTHER_CLUSTER') return this.#parts.plan.clusterId === ''
    return code === 'DATA_LOST' || code === 'NAME_TAKEN'
  }

  /**
   * Handles a member of another cluster that expects this server with another data directory. This
   * matters only if this server founds its cluster alone. If it has not done so yet, it stops.
   * Otherwise it logs a warning and continues, because a claim from the network must not stop a
   * working server.
   */
  #noteFormerCluster(refusal: RefusedServer): void {
    const configuration = this.#replica?.state.configuration ?? emptyConfiguration
    const address = this.#parts.servers.get(this.id) as string
    const { isLoneFounder, standing, clusterId } = this.#identity
    const founded = standing === 'member' ? clusterId : null
    const error = secondClusterError(refusal, { id: this.id, address, founded, configuration })
    if (!isLoneFounder || error === null) return
    if (founded === null) {
      if (this.#skip.backup === null) this.noteCluster()
      this.#parts.failed(error)
    } else if (!this.#isSecondClusterReported) {
      this.#isSecondClusterReported = true
      this.#parts.warn('SECOND_CLUSTER', error.message)
    }
  }

  /**
   * Founds a cluster with this server only. It first waits for members of a former cluster, unless
   * it has no port, or stores nothing on disk and so has no data to lose.
   */
  #foundAlone(record: ClusterRecord): void {
    if (this.#parts.data.start === null || this.#parts.plan.start === 'alone') this.#settle(record)
    else this.#foundLater()
  }

  /**
   * Founds the cluster after a waiting time in which no server with another list of founders has
   * connected.
   */
  #foundLater(): void {
    const { clock } = this.#parts
    this.#isFoundingLater = true
    clock.wakeAt(clock.now() + listeningMs, () => {
      this.#isFoundingLater = false
      const record = this.#identity.founded()
      if (record === null) return
      if (this.#identity.takeDispute()) this.#foundLater()
      else this.#settle(record)
    })
  }

  /** Stores the record of the cluster. From then on the server belongs to it permanently. */
  #settle(record: ClusterRecord, isMigrated = false): void {
    if (this.#skip.isDue) {
      this.#skip.run(record, (error) => (error ? this.#parts.failed(error) : this.#settle(record)))
      return
    }
    try {
      if (isMigrated && this.#identity.standing === 'joining') this.#parts.migration?.join()
      this.#parts.data.settle(record)
    } catch (error) {
      this.#parts.failed(error as Error)
      return
    }
    this.#identity.settle(record)
    const isNew = this.#replica === null
    if (isNew) this.#takePart(record)
    this.transport.become(this.#identity.own)
    if (isNew) this.#replica?.start()
  }

  #takePart({ founders }: Pick<ClusterRecord, 'founders'>, newLog?: NewLog): void {
    const data = newLog ?? { ...this.#parts.data, storage: this.#skip.storage }
    const replica = this.#makeReplica(firstConfiguration(founders), data)
    this.#replica = replica
    this.#founders = founders
    const { start } = data
    const { currentTerm: term, log, rebuildTerm } = replica.state
    if (start !== null)
      this.#identity.begins({ ...start, term, lastIndex: log.lastIndex, rebuildTerm })
    this.#adopt()
  }

  #startDamaged({ founders }: ClusterRecord): void {
    this.#founders = founders
    this.#lastMembers = firstConfiguration(founders)
    this.#identity.begins({ ...noBoot, ...this.#parts.data.start })
  }

  /** Tells the peers that this server claims no data. They then accept it, whatever it promised. */
  #withdraw(isReplicaStopped: boolean): void {
    if (isReplicaStopped) {
      this.#lastMembers = this.#replica?.state.configuration ?? emptyConfiguration
      this.#replica = null
    }
    this.#begin({ ...noBoot, startId: this.#identity.own.boot.startId })
  }

  #restart(log: NewLog): void {
    const storage = this.#parts.data.wrapStorage?.(log.storage) ?? log.storage
    this.#takePart({ founders: this.#founders }, { ...log, storage })
    this.#begin(this.#identity.own.boot)
    this.#replica?.start()
  }

  /** Connects to the peers again, with a hello that describes other data. */
  #begin(boot: BootRecord): void {
    this.#identity.begins(boot)
    this.#acceptedBy.clear()
    this.transport.become(this.#identity.own)
  }

  /**
   * Updates the peers after a change of the configurations. The peers are the servers of the newest
   * configuration, committed or not, and those that the operator listed. The servers of the
   * previous configuration stay peers too, because they may have to learn that they were removed.
   * If several configurations arrived at once, only the last two count. This function never throws,
   * whatever a configuration contains.
   */
  #adopt(): void {
    if (this.#replica === null) return
    const { newest, previous } = this.#replica.state.configurations
    const members = new Set(serversOf(newest).filter((id) => id !== this.id && isName(id)))
    const former = new Set([...this.#parts.servers.keys(), ...serversOf(previous ?? newest)])
    const unusable = unusableIn(newest)
    const usable = [...newest.addresses].filter(([id]) => !unusable.has(id))
    this.#addresses.configured(new Map(usable))
    const taken = new Set(newest.addresses.values())
    for (const { id } of this.transport.status) {
      if (members.has(id)) continue
      // The member that has its address now would refuse every connection.
      const isReplaced = taken.has(this.#addresses.addressOf(id))
      // A removed server is still sent the log, but not if it has never presented its token.
      const stays = former.has(id) && !isReplaced && !isInvited(previous, id)
      if (stays) this.transport.setIncarnation(id, 0)
      else this.transport.removePeer(id)
    }
    for (const id of members) {
      const address = this.#addresses.addressOf(id)
      this.transport.setPeer({ id, address, incarnation: incarnationOf(newest, id) ?? 0 })
    }
    this.#warnOf(unusable)
    this.#learn()
    if (members.size > 0) this.#noteOthers()
  }

  /** Stores that a lone founder has other members, which can rebuild its log after damage. */
  #noteOthers(): void {
    if (this.#hasMetOthers || this.#founders?.length !== 1) return
    try {
      this.#parts.data.noteCluster()
      this.#hasMetOthers = true
    } catch {
      // The next configuration or start tries again. Until then, damage stops the start.
    }
  }

  /** Reported in a later turn, because there are no listeners yet during the start. */
  #warnOf(unusable: ReadonlyMap<string, string>): void {
    const before = this.#unusable
    this.#unusable = unusable
    for (const [id, line] of unusable) {
      if (before.get(id) === line) continue
      this.#parts.clock.soon(() => {
        if (!this.#isClosed) this.#parts.warn('UNUSABLE_MEMBER', line)
      })
    }
  }

  /**
   * Updates the identity that this server sends to others. If two servers disagree about a data
   * directory, the one that knows the later committed configuration is right.
   */
  #learn(): void {
    const replica = this.#replica
    if (replica === null) return
    const { configurations, commitIndex } = replica.state
    const committedConfigurationIndex = configurations.committedIndex(commitIndex)
    if (this.#identity.learned(configurations.newest, committedConfigurationIndex)) {
      this.transport.become(this.#identity.own)
    }
  }

  #clusterStatus(): ClusterStatus {
    const { clusterId, standing, waiting } = this.#identity
    const status = {
      clusterId: clusterId || null,
      incarnation: this.#parts.data.incarnation.toString(16),
      standing,
      waiting: waiting ?? this.#repairs.waitingLine,
      ...this.#repairs.status,
      refusals: [...this.#unusable.values(), ...this.#refusals.lines(this.#parts.clock.now())],
    }
    return this.#parts.described?.(status) ?? status
  }
}

/**
 * Returns the members with an invalid name or address, to which no connection is possible. Changes
 * that add such a member are refused, but a log from before this rule may contain one.
 */
function unusableIn(configuration: Configuration): Map<string, string> {
  const unusable = new Map<string, string>()
  for (const [id, address] of configuration.addresses) {
    if (!isName(id)) {
      const why = `a name of more than ${nameBytesMax} bytes`
      unusable.set(id, `member ${quoted(id)} has ${why}; remove it (kontiki member remove NAME)`)
    } else if (hostAndPort(address) === null) {
      const why = `${quoted(address)}, which is not host:port with a port from 1 to 65535`
      const remedy = `remove it (kontiki member remove ${quoted(id)})`
      unusable.set(id, `member ${quoted(id)} has the address ${why}; ${remedy}`)
    }
  }
  return unusable
}

function isInvited(configuration: Configuration | null, id: string): boolean {
  return configuration !== null && isInvitation(incarnationOf(configuration, id) ?? 0)
}

/** Whether a request only asks what this server does, with or without a cluster. */
function isAboutServer(request: ClientRequestMessage): boolean {
  if (request.kind !== 'adminRequest') return request.kind === 'statusRequest'
  const question = parseAdminQuestion(request.json)
  return typeof question !== 'string' && question.kind === 'observe'
}

/** Returns the members until the log holds a configuration. Without founders there are none yet. */
function firstConfiguration(founders: readonly Founder[] | null): Configuration {
  if (founders === null) return emptyConfiguration
  return makeConfiguration(
    founders.map(({ id }) => id),
    null,
    [],
    new Map(founders.map(({ id, address }) => [id, address])),
    new Map(founders.map(({ id, incarnation }) => [id, incarnation])),
  )
}
