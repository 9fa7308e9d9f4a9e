/**
 * Resolves the servers' names to addresses. They determine where to bind, where to send, and which
 * server a datagram comes from (rule C5 in course/src/conformance/rules.ts). A name is resolved
 * again only after a failure, or when an unknown address uses that server's port.
 *
 * The socket is IPv4 if all servers have such an address, and otherwise IPv6 if all have that. A
 * mixed cluster gets a socket for each family. A source is compared with all addresses of all
 * servers. On loopback a unique port is enough, because a socket that is bound to all addresses
 * sends from 127.0.0.1.
 */
import { isIP, isIPv4, SocketAddress } from 'node:net'
import { assert } from 'kontiki/internal/base/assert.js'
import type { ServerAddress } from 'kontiki/internal/base/server-address.js'
import {
  plainAddress,
  systemCode,
  TransportError,
} from 'kontiki/internal/cluster/transport/index.js'
import type { Source } from 'kontiki/internal/consensus/ports/index.js'

/** A server in the address book. */
export interface PeerAddress extends ServerAddress {
  /**
   * The address to send to, in the form that the socket needs: the one that the peer last sent
   * from, or its first. Empty until its name is resolved.
   */
  address: string
  /** The source that is reported for every datagram of this peer. Created only once. */
  readonly source: Source
}

/** The functions of the operating system that the address book uses. */
interface Directory {
  readonly lookup: (host: string) => Promise<readonly string[]>
  readonly machineAddresses: () => readonly string[]
}

/** The address family: only IPv4, only IPv6, or both on one socket. */
type Family = 4 | 6 | 'both'

export class AddressBook {
  readonly #directory: Directory
  readonly self: PeerAddress
  readonly peers: readonly PeerAddress[]
  readonly #peerById = new Map<string, PeerAddress>()
  /** All addresses of each server, in canonical form and in the order of preference. */
  readonly #addresses = new Map<string, readonly string[]>()
  /** For each peer without an address, the reason. */
  readonly #unresolved = new Map<string, TransportError>()
  #serverBySource = new Map<string, PeerAddress>()
  /** The peers on this machine's loopback interface, by port; null if several share a port. */
  #serverByLoopbackPort = new Map<number, PeerAddress | null>()
  #family: Family = 4
  #bindAddress = ''
  /** With both families: the IPv4 address, mapped to IPv6, for a second socket. */
  secondAddress: string | null = null

