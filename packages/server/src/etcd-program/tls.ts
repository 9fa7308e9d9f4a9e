/**
 * The flags of `kontiki-etcd` for TLS. They follow the rules of etcd, so that its certificates can
 * stay in use: clients and peers have separate files, and a certificate proves a host, not the name
 * of a member. docs/guide/etcd.md describes them.
 */
import { constants, X509Certificate } from 'node:crypto'
import { lookup, reverse } from 'node:dns/promises'
import { readFileSync } from 'node:fs'
import { isIP } from 'node:net'
import { type DetailedPeerCertificate, getCiphers, type TlsOptions } from 'node:tls'
import { parseSwitch } from 'kontiki/internal/base/quantities.js'
import { decodeText } from 'kontiki/internal/cluster/disk/index.js'
import { Credentials, type TlsFiles } from 'kontiki/internal/cluster/transport/index.js'
import { automaticTls } from '../certificates/authority.ts'
import { systemReason } from '../cli/errors.ts'
import { isPublic } from '../service/ports.ts'

type Flags = ReadonlyMap<string, string>

/** The names of the flags for the connections of clients, and for those between the servers. */
const flagNamesBySide = {
  client: {
    cert: 'cert-file',
    key: 'key-file',
    ca: 'trusted-ca-file',
    needsCertificate: 'client-cert-auth',
    auto: 'auto-tls',
    revoked: 'client-crl-file',
    names: 'client-cert-allowed-cn',
    hosts: 'client-cert-allowed-hostname',
  },
  peer: {
    cert: 'peer-cert-file',
    key: 'peer-key-file',
    ca: 'peer-trusted-ca-file',
    needsCertificate: 'peer-client-cert-auth',
    auto: 'peer-auto-tls',
    revoked: 'peer-crl-file',
    names: 'peer-cert-allowed-cn',
    hosts: 'peer-cert-allowed-hostname',
  },
} as const

type CertificateRules = Partial<NonNullable<TlsFiles['rules']>>

type TlsSide = keyof typeof flagNamesBySide

export function isOn(flags: Flags, name: string): boolean {
  return !isOff(flags.get(name) ?? '')
}

export function isOff(value: string): boolean {
  return parseSwitch(value) === false
}

export function listOf(text = ''): string[] {
  return text
    .split(',')
    .map((one) => one.trim())
    .filter((one) => one !== '')
}

export function isEncrypted(url: string): boolean {
  return /^(https|unixs):/.test(url)
}

/** Returns warnings about listen URLs that are less protected than an operator may expect. */
export function tlsWarnings(flags: Flags, side: TlsSide, urls: readonly string[]): string[] {
  const flag = Object.values(flagNamesBySide[side]).find((name) => isOn(flags, name))
  if (flag === undefined) {
    const exposed = urls.filter(
      (url) => url.startsWith('http:') && isPublic(url.split('/')[2] ?? ''),
    )
    return exposed.map((url) => `${url} is open to other machines without TLS; use https://`)
  }
  return urls.flatMap((url) => {
    if (!isEncrypted(url)) return [`${url} is not encrypted, despite --${flag}`]
    const { ca } = flagNamesBySide[side]
    return isOn(flags, ca) ? [] : [`${url} accepts connections without a certificate; see --${ca}`]
  })
}

/** Returns the TLS files if any of the listen URLs needs TLS. Throws if a file is not usable. */
export function tlsFrom(
  flags: Flags,
  side: TlsSide,
  urls: readonly string[],
): TlsFiles | undefined {
  const url = urls.find(isEncrypted)
  if (url === undefined) return undefined
  const { cert, key, ca, auto, needsCertificate, revoked, names, hosts } = flagNamesBySide[side]
  const needs = (needed: string, ...needing: string[]): void => {
    const name = needing.find((one) => isOn(flags, one))
    if (name !== undefined && !isOn(flags, needed)) throw new Error(`--${name} needs --${needed}`)
  }
  needs(ca, needsCertificate, revoked, names, hosts)
  needs(cert, key, ca)
  needs(key, cert)
  const options = side === 'client' ? tlsProtocolOptions(flags) : {}
  const [certFile = '', keyFile = '', caFile = ''] = [cert, key, ca].map((one) => flags.get(one))
  if (certFile === '') {
    if (isOn(flags, auto)) return automaticTls(options)
    throw new Error(`${url} needs --${cert} and --${key}, or --${auto}`)
  }
  if (side === 'peer') {
    needs('peer-client-key-file', 'peer-client-cert-file')
    needs('peer-client-cert-file', 'peer-client-key-file')
  }
  const ofPeers = side === 'peer' ? peerRulesOf(flags) : {}
  const rules = { options, checksServers: true, ...certificateRulesOf(flags, side), ...ofPeers }
  const files = { caFile, certFile, keyFile, rules }
  // Load the files now, so that a bad file fails before the data directory is created.
  new Credentials(files, null)
  return files
}

