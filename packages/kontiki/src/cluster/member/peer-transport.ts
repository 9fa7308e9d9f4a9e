/**
 * Sends and receives the messages between servers, over TCP or in the simulator. A server sends
 * over the connections that it makes, two to each peer, one of them for large messages. It receives
 * over those that the peers make. A hello names the sender and the wanted receiver. It prevents
 * messages from the wrong server, from another cluster, or from a server that has lost its data.
 *
 * A server connects only to peers set by `setPeer`, and never to a server just because of its
 * hello. A server that joins or returns late may have to be accepted before its address is known.
 * Such a server is answered over its own connection. The same applies to an unreachable server with
 * a newer configuration: a member that is still catching up may have an outdated address for its
 * leader.
 */
import { assert } from '../../base/assert.ts'
import { hasNewerView } from '../../base/incarnation.ts'
import { isInvitation, tokenHintOf } from '../../base/invitation.ts'
import { OptionError } from '../../base/options.ts'
import { hostAndPort, isName, nameBytesMax } from '../../base/server-address.ts'
import type {
  ConnectionProblem,
  Hello,
  Lane,
  ListenerDecision,
  Objection,
  Receive,
  ServerConnection,
  ServerDialer,
  ServerIdentity,
  Source,
  Transport,
} from '../../consensus/ports/index.ts'
import { needsOperator, objectionTo, refusalOf } from './admission.ts'
import { type Backoff, type LinkState, PeerLink } from './peer-link.ts'

const lanes: readonly Lane[] = ['normal', 'bulk']

export interface PeerTransportOptions extends Backoff {
  /** The address at which others reach this server; '' if it does not report one. */
  readonly address: string
  /** This server's join token, which it presents to members that have invited it. */
  readonly joinToken?: string | undefined
}

/**
 * The first pause is short, because a refused connection costs little. The longest is one second,
 * so that a peer that returns is contacted within that time.
 */
export const defaultBackoff: Omit<Backoff, 'random'> = { backoffMinMs: 20, backoffMaxMs: 1000 }

/** Another server to connect to. */
export interface KnownPeer {
  readonly id: string
  /** The peer's `host:port`. If it is '', the address is taken from the peer's hello. */
  readonly address: string
  /** The incarnation that the peer must have; 0 for any. */
  readonly incarnation: number
}

/** A connection that this server or the peer refused. */
export interface RefusedServer {
  readonly by: 'us' | 'peer'
  /** The peer's name, from its hello or from this server's list. */
  readonly peer: string
  readonly remote: string
  readonly code: string
  readonly text: string
  /**
   * Set if the peer expected this server to have another data directory: the id of the peer's
   * cluster, which thus has a member with this server's name. Null for any other refusal.
   */
  readonly formerCluster: string | null
}

/** Describes a hello that this server refused. */
function refusalByUs(
  { from, to, toIncarnation }: Hello,
  us: ServerIdentity,
  remote: string,
  [code, text]: Objection,
): RefusedServer {
  const isForAnother = toIncarnation !== 0 && toIncarnation !== us.incarnation
  const isOurs = from.standing === 'member' && to === us.serverId && isForAnother
  const formerCluster = isOurs ? from.clusterId : null
  return { by: 'us', peer: from.serverId, remote, code, text, formerCluster }
}

/** Callbacks for identities and refusals. */
interface PeerTransportEvents extends OutageEvents {
  /**
   * A connection was refused. `isRepeated`: the last refusal of this peer had the same reason, and
   * there was no successful connection since.
   */
  refused(refusal: RefusedServer, isRepeated: boolean): void
  /**
   * A connection was accepted, by this server or by the peer. `address` is the one that the peer
   * reports for itself, or ''.
   */
  identified(peer: ServerIdentity, address: string, by: 'us' | 'peer'): void
  /**
   * Returns a further reason to refuse a peer, after the identities were checked; null if there is
   * none. `wanted` is the incarnation of this server that the peer expects, or 0 if it expects
   * none. It is null if this server made the connection.
   */
  objection(peer: ServerIdentity, wanted: number | null): Objection | null
}

/** The defaults: no reports and no objections. */
const silent: PeerTransportEvents = {
  refused: () => undefined,
  identified: () => undefined,
  objection: () => null,
  lost: () => undefined,
  back: () => undefined,
}

