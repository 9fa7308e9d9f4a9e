/**
 * An operator, who starts the initial members of a cluster. In runs of the kind `members` the
 * operator also adds, moves and removes servers, in the same steps as `openAdmin`, and lets a
 * server that has lost its data join again. The operator does one thing at a time.
 */

import type { Random } from 'kontiki/internal/base/random.js'
import {
  type ClientCore,
  type MembershipGoal,
  nextMembershipStep,
} from 'kontiki/internal/consensus/client/index.js'
import type { Milliseconds, ServerId } from 'kontiki/internal/consensus/raft/index.js'
import { clusterExistsMarkerName } from 'kontiki/internal/consensus/storage/index.js'
import type {
  AdminAnswer,
  AdminQuestion,
  MembersAnswer,
} from 'kontiki/internal/consensus/wire/index.js'
import { checking } from '../hosts/checks.ts'
import type { WorldServer } from '../hosts/server.ts'
import type { GivenParts } from '../hosts/sim-host.ts'
import type { Deployment, Script } from '../hosts/workload.ts'
import type { HostWorld } from '../hosts/world.ts'

/** How often the operator polls the cluster for its list of members. */
const pollEveryMs: Milliseconds = 100

/** A server that is not a voter after this time is removed, emptied and added again. */
const joinTimeoutMs: Milliseconds = 5000

/** Names and addresses that no server can have. */
const invalidMembers: readonly (readonly [ServerId, string])[] = [
  ['x', 'x:0'],
  ['x', 'garbage'],
  ['x', 'localhost'],
  ['x', '[::1'],
  ['x', 'x:99999'],
  ['x'.repeat(300), 'x:1'],
  ['x', `${'x'.repeat(300)}:1`],
  ['a b', 'x:1'],
  ['a=b', 'x:1'],
  ['\ud800', 'x:1'],
]

export class Operator implements Deployment {
  /** Servers that should be members. */
  readonly wanted: Set<ServerId>
  isBusy = false
  readonly #world: HostWorld
  readonly #client: ClientCore
  readonly #initialMembers: readonly WorldServer[]
  /** The address of each server in the configuration. */
  readonly #configuredAddresses = new Map<ServerId, string>()
  /** Servers that must rejoin only because their join timed out. They still have their data. */
  readonly #timedOutJoiners = new Set<WorldServer>()