/** Returns the versions and ciphers for clients. Servers always use TLS 1.3 with each other. */
function tlsProtocolOptions(flags: Flags): TlsOptions {
  const versionOf = (flag: string, usual: string): 'TLSv1.2' | 'TLSv1.3' => {
    const text = flags.get(flag) || usual
    if (/^TLS ?v?1\.2$/i.test(text)) return 'TLSv1.2'
    if (/^TLS ?v?1\.3$/i.test(text)) return 'TLSv1.3'
    throw new Error(`--${flag} must be TLS1.2 or TLS1.3; it is '${text}'`)
  }
  const minVersion = versionOf('tls-min-version', 'TLS1.2')
  const maxVersion = versionOf('tls-max-version', 'TLS1.3')
  if (minVersion > maxVersion) throw new Error('--tls-min-version is above --tls-max-version')
  const ciphers = listOf(flags.get('cipher-suites')).map(openSslCipherName).join(':')
  // Forbid renegotiation, in which a client could swap its certificate after the checks.
  const secureOptions = constants.SSL_OP_NO_RENEGOTIATION
  return { minVersion, maxVersion, secureOptions, ...(ciphers === '' ? {} : { ciphers }) }
}

/** Translates the name of a cipher suite from that of IANA to that of OpenSSL. */
function openSslCipherName(name: string): string {
  const short = name
    .replace(/^TLS_(RSA_)?|WITH_|CBC_|(?<=POLY1305)_SHA256|(?<=AES)_/g, '')
    .replaceAll('_', '-')
  const cipher = name.includes('_WITH_') ? short : name
  if (getCiphers().includes(cipher.toLowerCase())) return cipher
  throw new Error(`--cipher-suites has ${name}, which is unknown or too weak; remove it`)
}

/** Returns the checks beyond a certificate's signature: allowed names and hosts, and revocation. */
function certificateRulesOf(flags: Flags, side: TlsSide): CertificateRules {
  const names = listOf(flags.get(flagNamesBySide[side].names))
  const hosts = listOf(flags.get(flagNamesBySide[side].hosts))
  const path = flags.get(flagNamesBySide[side].revoked) ?? ''
  if (path !== '') readRevokedSerials(path)
  else if (names.length + hosts.length === 0) return {}
  const problemOf = (certificate: DetailedPeerCertificate): string | null => {
    if (names.length > 0 && !names.includes(certificate.subject?.CN as string)) {
      return `has no name of --${flagNamesBySide[side].names}`
    }
    if (
      hosts.length > 0 &&
      !hosts.some((host) => matchesHost(host, new X509Certificate(certificate.raw)))
    ) {
      return `has no host of --${flagNamesBySide[side].hosts}`
    }
    return path === '' ? null : revocationProblem(certificate, path)
  }
  return { problemOf, checksIssuers: path !== '' }
}

function peerRulesOf(flags: Flags): CertificateRules {
  const certFile = flags.get('peer-client-cert-file') ?? ''
  const keyFile = flags.get('peer-client-key-file') ?? ''
  const checksSource = !isOn(flags, 'peer-skip-client-san-verification')
  const localAddress = listOf(flags.get('initial-advertise-peer-urls'))
    .map((url) => /\/\/\[?(.*?)\]?:\d+\/?$/.exec(url)?.[1] ?? '')
    .find((host) => isIP(host) !== 0 && !['0.0.0.0', '::'].includes(host))
  return {
    ...(isOn(flags, 'set-member-localaddr') && { localAddress }),
    ...(certFile !== '' && { dialsWith: { certFile, keyFile } }),
    ...(checksSource && { allowsSource }),
  }
}

