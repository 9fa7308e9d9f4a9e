/**
 * Decides whether a port may open. The library, `kontiki serve`, `kontiki sql --listen`, the
 * console and `libsqlHandler` all ask here, before they write a file or bind an address.
 */
import { BlockList, isIPv6 } from 'node:net'
import { OptionError } from '../../base/options.ts'
import type { HostAndPort } from '../../base/server-address.ts'
import { formatAddress } from './addresses.ts'
import type { Credentials } from './tls.ts'

/** A port that is about to open. */
export interface Port {
  /** An empty host means all addresses. Null for a handler, which any web server can mount. */
  readonly address: HostAndPort | null
  /** Whether each caller must present a secret, a token or a certificate. */
  readonly hasCredential: boolean
  /** A description of each accepted credential that is easy to guess. */
  readonly weaknesses: readonly string[]
  /** Whether the port has no TLS, although it needs it beyond loopback. */
  readonly lacksTls: boolean
}

/** The names that a port's settings have for its user. */
export interface PortSettingNames {
  /** The setting with the secret or the token. */
  readonly credential: string
  /** A setting that can be used in place of `credential`. */
  readonly alternative?: string
  /** The setting that encrypts the port. */
  readonly tls: string
  readonly insecure: string
}

const manual = 'docs/operations/tls.md'

/**
 * Throws an {@link OptionError} if a credential is weak, or if other hosts can reach the port and
 * it lacks a credential or TLS. A weak credential is refused on loopback too, because a proxy can
 * expose the port.
 */
export function checkPort(port: Port, names: PortSettingNames, insecure?: boolean): void {
  if (insecure === true) return
  const { address, hasCredential, weaknesses, lacksTls } = port
  if (weaknesses.length > 0) {
    throw new OptionError(
      names.credential,
      `is easy to guess: ${weaknesses.join(', and ')}. Use the output of openssl rand -hex 32. ` +
        `A running cluster needs ${names.insecure} until it has changed: ` +
        `see ${manual}#replace-a-weak-secret`,
    )
  }
  if (address !== null && isLoopback(address.host)) return
  if (!hasCredential) {
    const alternative = names.alternative === undefined ? '' : `or ${names.alternative} `
    throw new OptionError(
      names.credential,
      `${alternative}must be set, because any host that reaches ${placeOf(address)} would have ` +
        `full access. If only trusted callers can reach it, set ${names.insecure}: ` +
        `see ${manual}#ports`,
    )
  }
  if (lacksTls) {
    throw new OptionError(
      names.tls,
      'must be set, because the network could read the token and the data at ' +
        `${placeOf(address)}. If you trust the network, as behind a proxy that ends TLS, set ` +
        `${names.insecure}: see ${manual}#ports`,
    )
  }
}

/** Describes a port that the cluster's secret or certificates protect. */
export function clusterPort(address: HostAndPort, tls: Credentials | null): Port {
  return {
    address,
    hasCredential: tls?.serverOptions.requestCert === true,
    weaknesses: tls?.secretWeaknesses ?? [],
    lacksTls: tls === null,
  }
}

const loopback = new BlockList()
loopback.addSubnet('127.0.0.0', 8)
loopback.addAddress('::1', 'ipv6')

/** Whether only this host can reach an address. Of all names, only `localhost` counts. */
export function isLoopback(host: string): boolean {
  return /^localhost$/i.test(host) || loopback.check(host, isIPv6(host) ? 'ipv6' : 'ipv4')
}

function placeOf(address: HostAndPort | null): string {
  if (address === null) return 'the handler'
  return address.host === '' ? 'its port' : formatAddress(address.host, address.port)
}