  /** `servers` must include `self`, and each name only once. */
  constructor(self: string, servers: readonly ServerAddress[], directory: Directory) {
    const all: readonly PeerAddress[] = servers.map(({ id, host, port }) => {
      return { id, host, port, address: '', source: { kind: 'server', id } }
    })
    const own = all.find((server) => server.id === self)
    assert(own !== undefined, 'a server is one of the servers')
    this.#directory = directory
    this.self = own
    this.peers = all.filter((server) => server !== own)
    for (const peer of this.peers) this.#peerById.set(peer.id, peer)
    assert(this.#peerById.size === servers.length - 1, 'no server is listed twice')
  }

  get family(): Family {
    return this.#family
  }

  /**
   * The address to bind: this server's own, or the one that stands for all addresses of the
   * machine.
   */
  get bindAddress(): string {
    return this.#bindAddress
  }

  peer(id: string): PeerAddress | undefined {
    return this.#peerById.get(id)
  }

  /** The number of peers without an address. */
  get unresolvedCount(): number {
    return this.#unresolved.size
  }

  /** The peers that cannot be reached, each with a one-line reason. */
  get problems(): ReadonlyMap<string, TransportError> {
    const problems = new Map(this.#unresolved)
    const bound = [this.#bindAddress, this.secondAddress ?? this.#bindAddress]
    if (!bound.map(plainAddress).every(isLoopback)) return problems
    const isHere = this.#isHere()
    for (const { id, address } of this.peers) {
      if (address !== '' && !isHere(address)) problems.set(id, behindLoopback(this.self.id, id))
    }
    return problems
  }

  /**
   * Resolves all names, and chooses the address family and the address to bind. `wanted` overrides
   * that choice. A peer whose name does not resolve yet has no address.
   *
   * Throws {@link TransportError} if this server's own name does not resolve, or if servers could
   * not be distinguished by their addresses.
   */
  async resolve(wanted: string | null): Promise<void> {
    const servers = [this.self, ...this.peers]
    const found = await Promise.all([
      this.#lookUp(this.self),
      ...this.peers.map((peer) => this.#lookUpPeer(peer)),
    ])
    for (const [i, server] of servers.entries()) {
      this.#addresses.set(server.id, found[i] as readonly string[])
    }
    for (const [i, server] of servers.entries()) {
      const other = servers.slice(0, i).find((before) => this.#share(server, before))
      if (other !== undefined) throw sameAddress(other, server)
    }
    this.#family = wanted === null ? this.#commonFamily() : familyOf(canonicalAddress(wanted))
    for (const peer of this.peers) this.#checkFamily(peer)
    for (const peer of this.peers) peer.address = this.#destination(peer)
    this.#settleSources()
    this.#bindAddress = wanted ?? this.#ownAddress(this.#family === 4 ? 4 : 6)
    if (this.#family !== 'both' || this.#bindAddress === '::') return
    const second = this.#ownAddress(4)
    if (isUnspecified(second)) this.#bindAddress = '::'
    else this.secondAddress = mappedAddress(second)
  }

  /**
   * Returns the server that sends from this address; null if there is none. It can be this server
   * itself.
   */
  serverAt(address: string, port: number): PeerAddress | null {
    const plain = plainAddress(address)
    const peer = this.#serverBySource.get(sourceKey(plain, port))
    if (peer === undefined) {
      return isLoopback(plain) ? (this.#serverByLoopbackPort.get(port) ?? null) : null
    }
    // The peer may have several addresses; this one works.
    peer.address = address
    return peer
  }

  /** True if a peer with this port is listed by host name, so that its address may have changed. */
  mayHaveMoved(port: number): boolean {
    return this.peers.some((peer) => peer.port === port && !isAddress(peer.host))
  }

  /**
   * Resolves the peers' names again, one after the other. Returns the number of failures. Those
   * peers keep their current addresses.
   */
  async resolveAgain(): Promise<number> {
    let failures = 0
    for (const peer of this.peers) {
      if (isAddress(peer.host)) continue
      try {
        // getaddrinfo blocks one of the few threads that the disk also needs, so only one call runs
        // at a time.
        this.#move(peer, await this.#lookUp(peer))
        this.#unresolved.delete(peer.id)
      } catch (error) {
        if (!(error instanceof TransportError)) throw error
        failures++
        if (peer.address === '') this.#unresolved.set(peer.id, error)
      }
    }
    return failures
  }

  async #lookUpPeer(peer: PeerAddress): Promise<readonly string[]> {
    try {
      return await this.#lookUp(peer)
    } catch (error) {
      const isUnresolved = error instanceof TransportError && error.code === 'NAME_NOT_RESOLVED'
      if (!isUnresolved) throw error
      this.#unresolved.set(peer.id, error)
      return []
    }
  }

  async #lookUp(server: ServerAddress): Promise<readonly string[]> {
    const { id, host } = server
    const found = isAddress(host) ? [host] : await this.#ask(server)
    const addresses = found.map(canonicalAddress)
    if (addresses.some(isUnspecified)) {
      const message = `${id}: ${host} stands for any address; name one that others can send to`
      throw new TransportError('ADDRESS_NOT_USABLE', message)
    }
    return [...new Set(addresses)].sort(preferIPv4)
  }

  async #ask({ id, host }: ServerAddress): Promise<readonly string[]> {
    let problem = 'no address'
    try {
      const found = await this.#directory.lookup(host)
      if (found.length > 0) return found
    } catch (error) {
      problem = systemCode(error)
    }
    throw new TransportError('NAME_NOT_RESOLVED', `${id}: ${host} does not resolve (${problem})`)
  }

  #commonFamily(): Family {
    const all = [...this.#addresses.values()].filter(({ length }) => length > 0)
    if (all.every((addresses) => addresses.some(isIPv4))) return 4
    return all.every((addresses) => addresses.some(isIPv6)) ? 6 : 'both'
  }

  /**
   * Throws unless this server and the peer share an address family. The peer identifies this server
   * by its source address.
   */
  #checkFamily(peer: PeerAddress): void {
    const theirs = this.#addressesOf(peer)
    if (theirs.length === 0) return
    const ours = this.#addressesOf(this.self)
    if (this.#family === 'both') {
      const isFamily = theirs.some(isIPv4) ? isIPv4 : isIPv6
      if (ours.some(isFamily) || (ours.some(isLoopback) && theirs.some(isLoopback))) return
    } else if (theirs.some(inFamily(this.#family))) {
      return
    }
    const message =
      `${this.self.id} and ${peer.id} have no family of addresses in common (IPv4 or IPv6): ` +
      'a datagram between them would not show whose it is'
    throw new TransportError('NO_COMMON_FAMILY', message)
  }

  #destination(peer: PeerAddress): string {
    const addresses = this.#addressesOf(peer)
    if (addresses.length === 0) return ''
    if (this.#family === 'both') return mappedAddress(addresses[0] as string)
    const address = addresses.find(inFamily(this.#family))
    assert(address !== undefined, 'a peer has an address of the family that was settled on')
    return address
  }

  #settleSources(): void {
    this.#serverBySource = new Map()
    // This server's own port is excluded, so that its own datagrams are never attributed to a peer.
    this.#serverByLoopbackPort = new Map([[this.self.port, null]])
    for (const peer of [this.self, ...this.peers]) {
      const addresses = this.#addressesOf(peer)
      for (const address of addresses) {
        this.#serverBySource.set(sourceKey(plainAddress(address), peer.port), peer)
      }
      if (!addresses.some(isLoopback)) continue
      const isAlone = !this.#serverByLoopbackPort.has(peer.port)
      this.#serverByLoopbackPort.set(peer.port, isAlone ? peer : null)
    }
  }

  /**
   * Replaces a peer's addresses. Throws {@link TransportError}, and changes nothing, if another
   * server has one of them, or if none is of the chosen family.
   */
  #move(peer: PeerAddress, found: readonly string[]): void {
    const before = this.#addressesOf(peer)
    this.#addresses.set(peer.id, found)
    try {
      this.#checkFamily(peer)
      const others = [this.self, ...this.peers].filter((server) => server.id !== peer.id)
      const other = others.find((server) => this.#share(peer, server))
      if (other !== undefined) throw sameAddress(other, peer)
    } catch (error) {
      this.#addresses.set(peer.id, before)
      throw error
    }
    this.#settleSources()
    const stands = found.some((address) => plainAddress(address) === plainAddress(peer.address))
    if (!stands) peer.address = this.#destination(peer)
  }

  /** Returns a function that tests whether an address belongs to this machine. */
  #isHere(): (address: string) => boolean {
    const machine = new Set(this.#directory.machineAddresses())
    return (address) => {
      const plain = plainAddress(address)
      return isLoopback(plain) || machine.has(plain)
    }
  }

  #ownAddress(family: 4 | 6): string {
    const own = this.#addressesOf(this.self).filter(inFamily(family))
    const isHere = this.#isHere()
    const address = own.find(isHere) ?? own[0]
    // Only servers on loopback can have peers of a family that they lack.
    if (address === undefined) return family === 4 ? '127.0.0.1' : '::1'
    const { host } = this.self
    // A peer without an address is assumed to be on another machine, because a socket cannot be
    // bound again.
    const leavesHere = this.peers.some((peer) => !isHere(this.#destination(peer)))
    if (!leavesHere || !isLoopback(address) || isAddress(host) || host === 'localhost') {
      return address
    }
    // The hosts file maps this machine's name to a loopback address, as on Debian. A socket bound
    // to it cannot reach other machines. If it is bound to all addresses, each datagram gets the
    // address of the interface that it leaves by.
    const reachable = own.find((other) => isHere(other) && !isLoopback(other))
    return reachable ?? (family === 4 ? '0.0.0.0' : '::')
  }

  #share(one: ServerAddress, other: ServerAddress): boolean {
    if (one.port !== other.port) return false
    const theirs = this.#addressesOf(other).map(plainAddress)
    return this.#addressesOf(one).some((address) => theirs.includes(plainAddress(address)))
  }

  #addressesOf({ id }: ServerAddress): readonly string[] {
    const addresses = this.#addresses.get(id)
    assert(addresses !== undefined, 'addresses are resolved before they are used')
    return addresses
  }
}

function sameAddress(one: ServerAddress, other: ServerAddress): TransportError {
  const message = `${one.id} and ${other.id} are the same address`
  return new TransportError('SAME_ADDRESS', message)
}

function behindLoopback(self: string, peer: string): TransportError {
  const message =
    `${peer} is on another machine, which ${self} cannot reach: ` +
    'list this server under the name or address that other machines know'
  return new TransportError('BEHIND_LOOPBACK', message)
}

function isIPv6(address: string): boolean {
  return address.includes(':')
}

function inFamily(family: 4 | 6): (address: string) => boolean {
  return family === 4 ? isIPv4 : isIPv6
}

function familyOf(bindAddress: string): Family {
  if (bindAddress === '::') return 'both'
  return isIPv4(bindAddress) ? 4 : 6
}

/** Sorts IPv4 addresses first, as other implementations do. Otherwise the order remains. */
function preferIPv4(one: string, other: string): number {
  return Number(isIPv6(one)) - Number(isIPv6(other))
}

function sourceKey(address: string, port: number): string {
  return `${address} ${port}`
}

/*
 * IP addresses in one canonical spelling, so that the source of a datagram can be looked up among
 * addresses from a file or from DNS.
 */

const mappedPrefix = '::ffff:'

/**
 * Returns the canonical spelling of an address. It keeps the zone, which is needed to reach a
 * link-local address.
 */
export function canonicalAddress(address: string): string {
  if (isIPv4(address)) return address
  const zone = address.indexOf('%')
  const plain = plainAddress(new SocketAddress({ address, family: 'ipv6' }).address)
  return zone === -1 ? plain : plain + address.slice(zone)
}

/** True for an IP address, false for a name that must be resolved. */
export function isAddress(host: string): boolean {
  return isIP(host) !== 0
}

/** True for a loopback address: 127.0.0.0/8 or ::1. `address` must be canonical. */
function isLoopback(address: string): boolean {
  return address === '::1' || (isIPv4(address) && address.startsWith('127.'))
}

/**
 * True for an address that means "any", to which nothing can be sent. `address` must be canonical.
 */
export function isUnspecified(address: string): boolean {
  return address === '0.0.0.0' || address === '::'
}

/** Maps an IPv4 address into IPv6, as a socket of both families needs it. */
export function mappedAddress(address: string): string {
  return isIPv4(address) ? `${mappedPrefix}${address}` : address
}

/**
 * Parses the result of {@link formatAddress}. Returns null if the text is not an address with a
 * port.
 */
export function parseSource(text: string): { address: string; port: number } | null {
  const found = /^(?:\[([^\]]+)\]|([^:]+)):(\d{1,5})$/.exec(text)
  const address = found?.[1] ?? found?.[2] ?? ''
  const port = Number(found?.[3] ?? 0)
  return isAddress(address) && port > 0 && port < 65_536 ? { address, port } : null
}
