/** Matches addresses: an etcd member can have several peer URLs, but a Kontiki server only one. */
import { lookup } from 'node:dns/promises'
import { networkInterfaces } from 'node:os'
import { hostAndPort } from 'kontiki/internal/base/server-address.js'

async function ipAddressesOf(host: string): Promise<string[]> {
  return (await lookup(host, { all: true }).catch(() => [])).map(({ address }) => address)
}

/** Whether two addresses have the same port, and hosts with a common IP address. */
async function isSameEndpoint(one: string, other: string): Promise<boolean> {
  if (one === other) return true
  const [a, b] = [hostAndPort(one), hostAndPort(other)]
  if (a === null || b === null || a.port !== b.port) return false
  const [ofA, ofB] = await Promise.all([ipAddressesOf(a.host), ipAddressesOf(b.host)])
  return ofA.some((address) => ofB.includes(address))
}

/** Returns the first candidate that is one of `addresses`: literally, or else after DNS lookup. */
export async function findEndpoint(
  candidates: readonly string[],
  addresses: readonly string[],
): Promise<string | undefined> {
  const exact = candidates.find((one) => addresses.includes(one))
  if (exact !== undefined) return exact
  for (const candidate of candidates) {
    for (const address of addresses) if (await isSameEndpoint(candidate, address)) return candidate
  }
  return undefined
}

const wildcardHostPattern = /^(0\.0\.0\.0|\[::\]):/

/** Returns the address at which a server reaches its own listener. */
export function connectAddress(listener: string): string {
  return listener.replace(wildcardHostPattern, '127.0.0.1:')
}

/** Whether a connection to an address arrives at one of the listeners, without a proxy. */
async function reachesListener(address: string, listeners: readonly string[]): Promise<boolean> {
  const local = Object.values(networkInterfaces()).flatMap((all) => all ?? [])
  const hosts = local.map((one) => (one.family === 'IPv6' ? `[${one.address}]` : one.address))
  const places = listeners.flatMap((listener) => {
    if (!wildcardHostPattern.test(listener)) return listener
    return hosts.map((host) => listener.replace(wildcardHostPattern, `${host}:`))
  })
  return (await findEndpoint(places, [address])) !== undefined
}

/** Whether `address` is outdated: this server listens at `stored`, but not at `address`. */
export async function isOutdatedAddress(
  address: string,
  stored: string,
  listeners: readonly string[],
): Promise<boolean> {
  if (address === stored) return false
  return (await reachesListener(stored, listeners)) && !(await reachesListener(address, listeners))
}

/** Returns the listen address that matches the member's `address`, or else the first one. */
export async function listenerFor(address: string, listeners: readonly string[]): Promise<string> {
  const found = listeners.length > 1 ? await findEndpoint(listeners, [address]) : undefined
  return found ?? (listeners[0] as string)
}