/** Counters since the start. They never decrease. */
class PeerTransportCounters {
  sent = 0
  sentBytes = 0
  /** Messages that were not sent: unknown peer, no connection, or a full send buffer. */
  sendDroppedUnknownServer = 0
  sendDroppedNotConnected = 0
  sendDroppedQueueFull = 0
  received = 0
  receivedBytes = 0
  /**
   * Outgoing connections: accepted by the peer, ended or failed. `refused` counts refusals on both
   * sides.
   */
  connected = 0
  disconnected = 0
  refused = 0
}

interface PeerConnections extends KnownPeer {
  readonly normal: LinkState
  readonly bulk: LinkState
  readonly sendBufferBytes: number
  /** Number of connections from the peer to this server. */
  readonly incoming: number
  readonly lastError: string | null
}

/** A peer, the links to it, and the last refusals. */
interface LinkedPeer {
  peer: KnownPeer
  readonly links: Readonly<Record<Lane, PeerLink>>
  /** The last refusal of each side, since both sides may refuse each other in turn. */
  lastRefusals: Partial<Record<RefusedServer['by'], string>>
}

export class PeerTransport implements Transport {
  readonly counters: PeerTransportCounters = new PeerTransportCounters()
  #identity: ServerIdentity
  readonly #options: PeerTransportOptions
  readonly #events: PeerTransportEvents
  readonly #dialer: ServerDialer
  readonly #peers = new Map<string, LinkedPeer>()
  readonly #incoming = new IncomingConnections()
  #receive: Receive | null = null
  #onDisconnected: ((from: string) => void) | null = null
  #onArriving: ((peer: string) => void) | null = null
  readonly #outages: Outages
  #isStopped = false

