/**
 * Slow links and silent connections. During the other faults, some hosts have little bandwidth.
 * After the recovery, some runs check that slowness alone causes no election: either a large write
 * over slow links, or a pause of the leader that is shorter than the election timeout. Finally, the
 * leader's host is suspended.
 */

import { utf8Encode } from 'kontiki/internal/base/bytes.js'
import type { ClientCore } from 'kontiki/internal/consensus/client/index.js'
import type {
  Message,
  Milliseconds,
  ServerId,
  Term,
} from 'kontiki/internal/consensus/raft/index.js'
import {
  defaultRange,
  encodeStoreRequest,
  type StoreCommand,
  type StoreQuery,
} from 'kontiki/internal/store/machine/index.js'
import { checking } from '../hosts/checks.ts'
import type { WorldServer } from '../hosts/server.ts'
import { type Script, type Workload, WorldPart } from '../hosts/workload.ts'
import type { Bandwidth } from '../network/uplink.ts'
import { StoreClients } from '../workloads/store.ts'

type Request = StoreCommand | StoreQuery

/** Link speeds in bytes per millisecond: 1, 2 and 8 Mbit/s. */
const speedsBytesPerMs = [125, 250, 1000]

/** The minimum size of the large value. All other commands are far smaller. */
const largeBytesMin = 100_000

/** The time allowed for round trips and disks, in addition to the transmission time. */
const slackMs: Milliseconds = 1000

export class SlowLinks extends WorldPart implements Workload {
  readonly #random = this.world.random.fork('slow links')
  /** How often the large entry was sent to each follower. */
  readonly #sendCounts = new Map<ServerId, number>()
  #callCount = 0

  begin(): void {
    const { servers, connections } = this.world
    for (const { name } of servers) {
      if (this.#random.chance(0.2)) connections.limit(name, this.#drawBandwidth())
    }
  }

  sent(message: Message): void {
    if (message.kind !== 'appendEntriesRequest') return
    if (message.entries.every(({ command }) => command.length < largeBytesMin)) return
    this.#sendCounts.set(message.to, (this.#sendCounts.get(message.to) ?? 0) + 1)
  }

  *afterRecovery(): Script {
    if (this.world.deployment.members.length < 2) return
    if (this.#random.chance(0.7)) yield* this.#writeLargeValue()
    else if (this.#random.chance(0.5)) yield* this.#pauseLeader()
    yield* this.#suspendLeader()
  }

  #drawBandwidth(): Bandwidth {
    return {
      bytesPerMs: this.#random.pick(speedsBytesPerMs),
      hasSharedQueues: this.#random.chance(0.3),
    }
  }

  *#writeLargeValue(): Script {
    const { world } = this
    const options = { attemptTimeoutMs: 500, timeoutMs: Number.POSITIVE_INFINITY }
    const [writer, reader] = [world.createClient('w', options), world.createClient('r', options)]
    const { leader, followers, term } = yield* this.#awaitCommonLeader()
    // Make a small write with each client, so that both have found the leader.
    for (const client of [writer, reader]) yield* this.#call('a small write', client, putOfSize(1))
    const bandwidth = this.#drawBandwidth()
    const hosts = ['w', leader.name, ...followers.map(({ name }) => name)]
    for (const host of hosts) world.connections.limit(host, bandwidth)
    const bytes = largeBytesMin + Math.round(bandwidth.bytesPerMs * this.#random.between(0, 400))
    const absent = followers.length > 1 && this.#random.chance(0.4) ? followers[0] : undefined
    absent?.crash('kill')
    world.tell(`a value of ${bytes} bytes is written over ${JSON.stringify(bandwidth)}`)

    const limitMs = (1.5 * hosts.length * bytes) / bandwidth.bytesPerMs + slackMs
    const written = this.#call('a large write', writer, putOfSize(bytes), limitMs)
    yield* world.waitUntil(() =>
      this.#sendCounts.size > 0 ? null : 'a large write does not reach the leader',
    )
    if (checking('a read overtakes a large write', !bandwidth.hasSharedQueues)) {
      yield* this.#call('a read beside a large write', reader, smallRead, slackMs / 2)
    }
    checking('a large write takes only its transmission time')
    yield* written
    // An earlier fault may have restarted the absent server already.
    if (absent?.isUp === false) absent.start()
    yield* world.waitForRecovery('a large write on slow links')

    const copies = Math.max(...this.#sendCounts.values())
    if (copies > 3) world.fail('liveness', `a follower was sent a large entry ${copies} times`)
    this.#requireNoElectionAfter(term, 'slow links')
    for (const host of hosts) world.connections.limit(host, null)
    world.marks.hit('large write committed over slow links')
  }

  /** Pauses the leader until its connections time out, and checks that no election follows. */
  *#pauseLeader(): Script {
    const { world } = this
    if (world.options.raft.adaptiveTimeoutMaxMs == null) return
    // Pause all servers first, so that their adaptive election timeouts grow.
    for (let count = 0; count < 3; count++)
      yield* this.#pauseServers(world.deployment.members, 2000)
    const { leader, followers, term } = yield* this.#awaitCommonLeader()
    const timeouts = followers.map(({ state }) => state?.options.electionTimeoutMinMs ?? 0)
    const forMs = 0.85 * Math.min(...timeouts)
    if (forMs < 4000) return
    yield* this.#pauseServers([leader], forMs)
    this.#requireNoElectionAfter(
      term,
      `a pause of ${Math.round(forMs)} ms, below the election timeout,`,
    )
    world.marks.hit('leader kept through a pause that closed its connections')
  }

  /** Lets the leader's clock miss a minute. A read by lease must then wait for the followers. */
  *#suspendLeader(): Script {
    const { leader, followers } = yield* this.#awaitCommonLeader()
    if (leader.running === null || leader.state?.configuration.voters.length === 1) return
    checking('a suspended leader has no lease')
    leader.running.process.missedMs += 60_000
    const read = encodeStoreRequest(smallRead)
    leader.running.host.client.query(read, { consistency: 'lease' }, ({ error }) => {
      if (error === null && followers.every(({ isPaused }) => isPaused))
        this.world.fail('linearizability', `${leader.id} uses a lease from before its suspension`)
    })
    yield* this.#pauseServers(followers, 20)
  }

