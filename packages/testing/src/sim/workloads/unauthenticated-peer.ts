/**
 * A process that is not a member of the cluster but tries to participate. It connects under
 * invented names and those of members, with no cluster id or a wrong one. If a server accepts it,
 * it sends invented entries, votes and terms. It never has the cluster's real id. Leaders also get
 * invented responses about snapshots.
 */

import type { Random } from 'kontiki/internal/base/random.js'
import {
  type Hello,
  noBoot,
  type ServerConnection,
  type ServerIdentity,
} from 'kontiki/internal/consensus/ports/index.js'
import {
  emptyConfiguration,
  entry,
  incarnationOf,
  installSnapshotResponse,
  type Message,
  type Milliseconds,
  type ServerId,
} from 'kontiki/internal/consensus/raft/index.js'
import { encodeMessage } from 'kontiki/internal/consensus/wire/index.js'
import { checking } from '../hosts/checks.ts'
import type { WorldServer } from '../hosts/server.ts'
import type { Workload } from '../hosts/workload.ts'
import type { HostWorld } from '../hosts/world.ts'
import { ClusterProcess } from '../time/process.ts'

const connectEveryMs: Milliseconds = 150
/** How long the peer disturbs the servers' bootstrap before it lets them finish. */
const bootstrapDisturbanceMs: Milliseconds = 1000

const peerAddress = 'stranger:1'

export class UnauthenticatedPeer implements Workload {
  readonly #world: HostWorld
  readonly #random: Random
  readonly #process: ClusterProcess

  constructor(world: HostWorld) {
    this.#world = world
    this.#random = world.random.fork('stranger')
    this.#process = new ClusterProcess(world, 'stranger', 1)
    const dialled = (hello: Hello): never => {
      const what = `${hello.from.serverId} connects to an unauthenticated peer: ${hello.to}`
      world.fail('strangers stay outside', what)
      throw new Error(what)
    }
    const clients = (): { frame(): void; closed(): void } => ({ frame() {}, closed() {} })
    const listener = world.lines.listener('stranger', (_, hello) => dialled(hello), clients)
    world.connections.listen(peerAddress, this.#process, listener)
    this.#connectLater()
  }

  /** Sometimes forges a response to a snapshot chunk. Its matchIndex is 0 or far too high. */
  sent(request: Message): void {
    const random = this.#random
    if (request.kind !== 'installSnapshotRequest' || !random.chance(0.02)) return
    const { size } = request.snapshot
    const bytesStored = random.pick([0, 1, size - 1, size, size + 1, 2 ** 40])
    const matchIndex = random.pick([0, 0, 2 ** 40])
    const bytes = encodeMessage(
      installSnapshotResponse(request, request.term, bytesStored, matchIndex),
    )
    this.#world.marks.hit('invented answer about a snapshot')
    const leader = this.#world.server(request.from)?.running
    leader?.process.after(random.between(0, 5), () => {
      leader.host.member.replica?.receive(bytes, request.to)
    })
  }

  /** The servers to connect to. Discovery runs use only running ones, because many never start. */
  get #targetServers(): readonly WorldServer[] {
    const { options, running, servers } = this.#world
    return options.kind === 'discovery' && running.length > 0 ? running : servers
  }

