/**
 * Determines the addresses of the other servers, which may move and keep their names. Addresses
 * from this server's settings override those of configurations already in the log. They are in turn
 * replaced by a later configuration, by a new address that a server reports for itself, or by an
 * address on which the log and that server agree.
 */
import type { ServerId } from '../../consensus/raft/index.ts'

/** The most reported addresses to remember, since any client can invent names. */
const reportedAddressesMax = 1024

export class PeerAddresses {
  readonly #ownId: ServerId
  readonly #onMoved: (id: ServerId, address: string) => void
  readonly #addresses: Map<ServerId, string>
  /** The addresses in the newest configuration. */
  #configuredAddresses: ReadonlyMap<ServerId, string> = new Map()
  /** The addresses that servers last reported for themselves. */
  readonly #reportedAddresses = new Map<ServerId, string>()

  /** `moved` is called whenever the address of another server changes. */
  constructor(
    own: ServerId,
    given: ReadonlyMap<ServerId, string>,
    moved: (id: ServerId, address: string) => void,
  ) {
    this.#ownId = own
    this.#onMoved = moved
    this.#addresses = new Map(given)
  }

  /** Returns the address in use for a server; '' if it is not known. */
  addressOf(id: ServerId): string {
    return this.#addresses.get(id) ?? ''
  }

  /** Changes the address of this server. */
  setOwnAddress(address: string): void {
    this.#addresses.set(this.#ownId, address)
  }

  /** Returns the address that a server last reported for itself; null if that is the one in use. */
  unusedAddressOf(id: ServerId): string | null {
    const declared = this.#reportedAddresses.get(id)
    return declared === undefined || declared === this.addressOf(id) ? null : declared
  }

  /**
   * Adopts the addresses of a new configuration. The first configuration after the start only fills
   * in missing addresses.
   */
  configured(addresses: ReadonlyMap<ServerId, string>): void {
    const before = this.#configuredAddresses
    this.#configuredAddresses = addresses
    for (const [id, address] of addresses) {
      const isNews = before.size > 0 && before.get(id) !== address
      const isConfirmed = this.#reportedAddresses.get(id) === address
      if (isNews || isConfirmed || !this.#addresses.has(id)) this.#setAddress(id, address)
    }
  }

  /**
   * Handles the address that a server reports for itself. It is used only if the server is a
   * member.
   */
  declared(id: ServerId, address: string, isMember = true): void {
    if (address === '') return
    const before = this.#reportedAddresses.get(id)
    this.#reportedAddresses.delete(id)
    this.#reportedAddresses.set(id, address)
    const [oldest] = this.#reportedAddresses.keys()
    if (this.#reportedAddresses.size > reportedAddressesMax && oldest !== undefined)
      this.#reportedAddresses.delete(oldest)
    const hasMoved = before !== undefined && before !== address
    const isConfirmed = this.#configuredAddresses.get(id) === address
    const isNews = hasMoved || isConfirmed || !this.#addresses.has(id)
    if (isMember && isNews) this.#setAddress(id, address)
  }

  /** Switches to the address at which a member has just answered. */
  found(id: ServerId, address: string): void {
    this.#setAddress(id, address)
  }

  #setAddress(id: ServerId, address: string): void {
    if (id === this.#ownId || address === '' || this.#addresses.get(id) === address) return
    this.#addresses.set(id, address)
    this.#onMoved(id, address)
  }
}
