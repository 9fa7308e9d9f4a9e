/** Normalizes and formats IP addresses, for messages and for comparing remote addresses. */
import { isIPv4 } from 'node:net'

const mappedPrefix = '::ffff:'

/**
 * Returns the part of an address that identifies the host. An IPv4 address mapped into IPv6 becomes
 * that IPv4 address. The zone of a link-local address is removed: it only names the local
 * interface. `address` must be canonical, or spelled by the operating system.
 */
export function plainAddress(address: string): string {
  if (!address.includes(':')) return address
  const zone = address.indexOf('%')
  const plain = zone === -1 ? address : address.slice(0, zone)
  const inner = plain.startsWith(mappedPrefix) ? plain.slice(mappedPrefix.length) : plain
  return isIPv4(inner) ? inner : plain
}

/** Returns `address:port`, with an IPv6 address in brackets. */
export function formatAddress(address: string, port: number): string {
  return address.includes(':') ? `[${address}]:${port}` : `${address}:${port}`
}