/** Whether a certificate matches the peer's IP address, directly or by DNS, or names no host. */
async function allowsSource(certificate: X509Certificate, address: string): Promise<boolean> {
  // Splitting at commas is safe, because Node.js escapes a comma within a name.
  const entries = certificate.subjectAltName?.split(', ') ?? []
  if (!entries.some((one) => /^(DNS|IP Address):/.test(one))) return true
  if (isIP(address) === 0) return false
  if (matchesHost(address, certificate)) return true
  const names = entries.flatMap((one) => /^DNS:([^*]+)$/.exec(one)?.[1] ?? [])
  for (const name of names) {
    const found = await lookup(name, { all: true }).catch(() => [])
    if (found.some((one) => one.address === address)) return true
  }
  if (!entries.some((one) => one.startsWith('DNS:'))) return false
  return (await reverse(address).catch(() => [])).some((name) => matchesHost(name, certificate))
}

function matchesHost(host: string, certificate: X509Certificate): boolean {
  if (isIP(host) !== 0) return certificate.checkIP(host) !== undefined
  return certificate.checkHost(host, { subject: 'never' }) !== undefined
}

/*
 * Certificate revocation lists (RFC 5280, 5.1). As in etcd, the file is read for each connection,
 * and only its serial numbers are checked. OpenSSL would refuse all clients once the list expires.
 */

function revocationProblem(certificate: DetailedPeerCertificate, path: string): string | null {
  const revoked = readRevokedSerials(path)
  const chain = new Set([certificate])
  for (const { serialNumber, issuerCertificate } of chain) {
    if (revoked.includes(BigInt(`0x${serialNumber}`))) return `is revoked by ${path}`
    if (issuerCertificate) chain.add(issuerCertificate)
  }
  return null
}

/** Returns the serial numbers in a file in the format DER or PEM. */
function readRevokedSerials(path: string): bigint[] {
  try {
    const bytes = readFileSync(path)
    const text = bytes[0] === sequenceTag ? bytes.toString('latin1') : decodeText(bytes)
    const blocks = [...text.matchAll(/-----BEGIN X509 CRL-----([^-]*)/g)]
    if (blocks.length === 0) return serialNumbersOf(bytes)
    return blocks.flatMap(([, body = '']) => serialNumbersOf(Buffer.from(body, 'base64')))
  } catch (error) {
    const reason = error instanceof RangeError ? 'it is not a CRL' : systemReason(error)
    throw new Error(`cannot read the revoked certificates in ${path}: ${reason}`)
  }
}

const sequenceTag = 0x30
const timeTags = [0x17, 0x18]

function serialNumbersOf(list: Buffer): bigint[] {
  const first = (bytes: Buffer): Buffer => parseDer(bytes)[0]?.content ?? Buffer.of()
  const fields = parseDer(first(first(list)))
  const issuedAt = fields.findIndex(({ tag }) => timeTags.includes(tag))
  if (issuedAt < 0) throw new RangeError('no time of issue')
  const entries = fields.slice(issuedAt).find(({ tag }) => tag === sequenceTag)
  if (entries === undefined) return []
  return parseDer(entries.content).map((one) => BigInt(`0x${first(one.content).toString('hex')}`))
}

/** Splits DER bytes into their elements. Throws a RangeError if the bytes are incomplete. */
function parseDer(bytes: Buffer): { tag: number; content: Buffer }[] {
  const elements = []
  for (let at = 0; at < bytes.length; ) {
    const short = bytes.readUint8(at + 1)
    const lengthBytes = short < 0x80 ? 0 : short - 0x80
    const start = at + 2 + lengthBytes
    const end = start + (short < 0x80 ? short : bytes.readUintBE(at + 2, lengthBytes))
    if (end > bytes.length) throw new RangeError('incomplete')
    elements.push({ tag: bytes.readUint8(at), content: bytes.subarray(start, end) })
    at = end
  }
  return elements
}
