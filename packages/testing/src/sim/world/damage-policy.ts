/**
 * The damage policy: which faults may strike which server, so that the cluster can always survive.
 * All rules are here.
 *
 * 1. Crashes, pauses, clock faults, network faults, failing, slow, hung and full disks, and lost or
 *    torn unsynced writes may strike every server, and all at once. Raft then does not promise
 *    progress, but still promises safety.
 * 2. Faults that make a disk lose acknowledged data (a lost disk, a disk that reports syncs it does
 *    not do, a flipped bit) break Raft's requirement of stable storage (Figure 3.1). They strike
 *    only the frail servers, a minority drawn before the run, so that one good copy of everything
 *    survives.
 * 3. A server that has lost data may not return under its name, because it could vote twice. A lost
 *    disk stays down. A damaged server returns only if its storage finds no damage and holds
 *    everything that it had acknowledged. If only bits have flipped and the storage detects it, the
 *    server may also start with an empty log and be rebuilt from the others. Otherwise it is
 *    retired, which means down for good. It may still return with an empty directory under a new
 *    incarnation, because its answers then do not count.
 * 4. The quorum that is healed at the end is drawn from servers that were never damaged.
 * 5. If the configuration changes, only initial members are frail, and no change is requested that
 *    would make half or more of the voters frail.
 */
import type { Random } from 'kontiki/internal/base/random.js'
import type { Configuration, ServerId } from 'kontiki/internal/consensus/raft/index.js'
import { isQuorum } from '../checkers/index.ts'
import { places } from '../network/topology.ts'
import type { SimServer } from './machine.ts'
import type { World } from './world.ts'

export class DamagePolicy {
  /** Servers whose disks may lose acknowledged data. */
  readonly frail: readonly number[]
  readonly #world: World

  /** The initial voters are the first servers of the cluster. */
  constructor(world: World, random: Random) {
    const { founders } = world.options
    const frailMax = Math.ceil(founders / 2) - 1
    const frail = random.shuffle(places(founders)).slice(0, random.integer(0, frailMax))
    this.frail = frail.sort((a, b) => a - b)
    this.#world = world
  }

  /** Adds damage to the record of faults. It lasts until the data directory is emptied. */
  damage(place: number, kind: string = 'bitFlips'): void {
    const server = this.#world.servers[place] as SimServer
    const { id, incarnation } = server
    this.#world.faults.addDamage(id, kind, () => server.incarnation === incarnation)
  }

  isDamaged(place: number): boolean {
    return this.#world.faults.mayHaveLostData(this.#world.serverIds[place] as ServerId)
  }

  recordFalseSyncs(place: number): void {
    this.damage(place, 'lyingDisks')
  }

  mayBeRebuilt(place: number): boolean {
    const { faults, serverIds } = this.#world
    return this.isDamaged(place) && !faults.has(serverIds[place] as ServerId, 'lyingDisks')
  }
}

// Selects the servers to heal for the liveness phase. After configuration changes, a majority of
// all servers is not enough: they must include a quorum of every configuration that may be in use.

/** Draws the servers to heal: at least a quorum, without the server `without` if possible. */
export function drawHealedServers(
  world: World,
  random: Random,
  without: SimServer | null,
): SimServer[] {
  const { servers, faults, checkers } = world
  const sound = servers.filter(({ id, isEmptied }) => !faults.mayHaveLostData(id) && !isEmptied)
  const possible = checkers.possibleConfigurations()
  const canGoOn = (some: SimServer[]): boolean => possible.every((one) => formsQuorum(some, one))
  const most = sound.filter((server) => server !== without)
  const healed: SimServer[] = []
  for (const server of random.shuffle(canGoOn(most) ? most : sound)) {
    if (canGoOn(healed) && random.chance(0.5)) break
    healed.push(server)
  }
  return healed.sort((a, b) => a.place - b.place)
}

export function formsQuorum(servers: readonly SimServer[], configuration: Configuration): boolean {
  return isQuorum(configuration, new Set<ServerId>(servers.map(({ id }) => id)))
}
