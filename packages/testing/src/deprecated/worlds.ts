/** Adds the deprecated properties of `RunResult.members`, `discovery` and `onDisk`. */
import type { ServerId } from 'kontiki/internal/raft'
import {
  Damage,
  DiscoveryChecks,
  type HostWorld,
  Operator,
  Platform,
  type WorldServer,
} from '../sim/index.ts'

/** How long a server counts as disturbed after a fault. */
const formerGraceMs = 8000

/** @deprecated Ask `faults` of the world. These fields describe the end of the run. */
export interface FormerServer extends WorldServer {
  isDamaged: boolean
  readonly isDisturbed: boolean
  cuts: number
  databaseDamagedUntil: number
  disturb(forMs?: number): void
}

/** @deprecated Use `options` and `workloads`. */
export interface FormerWorld extends HostWorld, Pick<HostWorld['options'], 'raft' | 'snapshots'> {
  readonly servers: readonly FormerServer[]
  /** Fails the run if a command is reported at two indexes. */
  executed(serial: number, index: number): void
  until(pending: () => string | null, everyMs?: number): void
  recover(after: string): void
}

export interface MembersWorld extends FormerWorld {
  readonly operator: Operator & { excuses(server: WorldServer, error: Error): boolean }
  readonly isFounded: boolean
  addressesFor(server: WorldServer): ReadonlyMap<ServerId, string>
  restart(server: WorldServer): void
  start(server: WorldServer): void
  damage(server: WorldServer): void
}

export interface DiscoveryWorld
  extends FormerWorld,
    Pick<Platform, 'size' | 'replaceAfterMs' | 'names'>,
    Pick<DiscoveryChecks, 'settles'> {
  readonly instances: readonly FormerServer[]
}

function asFormerServer(world: HostWorld, server: WorldServer): FormerServer {
  const [{ faults }, { name }] = [world, server]
  const disturb = (forMs = 0): void => {
    const endMs = world.now + forMs
    faults.addOutage(name, 'disturbance', () => world.now < endMs)
  }
  return Object.assign(server, {
    isDamaged: faults.mayHaveLostData(name),
    isDisturbed: !server.isActive || world.now <= faults.healthySince(name) + formerGraceMs,
    cuts: ['partitions', 'oneWayCuts'].filter((kind) => faults.has(name, kind, Infinity)).length,
    // These runs have no database.
    databaseDamagedUntil: -Infinity,
    disturb,
  })
}

export function asFormerWorld(world: HostWorld): FormerWorld {
  const { raft, snapshots } = world.options
  const indexes = new Map<number, number>()
  const executed = (serial: number, index: number): void => {
    const before = indexes.get(serial) ?? index
    indexes.set(serial, before)
    if (before === index) return
    world.fail('exactly once', `command ${serial} is executed at ${before} and at ${index}`)
  }
  const until: FormerWorld['until'] = (...goal) => world.play(world.waitUntil(...goal))
  const recover = (after: string): void => world.play(world.waitForRecovery(after))
  const servers = world.servers.map((server) => asFormerServer(world, server))
  return Object.assign(world, { servers, raft, snapshots, executed, until, recover })
}

export function asMembersWorld(world: HostWorld): MembersWorld {
  const operator = world.workload(Operator) as Operator
  const excuses = (_: WorldServer, error: Error): boolean =>
    world.clusterId === '' && error.name === 'SecondClusterError'
  return Object.assign(asFormerWorld(world), {
    operator: Object.assign(operator, { excuses }),
    isFounded: world.clusterId !== '',
    addressesFor: (server: WorldServer) => operator.addressesFor(server),
    restart: (server: WorldServer) => world.nemesis.crash(server, 'kill', 'kills'),
    start: (server: WorldServer) => operator.restart(server),
    damage: (server: WorldServer) => world.workload(Damage)?.flipBits(server),
  })
}

export function asDiscoveryWorld(world: HostWorld): DiscoveryWorld {
  const { size, replaceAfterMs, names } = world.workload(Platform) as Platform
  const former = asFormerWorld(world)
  const checks = world.workload(DiscoveryChecks) as DiscoveryChecks
  const settles = checks.settles.bind(checks)
  return Object.assign(former, { size, replaceAfterMs, names, instances: former.servers, settles })
}
