/**
 * Instances with several workers that share one member. Workers take over, stop together, and are
 * reloaded with a new version. Each command is applied once, the last process of a host hands over
 * the seat, and no version becomes active that a worker of a member lacks.
 */
import type { Random } from 'kontiki/internal/base/random.js'
import type { HostPlan } from 'kontiki/internal/host'
import { serversOf } from 'kontiki/internal/raft'
import { Platform } from '../discovery/platform.ts'
import type { CrashKind } from '../disk/disk.ts'
import type { Fault } from '../hosts/nemesis.ts'
import type { WorldServer } from '../hosts/server.ts'
import type { RunningHost } from '../hosts/sim-host.ts'
import type { Script, Workload } from '../hosts/workload.ts'
import type { HostWorld } from '../hosts/world.ts'
import { activeVersion } from './ledger.ts'
import { SharedHost } from './workers-host.ts'

export const workerFaults: readonly Fault[] = [
  {
    name: 'takeovers',
    description: 'the process that runs a member ends, and another worker takes over',
    everyMsOnHosts: { discovery: 4000 },
    strikeHost: ({ world }, server) => world.workload(SharedMembers)?.takeOver(server),
  },
  {
    name: 'workerStops',
    description: 'all workers of an instance get SIGTERM together',
    everyMsOnHosts: { discovery: 8000 },
    strikeHost: ({ world }, server) => world.workload(SharedMembers)?.stopWorkers(server),
  },
]

export class SharedMembers implements Workload {
  readonly #world: HostWorld
  readonly #random: Random
  readonly #hosts: Map<WorldServer, SharedHost>
  /** The members that had old workers when the upgrade began; null before the upgrade. */
  #reloaded: readonly SharedHost[] | null = null

  constructor(world: HostWorld) {
    this.#world = world
    this.#random = world.random.fork('workers')
    const chance = this.#random.pick([0, 0.5, 1])
    const shared = world.servers.filter(() => this.#random.chance(chance))
    this.#hosts = new Map(shared.map((one) => [one, new SharedHost(world, one, this.#random)]))
  }

  plan(server: WorldServer, plan: HostPlan): HostPlan {
    if (server.version === 2 && this.#reloaded === null) this.#reload()
    server.version = this.#hosts.get(server)?.holder?.version ?? server.version
    return plan
  }

  started(server: WorldServer): void {
    const host = this.#hosts.get(server)
    if (host === undefined) return
    host.started(server.running as RunningHost)
    this.#world.later(this.#random.between(0, 500), () => {
      while (server.isActive && !host.isStopping && host.workers.size < 2) this.#addWorker(host)
    })
  }

  ended(server: WorldServer, kind: CrashKind): void {
    this.#hosts.get(server)?.ended(kind)
  }

  afterTurn(server: WorldServer): void {
    const world = this.#world
    if (!this.#reloaded?.length || activeVersion(world, server) < 2) return
    for (const host of this.#reloaded.filter((one) => this.#isMember(one.server))) {
      if (![...host.workers].some((one) => one.version === 1 && !one.isLeaving)) continue
      const worker = `a worker of ${host.server.id} has version 1`
      world.fail('promises are kept', `version 2 is active, but ${worker}`)
    }
    this.#reloaded = []
  }

  pending(): string | null {
    for (const { server, workers, isStopping } of this.#hosts.values()) {
      if (isStopping) return `the workers of ${server.id} do not finish closing`
      const waits = [...workers].some(
        ({ answeredFrom }) => answeredFrom < this.#world.recoveringSince,
      )
      if (waits) return `a worker of ${server.id} gets no answer`
    }
    return null
  }

  /** Scales up and down again. A learner must have the seat when the last worker has ended. */
  *afterRecovery(): Script {
    const world = this.#world
    const platform = world.workload(Platform) as Platform
    const voters = () => world.checkers?.committedConfiguration().voters ?? []
    const host = [...this.#hosts.values()].find((one) => {
      return one.isShared && voters().includes(one.server.id)
    })
    if (host === undefined || platform.unused.length <= platform.size + 1) return
    const { server } = host
    platform.add()
    yield* world.waitForRecovery('a new instance')
    if (world.isOver || !host.isShared) return
    host.stopAll(this.#random.pick([1, 20, 300]), () => platform.destroy(server, 'kill'))
    yield* world.waitUntil(() =>
      server.isRetired ? null : `the workers of ${server.id} do not close`,
    )
    if (voters().includes(server.id))
      world.fail('seats are kept', `${server.id} took its seat along`)
    yield* world.waitForRecovery('the stop of all workers')
  }

  takeOver(server: WorldServer): void {
    const host = this.#hosts.get(server)
    if (host?.isShared !== true) return
    const how = this.#random.pick(['close', 'kill'] as const)
    this.#world.nemesis.note('takeovers', server.place, `loses the process of its member (${how})`)
    host.endHolder(how)
  }

  stopWorkers(server: WorldServer): void {
    const { nemesis } = this.#world
    const host = this.#hosts.get(server)
    if (host?.isShared !== true) return
    nemesis.note('workerStops', server.place, 'all workers get SIGTERM')
    host.stopAll(this.#random.pick([1, 20, 300]), () => nemesis.startLater(server))
  }

  #addWorker(host: SharedHost): void {
    const world = this.#world
    if (this.#reloaded !== null) return void host.addWorker(2)
    // A worker of an earlier release holds up all activations, until the upgrade replaces it.
    const mayBeSilent = world.options.hasUpgrade && activeVersion(world, host.server) === 1
    host.addWorker(1, !(mayBeSilent && this.#random.chance(0.3)))
  }

  /** On each host, a new worker replaces the holder. The old workers stop some seconds later. */
  #reload(): void {
    const world = this.#world
    const hosts = [...this.#hosts.values()].filter(({ workers }) => workers.size > 0)
    this.#reloaded = hosts.filter((host) => host.isShared && this.#isMember(host.server))
    for (const host of hosts) {
      const old = [...host.workers]
      if (host.isShared) {
        host.addWorker(2)
        world.later(10, () => host.isShared && host.endHolder('close'))
      }
      for (const one of old) world.later(this.#random.between(500, 8000), () => host.stop(one))
    }
  }

  #isMember({ id }: WorldServer): boolean {
    const { checkers } = this.#world
    return checkers !== null && serversOf(checkers.committedConfiguration()).includes(id)
  }
}
