/**
 * Determines the addresses of the other servers. A server may move while its name stays the same.
 * The addresses from this server's start replace those of older configurations in the log. A later
 * configuration replaces them, and so does a server that reports a new address for itself. If the
 * log and the server itself agree on an address, the one from the start is out of date.
 */
import type { ServerId } from '../raft/index.ts'

/** The most reported addresses to remember, since any client can invent names. */
const reportedMax = 1024

export class PeerAddresses {
  readonly #own: ServerId
  readonly #moved: (id: ServerId, address: string) => void
  readonly #addresses: Map<ServerId, string>
  /** The addresses in the newest configuration. */
  #configured: ReadonlyMap<ServerId, string> = new Map()
  /** The addresses that servers last reported for themselves. */
  readonly #reported = new Map<ServerId, string>()

  /** `moved` is called whenever the address of another server changes. */
  constructor(
    own: ServerId,
    given: ReadonlyMap<ServerId, string>,
    moved: (id: ServerId, address: string) => void,
  ) {
    this.#own = own
    this.#moved = moved
    this.#addresses = new Map(given)
  }

  /** Returns the address in use for a server; '' if it is not known. */
  addressOf(id: ServerId): string {
    return this.#addresses.get(id) ?? ''
  }

  /** Changes the address of this server. */
  moveOwn(address: string): void {
    this.#addresses.set(this.#own, address)
  }

  /** Returns the address that a server last reported for itself, if another one is in use. */
  unusedAddressOf(id: ServerId): string | null {
    const declared = this.#reported.get(id)
    return declared === undefined || declared === this.addressOf(id) ? null : declared
  }

  /**
   * Takes the addresses of a new configuration. The first configuration after the start only fills
   * in missing addresses.
   */
  configured(addresses: ReadonlyMap<ServerId, string>): void {
    const before = this.#configured
    this.#configured = addresses
    for (const [id, address] of addresses) {
      const isNews = before.size > 0 && before.get(id) !== address
      const isConfirmed = this.#reported.get(id) === address
      if (isNews || isConfirmed || !this.#addresses.has(id)) this.#set(id, address)
    }
  }

  /**
   * Handles the address that a server reports for itself. It is used only if the server is a
   * member.
   */
  declared(id: ServerId, address: string, isMember = true): void {
    if (address === '') return
    const before = this.#reported.get(id)
    this.#reported.delete(id)
    this.#reported.set(id, address)
    const [oldest] = this.#reported.keys()
    if (this.#reported.size > reportedMax && oldest !== undefined) this.#reported.delete(oldest)
    const hasMoved = before !== undefined && before !== address
    const isConfirmed = this.#configured.get(id) === address
    const isNews = hasMoved || isConfirmed || !this.#addresses.has(id)
    if (isMember && isNews) this.#set(id, address)
  }

  /** Takes the address at which a member has just answered. */
  found(id: ServerId, address: string): void {
    this.#set(id, address)
  }

  #set(id: ServerId, address: string): void {
    if (id === this.#own || address === '' || this.#addresses.get(id) === address) return
    this.#addresses.set(id, address)
    this.#moved(id, address)
  }
}
