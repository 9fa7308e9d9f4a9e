/** Keeps the transport's peers in step with the configurations, and checks their addresses. */
import { isInvitation } from '../../base/invitation.ts'
import { hostAndPort, isName, nameBytesMax, quoted } from '../../base/server-address.ts'
import {
  type Configuration,
  incarnationOf,
  type RaftState,
  serversOf,
} from '../../consensus/raft/index.ts'
import type { MemberParts } from './parts.ts'
import type { PeerAddresses } from './peer-addresses.ts'
import { defaultBackoff, type PeerTransport } from './peer-transport.ts'
import type { MemberPhase } from './phase.ts'

/** The wait before an address counts as unreachable. It allows several attempts to connect. */
const reachTimeoutMs = 3 * defaultBackoff.backoffMaxMs

export class ConfiguredPeers {
  readonly #parts: MemberParts
  readonly #phase: MemberPhase
  readonly #transport: PeerTransport
  readonly #addresses: PeerAddresses
  /** Members with an invalid name or address, each with a line for the operator. */
  #invalidMembers: ReadonlyMap<string, string> = new Map()
  /** For each member that may have moved: the function that cancels the check of its address. */
  readonly #moveChecks = new Map<string, () => void>()

  constructor(
    parts: MemberParts,
    phase: MemberPhase,
    transport: PeerTransport,
    addresses: PeerAddresses,
  ) {
    this.#parts = parts
    this.#phase = phase
    this.#transport = transport
    this.#addresses = addresses
  }

  /** Describes each member to which no connection is possible. */
  get problems(): Iterable<string> {
    return this.#invalidMembers.values()
  }

  /**
   * Updates the peers after a change of the configurations. The peers are the servers of the newest
   * configuration, committed or not, and those that the operator listed. The servers of the
   * previous configuration stay peers too, because they may have to learn that they were removed.
   * If several configurations arrived at once, only the last two count. This function never throws,
   * whatever a configuration contains.
   */
  adopt({ newest, previous }: RaftState['configurations']): void {
    const members = new Set(
      serversOf(newest).filter((id) => id !== this.#parts.plan.id && isName(id)),
    )
    const former = new Set([...this.#parts.servers.keys(), ...serversOf(previous ?? newest)])
    const unusable = invalidMembersIn(newest)
    const usable = [...newest.addresses].filter(([id]) => !unusable.has(id))
    this.#addresses.configured(new Map(usable))
    const taken = new Set(newest.addresses.values())
    for (const { id } of this.#transport.status) {
      if (members.has(id)) continue
      // Drop a removed server whose address now belongs to a member, which would refuse us.
      const isReplaced = taken.has(this.#addresses.addressOf(id))
      // A removed server is still sent the log, unless it has never presented its join token.
      const stays = former.has(id) && !isReplaced && !isInvited(previous, id)
      if (stays) this.#transport.setIncarnation(id, 0)
      else this.#transport.removePeer(id)
    }
    for (const id of members) {
      const address = this.#addresses.addressOf(id)
      this.#transport.setPeer({ id, address, incarnation: incarnationOf(newest, id) ?? 0 })
    }
    this.#warnOfInvalidMembers(unusable)
  }

  /** Warns of new unusable members in a later turn, since the start has no listeners yet. */
  #warnOfInvalidMembers(unusable: ReadonlyMap<string, string>): void {
    const before = this.#invalidMembers
    this.#invalidMembers = unusable
    for (const [id, line] of unusable) {
      if (before.get(id) === line) continue
      this.#parts.clock.soon(() => {
        if (!this.#phase.isClosed) this.#parts.warn('UNUSABLE_MEMBER', line)
      })
    }
  }

  /**
   * Warns if a member reports a new address, and does not answer at the address in use. A different
   * address alone is no problem, since the address in use may be that of a proxy.
   */
  checkMoveLater(id: string): void {
    if (this.#phase.isClosed || this.#parts.plan.start === 'discover' || this.#moveChecks.has(id))
      return
    if (this.#addresses.unusedAddressOf(id) === null) return
    const cancel = this.#parts.dialer.later(reachTimeoutMs, () => {
      this.#moveChecks.delete(id)
      const reported = this.#addresses.unusedAddressOf(id)
      const transport = this.#transport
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

  close(): void {
    for (const cancel of this.#moveChecks.values()) cancel()
  }
}

/**
 * Returns the members with an invalid name or address, to which no connection is possible. Changes
 * that add such a member are refused, but a log from before this rule may contain one.
 */
function invalidMembersIn(configuration: Configuration): Map<string, string> {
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

export function isInvited(configuration: Configuration | null, id: string): boolean {
  return configuration !== null && isInvitation(incarnationOf(configuration, id) ?? 0)
}