  constructor(world: HostWorld) {
    this.#world = world
    this.#client = world.createClient('operator')
    this.#initialMembers = world.servers.slice(0, world.options.size)
    this.wanted = new Set(this.#initialMembers.map(({ id }) => id))
    for (const { id, address } of world.servers) this.#configuredAddresses.set(id, address)
  }

  get members(): WorldServer[] {
    return this.#world.servers.filter(({ id }) => this.wanted.has(id))
  }

  get hasWork(): boolean {
    return this.#world.servers.some((server) => server.mustRejoin || this.#hasMoved(server))
  }

  pickDamageTarget(random: Random): WorldServer | null {
    const { frail, servers, options } = this.#world
    // In `onDisk` runs the members never change, so any minority may be damaged.
    const minority = servers.slice(0, Math.floor((options.size - 1) / 2))
    const server = options.kind === 'onDisk' && minority.length > 0 ? random.pick(minority) : frail
    if (server === null || server.mustRejoin || this.isBusy || this.wanted.size < 3) return null
    return this.wanted.has(server.id) ? server : null
  }

  emptied(server: WorldServer, random: Random): void {
    server.mustRejoin = true
    // In half of the cases, the emptied server restarts with its old command line.
    if (random.chance(0.5)) server.start()
  }

  *bootstrap(): Script {
    const world = this.#world
    const members = this.#initialMembers
    for (const server of members) {
      server.startsBy = 'bootstrap'
      world.later(world.random.between(0, 1000), () => {
        server.start()
        if (members.every(({ lives }) => lives > 0)) world.watch(members)
      })
    }
    yield* world.waitUntil(() => {
      const clusters = members.map(({ running }) => running?.host.member.status().cluster)
      const ids = new Set(
        clusters.map((one) => (one?.standing === 'member' ? one.clusterId : null)),
      )
      world.clusterId = ids.size === 1 ? ([...ids][0] ?? '') : ''
      return world.clusterId === '' ? 'the initial members have not created one cluster' : null
    }, 100)
  }

  /** Returns the server list on a server's command line. */
  addressesFor(server: WorldServer): Map<ServerId, string> {
    const listed = [...this.#initialMembers, ...this.members, server]
    return new Map(listed.map(({ id, address }) => [id, address]))
  }

  parts(server: WorldServer, parts: GivenParts): GivenParts {
    return { ...parts, servers: this.addressesFor(server) }
  }

  restart(server: WorldServer): void {
    // During the bootstrap, this file records only the false claim of an unauthenticated peer.
    if (this.#world.clusterId === '') server.disk.files.delete(clusterExistsMarkerName)
    // Restart even a server whose join timed out: the quorum for its removal may need its vote.
    const mayRun = !server.mustRejoin || this.#timedOutJoiners.has(server)
    if (!server.isUp && mayRun && this.wanted.has(server.id)) server.start()
  }

  /** Restarts a server at a new address, but only while all other members are connected to it. */
  move(server: WorldServer): void {
    const { id, address } = server
    const notices = ({ running }: WorldServer): boolean => {
      const peers = running?.host.member.transport.status ?? []
      return peers.some((peer) => peer.id === id && peer.incoming > 0)
    }
    if (this.isBusy || !server.isUp) return
    if (!this.members.every((one) => one === server || notices(one))) return
    this.#world.nemesis.crash(server, 'kill', 'moves')
    server.address = `${id}:${Number(address.split(':')[1]) + 1}`
    this.#world.marks.hit('server moved to another address')
  }

  begin(): void {
    const world = this.#world
    if (world.options.kind !== 'members') return
    this.work(!world.isHealed)
    world.later(world.random.between(50, 1000), () => this.begin())
  }

  /** Breaks all connections when the faults end, so that all servers repeat their handshakes. */
  heal(): void {
    this.#world.connections.break(() => true)
  }

  pending(): string | null {
    if (this.isBusy || this.hasWork) return 'the operator has not finished'
    const idle = this.members.find(({ id, state }) => !state?.configuration.voters.includes(id))
    return idle === undefined ? null : `${idle.id} does not vote`
  }

  #hasMoved({ id, address }: WorldServer): boolean {
    return this.wanted.has(id) && this.#configuredAddresses.get(id) !== address
  }

  /** Starts the next task, unless one is in progress. */
  work(mayChange: boolean): void {
    if (this.isBusy) return
    const { servers, random } = this.#world
    const lost = servers.find(({ mustRejoin }) => mustRejoin)
    const moved = servers.find((server) => this.#hasMoved(server))
    if (lost !== undefined) this.#rejoin(lost)
    else if (moved !== undefined) this.#updateAddress(moved)
    else if (mayChange) this.#changeMembership(random.pick(servers))
  }

  #changeMembership(server: WorldServer): void {
    const { random, marks, frail } = this.#world
    // The server whose disk may lose data must stay a minority of the voters.
    const keepsFrail = frail !== null && frail.id !== server.id && this.wanted.has(frail.id)
    if (random.chance(0.3)) this.#requestInvalidMember()
    else if (!this.wanted.has(server.id)) this.#addServer(server)
    else if (this.wanted.size > (keepsFrail ? 3 : 1)) {
      this.#pursueGoal({ kind: 'remove', id: server.id }, () => {
        this.wanted.delete(server.id)
        server.empty()
        marks.hit('member removed and its directory emptied')
      })
    }
  }

