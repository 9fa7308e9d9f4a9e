/** Injects the faults of ../faults/faults.ts into a simulation of whole servers. */
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import { SimConnections } from '../network/connections.ts'
import type { Link, SimNetwork } from '../network/messages.ts'
import { type CoreFault, Nemesis } from '../world/nemesis.ts'
import type { FaultKind, HostRunKind } from '../world/options.ts'
import type { WorldServer } from './server.ts'
import type { HostWorld } from './world.ts'

/** The definition of a fault, as listed in ../faults/faults.ts. */
export interface Fault extends CoreFault {
  /** The mean time between occurrences, for each kind of whole-server run that has this fault. */
  readonly everyMsOnHosts?: Readonly<Partial<Record<HostRunKind, Milliseconds>>>
  /**
   * Injects the fault in simulations of whole servers, instead of `strike` or `strikeServer`. The
   * server is usually running.
   */
  strikeHost?(nemesis: HostNemesis, server: WorldServer, forMs: Milliseconds): void
}

export class HostNemesis extends Nemesis<WorldServer> {
  declare readonly world: HostWorld
  declare protected readonly faultNamed: (kind: FaultKind) => Fault

  /** Selects a running server if there is one. One time in three it is the last known leader. */
  override victim(): WorldServer {
    const { leader, servers } = this.world
    const active = servers.filter(({ isActive }) => isActive)
    if (leader !== null && active.includes(leader) && this.random.chance(1 / 3)) return leader
    return this.random.pick(active.length > 0 ? active : servers)
  }

  /** Starts a server again after a random time, even if the faults have ended by then. */
  override startLater(server: WorldServer): void {
    const { world } = this
    world.later(this.around(world.options.downMs), () => world.deployment.restart(server))
  }

  protected override strikes(): boolean {
    return true
  }

  protected override strike(kind: FaultKind, forMs: Milliseconds): void {
    const { strikeHost, strikeServer, strike } = this.faultNamed(kind)
    const server = this.victim()
    if (strikeHost !== undefined) strikeHost(this, server, forMs)
    else if (strikeServer === undefined) strike?.(this, forMs)
    else if (server.isActive) strikeServer(this, server, forMs)
  }
}

/** Records a broken connection as an outage of the host that opened it, until it notices. */
export class RecordedConnections extends SimConnections {
  declare readonly world: HostWorld

  override breakLine(line: Parameters<SimConnections['breakLine']>[0]): void {
    const { dialled } = line
    this.world.faults.addOutage(dialled.process.host, 'resets', () => !dialled.isOver)
    super.breakLine(line)
  }
}

/** Cuts and stalls links by blocking connections. TCP delivers their frames afterwards. */
export function blockedLinks(
  world: HostWorld,
): Pick<SimNetwork, 'cut' | 'mend' | 'clog' | 'unclog'> {
  const { connections, serverIds } = world
  const random = world.random.fork('links')
  const namesOf = ({ from, to }: Link) => [serverIds[from], serverIds[to]] as [string, string]
  const cut = (links: readonly Link[]): void => {
    for (const link of links) connections.block(...namesOf(link))
  }
  const mend = (links: readonly Link[]): void => {
    const pairs = new Set(links.map((link) => namesOf(link).join()))
    if (random.chance(0.5)) connections.break((from, to) => pairs.has(`${from},${to}`))
    for (const link of links) connections.unblock(...namesOf(link))
  }
  return { cut, mend, clog: cut, unclog: mend }
}