  *#pauseServers(servers: readonly WorldServer[], forMs: Milliseconds): Script {
    const { world } = this
    for (const server of servers) server.pause()
    yield* world.wait(forMs)
    for (const server of servers) server.unpause()
    yield* world.wait(500)
  }

  /** Waits until all members follow one leader, and have noticed their broken connections. */
  *#awaitCommonLeader(): Script<{ leader: WorldServer; followers: WorldServer[]; term: Term }> {
    const { world } = this
    const { members } = world.deployment
    const follows = ({ state }: WorldServer): boolean =>
      state?.role.kind === 'follower' && state.role.leaderId === world.leader?.id
    const isSettled = (): boolean =>
      !members.some(({ name }) => world.faults.has(name, 'resets')) &&
      members.filter(follows).length === members.length - 1
    yield* world.waitUntil(() => (isSettled() ? null : 'the members follow no common leader'))
    const leader = world.leader as WorldServer
    return { leader, followers: members.filter(follows), term: leader.state?.currentTerm ?? 0 }
  }

  /** Begins a call that must succeed in time. The returned script waits for its result. */
  #call(what: string, client: ClientCore, request: Request, limitMs = Infinity): Script {
    const { world } = this
    const began = world.now
    let pending: string | null = `${what} is not answered`
    world.workload(StoreClients)?.call(`link${++this.#callCount}`, client, request, ({ error }) => {
      pending = null
      const ms = Math.round(world.now - began)
      if (error !== null) world.fail('liveness', `${what} failed: ${error.message}`)
      if (ms > limitMs) world.fail('liveness', `${what} took ${ms} ms, above ${limitMs.toFixed(0)}`)
    })
    return world.waitUntil(() => pending)
  }

  #requireNoElectionAfter(term: Term, cause: string): void {
    const { deployment } = this.world
    // A damaged member raises its term when it begins a rebuild. That is not an election.
    if (deployment.members.some(({ state }) => (state?.rebuildTerm ?? 0) > term)) return
    checking('slowness causes no election')
    if (deployment.members.every(({ state }) => (state?.currentTerm ?? 0) <= term)) return
    this.world.fail('liveness', `${cause} caused an election after term ${term}`)
  }
}

function putOfSize(bytes: number): StoreCommand {
  const [key, value] = [utf8Encode('large'), new Uint8Array(bytes)]
  return { kind: 'put', key, value, leaseId: 0n, withPrevious: false }
}

const smallRead: StoreQuery = { ...defaultRange, keys: { kind: 'key', key: utf8Encode('k1') } }