  #rejoin(server: WorldServer): void {
    const { id } = server
    this.#pursueGoal({ kind: 'remove', id }, () => {
      server.empty()
      server.mustRejoin = false
      this.#timedOutJoiners.delete(server)
      this.#addServer(server)
      this.#world.marks.hit('server without its data joined again')
    })
  }

  #updateAddress({ id, address }: WorldServer): void {
    this.#configuredAddresses.set(id, address)
    this.#pursueGoal({ kind: 'update', id, address }, () => {})
  }

  #addServer(server: WorldServer): void {
    const { id, address } = server
    this.wanted.add(id)
    this.#configuredAddresses.set(id, address)
    if (!server.isUp) {
      server.startsBy = 'join'
      // The server starts either before or after the request that adds it.
      const delayMs = this.#world.random.pick([0, 20, 200])
      this.#world.later(delayMs, () => this.restart(server))
    }
    const deadline = this.#world.now + joinTimeoutMs
    const givesUp = (): boolean => {
      // The join can hang if the name was in use, or the members expect the old incarnation.
      if (this.#world.now > deadline && !server.mustRejoin) {
        server.mustRejoin = true
        this.#timedOutJoiners.add(server)
      }
      return server.mustRejoin
    }
    this.#pursueGoal({ kind: 'add', id, address, votes: true }, () => {}, givesUp)
  }

  /** Asks to add a member with an invalid name or address. The leader must refuse. */
  #requestInvalidMember(): void {
    const [id, address] = this.#world.random.pick(invalidMembers)
    this.#callAdmin({ kind: 'members' }, (view) => {
      if (view?.kind !== 'members' || !view.isSettled) return
      this.#callAdmin(addLearnerRequest(view, id, address), (answer) => {
        if (answer?.kind === 'refused') this.#world.marks.hit('impossible member refused')
        checking('an invalid member is refused', answer !== null)
        if (answer?.kind !== 'changed') return
        const what = `${JSON.stringify(id).slice(0, 20)} at ${JSON.stringify(address).slice(0, 20)}`
        this.#world.fail('strangers stay outside', `${view.leaderId} adds ${what}`)
      })
    })
  }

  /** Requests membership changes until `goal` is reached, or `givesUp` returns true. */
  #pursueGoal(goal: MembershipGoal, done: () => void, givesUp: () => boolean = () => false): void {
    this.isBusy = true
    this.#world.tell(`the operator begins: ${JSON.stringify(goal)}`)
    const again = (): void => {
      if (givesUp()) this.isBusy = false
      else this.#world.later(pollEveryMs, () => this.#callAdmin({ kind: 'members' }, takeStep))
    }
    const takeStep = (view: AdminAnswer | null): void => {
      const step = view?.kind === 'members' ? nextMembershipStep(goal, view, false) : null
      if (step?.kind === 'change') this.#callAdmin(step.question, again)
      else if (step?.kind === 'transfer') this.#callAdmin({ kind: 'transfer', to: step.to }, again)
      else if (step?.kind === 'done') {
        this.isBusy = false
        this.#world.tell(`the operator is done: ${JSON.stringify(goal)}`)
        done()
      } else again()
    }
    this.#callAdmin({ kind: 'members' }, takeStep)
  }

  #callAdmin(question: AdminQuestion, then: (answer: AdminAnswer | null) => void): void {
    this.#client.call('admin', { json: JSON.stringify(question) }, {}, (result) => {
      then(result.error === null ? (JSON.parse(result.json) as AdminAnswer) : null)
    })
  }
}

function addLearnerRequest(view: MembersAnswer, id: ServerId, address: string): AdminQuestion {
  const { index, members } = view
  const idsOf = (part: string): ServerId[] => {
    return members.filter((member) => member.part === part).map((member) => member.id)
  }
  return {
    kind: 'change',
    basedOn: index,
    voters: idsOf('voter'),
    learners: [...idsOf('learner'), id],
    addresses: { [id]: address },
    force: true,
  }
}
