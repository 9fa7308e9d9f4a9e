/** Looks up the addresses of the other instances, and follows the addresses that these report. */
import { noAddress } from '../../base/server-address.ts'
import type { Milliseconds } from '../../consensus/raft/index.ts'
import { compareNames } from './cluster-names.ts'
import type { Contacts } from './contacts.ts'
import type { InstanceInfo } from './messages.ts'

/** Addresses that another instance has reported are probed for this long after its response. */
const reportValidMs: Milliseconds = 3000

interface SearchParts {
  readonly now: () => Milliseconds
  readonly lookUp: (done: (found: readonly string[] | Error) => void) => void
  /** Called after a look-up that has found addresses. */
  readonly found: () => void
}

export class AddressSearch {
  /** The result of the last look-up that has not failed. */
  listed: readonly string[] = []
  /** Why the last look-up found no addresses; null if it found some. */
  problem: string | null = 'its first look-up has not ended'
  hasLookedUp = false
  readonly #parts: SearchParts
  #lookedUpAt = Number.NEGATIVE_INFINITY
  #isLookingUp = false

  constructor(parts: SearchParts) {
    this.#parts = parts
  }

  lookUpEvery(everyMs: Milliseconds): void {
    if (this.#isLookingUp || this.#parts.now() - this.#lookedUpAt < everyMs) return
    this.#isLookingUp = true
    this.#lookedUpAt = this.#parts.now()
    this.#parts.lookUp((found) => {
      this.#isLookingUp = false
      this.hasLookedUp = true
      if (found instanceof Error) {
        this.problem = found.message
        return
      }
      // Sort, because DNS rotates its records, and messages about waiting must stay the same.
      this.listed = [...found].sort()
      this.problem = found.length === 0 ? 'discover gives no address' : null
      if (found.length > 0) this.#parts.found()
    })
  }

  /**
   * Returns each address at which an instance may run: listed addresses, members, and the addresses
   * that those instances have recently reported, transitively.
   */
  addresses(own: InstanceInfo, members: Iterable<string>, contacts: Contacts): string[] {
    const addresses = new Set([...this.listed, ...members, ...contacts.remembered])
    // The loop also visits the addresses that it adds.
    for (const address of addresses) {
      const { answer = null, answeredAt = 0 } = contacts.at(address) ?? {}
      if (answer === null || this.#parts.now() - answeredAt > reportValidMs) continue
      const { info, others } = answer
      const isFellowMember = info.clusterId !== '' && info.clusterId === own.clusterId
      if (!isFellowMember && compareNames(own, info) === 'other') continue
      for (const reported of [info.address, ...others]) addresses.add(reported)
    }
    addresses.delete(own.address)
    addresses.delete(noAddress)
    return [...addresses]
  }
}