  get #isBootstrapped(): boolean {
    return this.#world.clusterId !== ''
  }

  /**
   * Connects repeatedly until the end of the run. After `bootstrapDisturbanceMs` it pauses until
   * the servers have created their cluster.
   */
  #connectLater(): void {
    const world = this.#world
    const pauseMs = this.#isBootstrapped ? connectEveryMs : connectEveryMs / 5
    world.later(this.#random.between(0, 2 * pauseMs), () => {
      if (this.#isBootstrapped || world.now < bootstrapDisturbanceMs)
        this.#connect(this.#random.pick(this.#targetServers))
      this.#connectLater()
    })
  }

  #connect(server: WorldServer): void {
    const from = this.#drawIdentity(server)
    const hello: Hello = {
      kind: 'hello',
      lane: this.#random.pick(['normal', 'bulk']),
      from,
      address: this.#random.pick([peerAddress, peerAddress, '', 'garbage', server.address]),
      to: server.id,
      toIncarnation: this.#random.pick([0, server.incarnation, 7]),
    }
    const { running, name } = server
    if (!this.#isBootstrapped)
      this.#world.faults.addOutage(name, 'falseClaims', () => !this.#isBootstrapped)
    const mustRefuse =
      server.state?.wasMember === true && (from.clusterId !== '' || from.serverId.startsWith('x'))
    const dialer = this.#world.lines.dialer(this.#process)
    const connection = dialer.connectToServer(server.address, hello, {
      answered: (answer) => {
        const applies = mustRefuse && server.running === running
        if (checking('an unauthenticated peer is refused', applies) && answer?.kind === 'welcome')
          this.#world.fail('strangers stay outside', `${name} accepts ${JSON.stringify(from)}`)
        if (answer?.kind === 'refusal') this.#world.marks.hit('stranger refused')
        if (answer?.kind === 'welcome') this.#sendForgeries(connection, from.serverId, server.id)
      },
      frame: () => {},
      closed: () => {},
    })
  }

  /**
   * Draws the identity that the peer claims: an invented name, or that of a voter whose incarnation
   * the target server has recorded. Other voters are left out, because the server cannot
   * distinguish them from this peer while they are being added. During the bootstrap, all names are
   * used.
   */
  #drawIdentity({ state }: WorldServer): ServerIdentity {
    const random = this.#random
    const configuration = state?.configuration ?? emptyConfiguration
    const known = this.#isBootstrapped
      ? configuration.voters.filter((id) => incarnationOf(configuration, id) !== null)
      : this.#world.serverIds
    return {
      clusterId: random.pick(['', '', 'foreign']),
      serverId: random.pick(['x', `x${random.integer(1, 1e6)}`, ...known]),
      incarnation: random.pick([0, 0, random.integer(1, 1e9)]),
      standing: random.pick(['member', 'founding', 'joining']),
      founders: random.pick(['', '', 's1', 's1, x']),
      committedConfigurationIndex: random.pick([0, 1e9]),
      isCurrentMember: random.chance(0.5),
      boot: random.chance(0.5) ? noBoot : { ...noBoot, start: random.integer(1, 9), startId: 1 },
    }
  }

  #sendForgeries(connection: ServerConnection, from: ServerId, to: ServerId): void {
    this.#world.tell(`${to} accepts an unauthenticated peer as ${from}`)
    if (!this.#isBootstrapped) {
      this.#world.marks.hit('stranger accepted while the cluster was created')
    }
    for (let count = this.#random.integer(1, 5); count > 0; count--) {
      connection.send(encodeMessage(this.#drawMessage(from, to)))
    }
    connection.send(Uint8Array.from({ length: 50 }, () => this.#random.integer(0, 255)))
    if (this.#random.chance(0.5)) this.#world.later(connectEveryMs, () => connection.close())
  }

  #drawMessage(from: ServerId, to: ServerId): Message {
    const random = this.#random
    const state = this.#world.server(to)?.state ?? null
    const term = (state?.currentTerm ?? 0) + random.pick([0, 1, 5, 2 ** 20, 2 ** 32]) || 1
    const header = { from, to, term, requestId: random.integer(1, 1e6) }
    const { lastIndex = 0, lastTerm = 0 } = state?.log ?? {}
    if (random.chance(0.3)) {
      const last = { lastLogIndex: lastIndex, lastLogTerm: lastTerm }
      return { kind: 'requestVoteRequest', ...header, ...last, isTransfer: random.chance(0.5) }
    }
    return {
      kind: 'appendEntriesRequest',
      ...header,
      prevLogIndex: lastIndex,
      prevLogTerm: lastTerm,
      entries: [entry(lastIndex + 1, term, 'command', Uint8Array.of(0, 0, 0, 0, 9))],
      leaderCommit: random.pick([0, lastIndex + 1]),
    }
  }
}