  /** Throws an OptionError if a name or an address is invalid. */
  constructor(
    identity: ServerIdentity,
    peers: readonly KnownPeer[],
    dialer: ServerDialer,
    options: PeerTransportOptions,
    events: Partial<PeerTransportEvents> = {},
  ) {
    this.#identity = identity
    this.#dialer = dialer
    this.#options = options
    this.#events = { ...silent, ...events }
    this.#outages = new Outages(dialer, this.#events)
    for (const name of [identity.clusterId, identity.serverId, this.#options.address]) {
      requireName(name)
    }
    for (const peer of peers) this.setPeer(peer)
  }

  /** Connects to the peers, and passes received messages to `receive`. */
  start(receive: Receive): void {
    assert(this.#receive === null, 'a transport is started once')
    this.#receive = receive
    for (const peer of this.#peers.values()) this.#connect(peer)
  }

  onDisconnected(listener: (from: string) => void): void {
    this.#onDisconnected = listener
  }

  onArriving(listener: (peer: string) => void): void {
    this.#onArriving = listener
  }

  /** Stops sending and receiving. The listener closes its own connections. */
  stop(): void {
    this.#isStopped = true
    for (const id of this.#peers.keys()) this.#outages.forget(id)
    for (const { links } of this.#peers.values()) for (const lane of lanes) links[lane].stop()
    for (const { connection } of this.#incoming.all) {
      connection.refuse('STOPPING', `server ${this.#identity.serverId} is stopping`)
    }
  }

  send(to: string, bytes: Uint8Array, lane: Lane = 'normal'): void {
    const peer = this.#peers.get(to)
    const incoming = peer?.links.normal.state === 'open' ? null : this.#returnPath(to, lane)
    if (incoming !== null) {
      this.#countSend(incoming.send(bytes), bytes, 'sendDroppedQueueFull')
      return
    }
    if (peer === undefined) {
      this.counters.sendDroppedUnknownServer++
      return
    }
    const link = peer.links[lane]
    if (link.state === 'idle' && this.#receive !== null) link.reach(peer.peer.address)
    // Send nothing to an invited server before it has presented its join token.
    const isHeldBack = isInvitation(peer.peer.incarnation) && link.state !== 'open'
    const isTaken = !isHeldBack && link.send(bytes)
    const isFull = link.state === 'open'
    this.#countSend(isTaken, bytes, isFull ? 'sendDroppedQueueFull' : 'sendDroppedNotConnected')
  }

  /** Returns an incoming connection from `to` that may carry replies; null if there is none. */
  #returnPath(to: string, lane: Lane): ServerConnection | null {
    const { address = '', incarnation = 0 } = this.#peers.get(to)?.peer ?? {}
    // Any server can claim a newer configuration, so ignore that claim from an invited one.
    const mayBeNewer = !isInvitation(incarnation)
    const usable = this.#incoming.from(to).filter(({ lacksAddress, hello }) => {
      return (
        (lacksAddress && address === '') || (mayBeNewer && hasNewerView(hello.from, this.#identity))
      )
    })
    return (usable.find(({ hello }) => hello.lane === lane) ?? usable[0])?.connection ?? null
  }

  #countSend(
    isSent: boolean,
    { length }: Uint8Array,
    reason: 'sendDroppedQueueFull' | 'sendDroppedNotConnected',
  ): void {
    this.counters[isSent ? 'sent' : reason]++
    if (isSent) this.counters.sentBytes += length
  }

  /**
   * Adds a peer, or changes its address or incarnation. Throws an OptionError if its name or
   * address is invalid.
   */
  setPeer(peer: KnownPeer): void {
    requirePeer(peer)
    const known = this.#peers.get(peer.id)
    if (known === undefined) {
      const added = this.#newPeer(peer)
      this.#peers.set(peer.id, added)
      if (this.#receive !== null) this.#connect(added)
      return
    }
    const isElsewhere = known.peer.address !== peer.address
    const isAnother = known.peer.incarnation !== peer.incarnation
    known.peer = peer
    known.lastRefusals = {}
    if (isAnother) this.recheckConnections()
    if (!isElsewhere || this.#receive === null) return
    for (const lane of lanes) {
      if (lane === 'normal' || known.links.bulk.state !== 'idle')
        known.links[lane].reach(peer.address)
    }
  }

  /** Changes the address of a peer. */
  setAddress(id: string, address: string): void {
    this.setPeer({ id, address, incarnation: this.#peers.get(id)?.peer.incarnation ?? 0 })
  }

  /** Sets the incarnation that a peer must have; 0 for any. */
  setIncarnation(id: string, incarnation: number): void {
    this.setPeer({ id, address: this.#peers.get(id)?.peer.address ?? '', incarnation })
  }

  /**
   * Changes this server's identity, and closes the connections that it no longer allows. If the
   * cluster's id or the number of the start has changed, the outgoing connections are made again
   * with a new hello. After a repair, the incoming connections need a new welcome too.
   */
  become(identity: ServerIdentity): void {
    const { clusterId, boot } = this.#identity
    const isNews = identity.clusterId !== clusterId || identity.boot.start !== boot.start
    this.#identity = identity
    this.recheckConnections()
    if (!isNews || this.#isStopped) return
    const isRepair = boot.startId !== 0 && identity.boot.start !== boot.start
    for (const { connection } of isRepair ? this.#incoming.all : []) {
      connection.refuse('REPLACED', `server ${identity.serverId} continues with other data`)
    }
    for (const { links } of this.#peers.values()) for (const lane of lanes) links[lane].renew()
  }

  /** Closes the outgoing connections to a peer. Its incoming connections stay open. */
  removePeer(id: string): void {
    const known = this.#peers.get(id)
    if (known === undefined) return
    this.#peers.delete(id)
    this.#outages.forget(id)
    for (const lane of lanes) known.links[lane].stop()
  }

  /** Delays the report that a peer is unreachable, because the peer has announced a restart. */
  expectOutage(id: string): void {
    this.#outages.expected.add(id)
  }

  /** Returns the identity of a connected peer; null if there is no connection. */
  connectedAs(id: string): ServerIdentity | null {
    const known = this.#peers.get(id)
    const answered = known?.links.normal.identity ?? known?.links.bulk.identity ?? null
    return answered ?? this.#incoming.from(id)[0]?.hello.from ?? null
  }

  /** Whether this server has accepted a hello of the peer, and so counts the peer's answers. */
  hasAdmitted(id: string): boolean {
    return this.#incoming.has(id)
  }

  /** Returns the address at which a peer answers. This may be its former address. */
  openAddressOf(id: string): string | null {
    return this.#peers.get(id)?.links.normal.openAddress ?? null
  }

  /** Returns why connections to a peer fail; null if they work, or have only just failed. */
  outageOf(id: string): string | null {
    const error = this.#peers.get(id)?.links.normal.lastError ?? null
    return error === null || this.#outages.isTooShortToReport(id) ? null : error.message
  }

  /** Sends a ping to each connected peer, and calls `answered` for each answer. */
  measureRoundTrips(answered: (id: string, durationMs: number) => void): void {
    for (const [id, { links }] of this.#peers) {
      links.normal.measureRoundTrip((durationMs) => answered(id, durationMs))
    }
  }

  /** A counter that grows while messages arrive, like `UdpTransport.inputCount`. */
  get inputCount(): number {
    return this.counters.received
  }

  get status(): readonly PeerConnections[] {
    return [...this.#peers.values()].map(({ peer, links: { normal, bulk } }) => ({
      ...peer,
      normal: normal.state,
      bulk: bulk.state,
      sendBufferBytes: normal.sendBufferBytes + bulk.sendBufferBytes,
      incoming: this.#incoming.from(peer.id).length,
      lastError: normal.lastError?.message ?? bulk.lastError?.message ?? null,
    }))
  }

  /** Accepts or refuses a connection from another server. Called by the listener. */
  readonly accept = (connection: ServerConnection, hello: Hello): ListenerDecision => {
    const refusal = this.#refusalOf(hello)
    if (refusal !== null) {
      const [code, text] = refusal
      this.#reportRefusal(refusalByUs(hello, this.#identity, connection.remote, refusal))
      return { code, text }
    }
    this.#incoming.endEarlierProcesses(hello.from)
    const wasBootstrapping = this.#identity.standing === 'founding'
    this.#events.identified(hello.from, hello.address, 'us')
    // If this hello has completed the bootstrap, it must also pass the checks of the new cluster.
    if (wasBootstrapping && this.#identity.standing === 'member')
      return this.accept(connection, hello)
    const { serverId: id } = hello.from
    const isKnown = this.#handlePeerHello(hello)
    const remove = this.#incoming.add({ connection, hello, lacksAddress: !isKnown })
    const source: Source = { kind: 'server', id }
    const joinToken = isInvitation(hello.toIncarnation) ? this.#options.joinToken : undefined
    // Ignore a joining server's messages until it reconnects with the cluster id from the welcome.
    const isHeard = hello.from.standing !== 'joining' || hello.from.clusterId !== ''
    return {
      welcome: joinToken === undefined ? this.#identity : { ...this.#identity, joinToken },
      handlers: {
        frame: (bytes) => {
          if (isHeard) this.#deliver(source, bytes)
        },
        arriving: () => {
          if (isHeard) this.#onArriving?.(id)
        },
        closed: (error) => {
          if (!remove() || this.#isStopped || !isClosedByPeer(error)) return
          // Report again if the bulk lane closes last: a late ping on it may have hidden the loss.
          const isGone = hello.lane === 'normal' || this.#incoming.from(id).length === 0
          if (isGone) this.#onDisconnected?.(id)
        },
      },
    }
  }

  /**
   * Uses the hello of a connected peer, which must be running: retries the links to it at once, or
   * takes its address from the hello. Returns whether its address is known.
   */
  #handlePeerHello({ from, address }: Hello): boolean {
    const known = this.#peers.get(from.serverId)
    if (known === undefined) return false
    if (known.peer.address !== '') for (const lane of lanes) known.links[lane].retryNow()
    else if (hostAndPort(address) !== null) this.setAddress(from.serverId, address)
    return known.peer.address !== ''
  }

  #refusalOf(hello: Hello): Objection | null {
    const us = this.#identity
    if (this.#isStopped || this.#receive === null) {
      return ['STOPPING', `server ${us.serverId} is starting or stopping`]
    }
    const { serverId } = hello.from
    const expected = this.#peers.get(serverId)?.peer.incarnation ?? 0
    const objection = refusalOf(hello, us, expected, this.connectedAs(serverId))
    return objection ?? this.#events.objection(hello.from, hello.toIncarnation)
  }

  /** Checks all connections again, after a change in which peers are accepted. */
  recheckConnections(): void {
    if (this.#isStopped || this.#receive === null) return
    for (const { connection, hello } of this.#incoming.all) {
      const refusal = this.#refusalOf(hello)
      if (refusal === null) continue
      connection.refuse(...refusal)
      this.#reportRefusal(refusalByUs(hello, this.#identity, connection.remote, refusal))
    }
    for (const { links } of this.#peers.values()) for (const lane of lanes) links[lane].recheck()
  }

  #deliver(source: Source, bytes: Uint8Array): void {
    if (this.#isStopped || this.#receive === null) return
    this.counters.received++
    this.counters.receivedBytes += bytes.length
    this.#receive(source, bytes)
  }

  #connect({ peer, links }: LinkedPeer): void {
    // Connect only the normal lane. The bulk lane (large messages) connects on first use.
    if (!this.#isStopped) links.normal.reach(peer.address)
  }

  #newPeer(peer: KnownPeer): LinkedPeer {
    const { id } = peer
    const expected = (): number => this.#peers.get(id)?.peer.incarnation ?? 0
    const owner = {
      backoff: this.#options,
      dialer: this.#dialer,
      lastWorkingAddress: '',
      hello: (lane: Lane): Hello => ({
        kind: 'hello',
        lane,
        from: this.#identity,
        address: this.#options.address,
        to: id,
        toIncarnation: isInvitation(expected()) ? tokenHintOf(expected()) : expected(),
      }),
      objection: (identity: ServerIdentity) => this.#objectionTo(identity, id, expected()),
      welcomed: (identity: ServerIdentity) => this.#onWelcome(id, identity),
      received: (identity: ServerIdentity, bytes: Uint8Array) =>
        this.#onOutgoingLinkMessage(identity, bytes),
      arriving: () => this.#onArriving?.(id),
      failed: (problem: ConnectionProblem, lane: Lane) => this.#onLinkFailure(id, problem, lane),
    }
    const links = { normal: new PeerLink('normal', owner), bulk: new PeerLink('bulk', owner) }
    return { peer, links, lastRefusals: {} }
  }

  #objectionTo(identity: ServerIdentity, id: string, incarnation: number): Objection | null {
    const wanted = { ...this.#identity, serverId: id, incarnation }
    const objection = objectionTo(identity, wanted, this.#identity)
    return objection ?? this.#events.objection(identity, null)
  }

  #onWelcome(id: string, identity: ServerIdentity): void {
    this.counters.connected++
    const known = this.#peers.get(id)
    if (known !== undefined) known.lastRefusals = {}
    if (known?.links.normal.state === 'open') this.#outages.connected(id)
    this.#events.identified(identity, '', 'peer')
  }

  /**
   * Handles a message on an outgoing connection. Its sender must pass the same checks as in a
   * hello.
   */
  #onOutgoingLinkMessage(identity: ServerIdentity, bytes: Uint8Array): void {
    const { serverId: id } = identity
    const objection = this.#events.objection(identity, this.#identity.incarnation)
    if (objection === null) {
      this.#deliver({ kind: 'server', id }, bytes)
      return
    }
    const [code, text] = objection
    const remote = this.#peers.get(id)?.peer.address ?? ''
    this.#reportRefusal({ by: 'us', peer: id, remote, code, text, formerCluster: null })
  }

  #onLinkFailure(id: string, problem: ConnectionProblem, lane: Lane): void {
    this.counters.disconnected++
    if (lane === 'normal') this.#outages.failed(id, problem.message)
    const remote = this.#peers.get(id)?.peer.address ?? ''
    const { code, message: text } = problem
    if (!needsOperator(code)) return
    this.#reportRefusal({ by: 'peer', peer: id, remote, code, text, formerCluster: null })
  }

  #reportRefusal(refusal: RefusedServer): void {
    this.counters.refused++
    const known = this.#peers.get(refusal.peer)
    const said = `${refusal.code} ${refusal.text}`
    const isRepeated = known?.lastRefusals[refusal.by] === said
    if (known !== undefined) known.lastRefusals[refusal.by] = said
    this.#events.refused(refusal, isRepeated)
  }
}

interface IncomingConnection {
  readonly connection: ServerConnection
  readonly hello: Hello
  /**
   * The server's address was unknown when it connected, so answers are sent over this connection.
   */
  readonly lacksAddress: boolean
}

/**
 * The connections that other servers have made to this one: the newest for each server and lane.
 * Their hellos are kept, because they are checked again when the expected identities change.
 */
class IncomingConnections {
  readonly #byLane = new Map<string, IncomingConnection>()

  /**
   * Adds a connection, and closes an older one of the same server and lane. Returns a function that
   * removes the connection; that function returns false if the connection was already replaced.
   */
  add(incoming: IncomingConnection): () => boolean {
    const { connection, hello } = incoming
    const { serverId } = hello.from
    const place = `${hello.lane} ${serverId}`
    const before = this.#byLane.get(place)?.connection
    before?.refuse('REPLACED', `server ${serverId} has opened another connection`)
    this.#byLane.set(place, incoming)
    return () => this.#byLane.get(place)?.connection === connection && this.#byLane.delete(place)
  }

  /** Closes the connections of a server's earlier process after a restart. */
  endEarlierProcesses({ serverId, boot }: ServerIdentity): void {
    for (const { connection, hello } of this.from(serverId)) {
      if (hello.from.boot.startId === boot.startId) continue
      connection.refuse('REPLACED', `server ${serverId} has restarted`)
    }
  }

  /** A copy of the list of all connections. */
  get all(): readonly IncomingConnection[] {
    return [...this.#byLane.values()]
  }

  /** Whether the server is connected. Runs for each forwarded request, so it allocates no list. */
  has(serverId: string): boolean {
    for (const { hello } of this.#byLane.values()) {
      if (hello.from.serverId === serverId) return true
    }
    return false
  }

  /** Returns the connections of one server. */
  from(serverId: string): readonly IncomingConnection[] {
    return this.all.filter(({ hello }) => hello.from.serverId === serverId)
  }
}

/**
 * Whether the other end has closed or reset a connection. An error with any other code means that
 * this end has given up, for example after a silence, which does not show that a process has ended.
 */
function isClosedByPeer(error: Error | null): boolean {
  return error === null || !('code' in error) || error.code === 'CONNECTION_LOST'
}

interface OutageEvents {
  /** A peer that was connected has been unreachable for a while. Called once for each outage. */
  lost(id: string, problem: string): void
  /** A peer that was reported as lost is connected again. */
  back(id: string): void
}

/** A shorter outage is not reported: a connection is replaced, or a process restarts quickly. */
const outageMinMs = 2000

/** The minimum outage that is reported for a peer that has announced its restart. */
const restartGraceMs = 60_000

/** Reports each outage of a peer once, however many attempts to connect fail. */
class Outages {
  readonly expected = new Set<string>()
  readonly #timers: Pick<ServerDialer, 'later'>
  readonly #events: OutageEvents
  /** The connection state of each peer that has been connected at some time. */
  readonly #states = new Map<string, 'connected' | 'lost' | { problem: string; cancel(): void }>()

  constructor(timers: Pick<ServerDialer, 'later'>, events: OutageEvents) {
    this.#timers = timers
    this.#events = events
  }

  connected(id: string): void {
    const wasLost = this.#states.get(id) === 'lost'
    this.forget(id)
    this.#states.set(id, 'connected')
    if (wasLost) this.#events.back(id)
  }

  failed(id: string, problem: string): void {
    const state = this.#states.get(id)
    if (typeof state === 'object') state.problem = problem
    if (state !== 'connected') return
    const cancel = this.#timers.later(
      this.expected.delete(id) ? restartGraceMs : outageMinMs,
      () => {
        this.#states.set(id, 'lost')
        this.#events.lost(id, failing.problem)
      },
    )
    const failing = { problem, cancel }
    this.#states.set(id, failing)
  }

  /** Whether the peer's outage is still too short to be reported. */
  isTooShortToReport(id: string): boolean {
    return typeof this.#states.get(id) === 'object'
  }

  forget(id: string): void {
    const state = this.#states.get(id)
    if (typeof state === 'object') state.cancel()
    this.#states.delete(id)
  }
}

function requireName(name: string): void {
  if (isName(name)) return
  throw new OptionError('name', `must have at most ${nameBytesMax} bytes: ${name.slice(0, 40)}…`)
}

function requirePeer({ id, address }: KnownPeer): void {
  requireName(id)
  requireName(address)
  if (address === '' || hostAndPort(address) !== null) return
  throw new OptionError('address', `of ${id} must be host:port; it is '${address}'`)
}
