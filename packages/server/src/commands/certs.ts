/**
 * `kontiki certs`: a small certificate authority for one cluster. Node.js reads certificates but
 * does not write them, so the second half of this file writes the few kinds that are needed.
 */

import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  sign,
  X509Certificate,
} from 'node:crypto'
import { existsSync, mkdirSync, renameSync, writeFileSync } from 'node:fs'
import { isIP } from 'node:net'
import { dirname, join } from 'node:path'
import type { TlsOptions } from 'node:tls'
import { Command } from 'commander'
import type { TlsFiles } from 'kontiki'
import { parseAddress } from 'kontiki/internal/base/server-address.js'
import { readTextFile } from 'kontiki/internal/disk'
import { tlsFilesIn } from 'kontiki/internal/library/options.js'
import { root } from 'kontiki/internal/store'
import { clusterOf, clusterUnit } from 'kontiki/internal/transport'
import { readServers, requireNames, serverName, wholeNumber } from '../cli/arguments.ts'
import { systemReason } from '../cli/errors.ts'

interface CertsOptions {
  readonly servers?: string
  readonly clients?: readonly string[]
  readonly days: number
  readonly clusterId?: string
}

/** A server or a client. A client has no host. */
export interface CertificateHolder {
  readonly name: string
  readonly host?: string
}

const authorityFolder = 'authority'
const authorityDays = 20 * 365
const dayMs = 24 * 60 * 60 * 1000

export function certsCommand(): Command {
  const names = (text: string): string[] => text.split(',').map(serverName)
  return new Command('certs')
    .description(
      'Creates certificates for TLS: a folder for each server and client, for their option ' +
        '--tls. The first run also creates the authority. Later runs add or renew ' +
        'certificates. See docs/operations/tls.md.',
    )
    .argument('<dir>', 'directory for the authority and the folders')
    .option('--servers <list>', 'servers: a=host:port,b=host:port,... or a file with one per line')
    .option('--clients <names>', 'names of clients, with commas between them', names)
    .option('--cluster-id <name>', 'make them valid only for the cluster with this id', serverName)
    .option('--days <number>', 'how long the certificates are valid', wholeNumber(1, 3650), 365)
    .action((directory: string, options: CertsOptions, command: Command) => {
      const servers = options.servers === undefined ? [] : readServers(options.servers)
      requireNames(servers)
      const holders = [
        ...servers.map(({ id, address }) => ({ name: id, host: parseAddress(address).host })),
        ...(options.clients ?? []).map((name) => ({ name })),
      ]
      if (holders.length === 0) command.error('error: --servers or --clients must be given')
      const lines = writeCertificates(directory, holders, options.days, options.clusterId)
      process.stdout.write(`${lines.join('\n')}\n`)
    })
}

/** Writes a folder for each holder. Returns a line about each folder. */
export function writeCertificates(
  directory: string,
  holders: readonly CertificateHolder[],
  days: number,
  clusterId?: string,
): string[] {
  if (holders.some(({ name, host }) => name === root && host !== undefined)) {
    throw new Error(`a server named ${root} would act as the user ${root}; use another name`)
  }
  requireOwnFolders(directory, holders)
  const authority = openAuthority(join(directory, authorityFolder))
  const until = new Date(Date.now() + days * dayMs)
  const lines = holders.map((holder) => {
    const folder = join(directory, holder.name)
    const { caFile, certFile, keyFile } = tlsFilesIn(folder)
    // A renewal changes one file, so a server never reads a certificate with the wrong key.
    const key = openKey(keyFile)
    if (!existsSync(caFile)) replace(caFile, authority.certificate)
    const [purposes, cluster] = [purposesOf(holder), clusterId ?? formerCluster(certFile)]
    replace(certFile, certificateOf(holder.name, key, until, purposes, authority.key, cluster))
    const kind = holder.host === undefined ? 'client' : 'server'
    return `${folder}: for the ${kind} ${holder.name}, until ${until.toISOString().slice(0, 10)}`
  })
  return [...lines, `${join(directory, authorityFolder)}: signs certificates; keep it secret`]
}

/** Returns TLS with a new key that is only in memory. It encrypts, and proves nothing. */
export function automaticTls(protocol: TlsOptions = {}): TlsFiles {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const name = authorityName(privateKey)
  const until = new Date(Date.now() + authorityDays * dayMs)
  const purposes = purposesOf({ name, host: 'localhost' })
  const cert = certificateOf(name, privateKey, until, purposes, privateKey)
  const options = { ...protocol, cert, key: privateKey.export({ type: 'pkcs8', format: 'pem' }) }
  return { caFile: '', certFile: '', keyFile: '', rules: { options, checksServers: false } }
}

/** Throws if a folder belongs to another holder, or to an authority that is not there. */
function requireOwnFolders(directory: string, holders: readonly CertificateHolder[]): void {
  const taken = new Set([authorityFolder])
  const authorityKey = join(directory, authorityFolder, 'ca.key')
  const requireAuthorityOf = (file: string): void => {
    if (!existsSync(file) || existsSync(authorityKey)) return
    throw new Error(`${authorityKey} is missing; put it back, or use a new directory`)
  }
  requireAuthorityOf(join(directory, authorityFolder, 'ca.crt'))
  for (const { name, host } of holders) {
    const { certFile } = tlsFilesIn(join(directory, name))
    requireAuthorityOf(certFile)
    const former = existsSync(certFile) ? load(certFile, (pem) => new X509Certificate(pem)) : null
    const isOtherKind = former !== null && !former.subjectAltName !== (host === undefined)
    if (taken.has(name) || isOtherKind) throw new Error(`the name ${name} is taken; use another`)
    taken.add(name)
  }
}

/** A renewed certificate stays bound to its cluster. */
function formerCluster(certFile: string): string {
  if (!existsSync(certFile)) return ''
  return clusterOf(load(certFile, (pem) => new X509Certificate(pem)).toLegacyObject())
}

function openAuthority(folder: string): { key: KeyObject; certificate: string } {
  const key = openKey(join(folder, 'ca.key'))
  const path = join(folder, 'ca.crt')
  if (!existsSync(path)) {
    const until = new Date(Date.now() + authorityDays * dayMs)
    replace(path, certificateOf(authorityName(key), key, until, authorityPurposes(), key))
  }
  const certificate = load(path, (pem) => new X509Certificate(pem))
  if (certificate.subject !== `CN=${authorityName(key)}`) {
    throw new Error(`${folder} is not an authority of kontiki certs; use a new directory`)
  }
  return { key, certificate: certificate.toString() }
}

/** Reads a private key, after creating it if necessary. */
function openKey(path: string): KeyObject {
  if (!existsSync(path)) {
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
    replace(path, privateKey.export({ type: 'pkcs8', format: 'pem' }).toString())
  }
  return load(path, createPrivateKey)
}

function load<Content>(path: string, parse: (pem: string) => Content): Content {
  try {
    return parse(readTextFile(path))
  } catch (error) {
    throw new Error(`cannot read ${path}: ${systemReason(error)}`)
  }
}

/** Writes a file that only this user can read. Readers see the old or the new one as a whole. */
function replace(path: string, text: string): void {
  try {
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 })
    writeFileSync(`${path}.new`, text, { mode: 0o600, flush: true })
    renameSync(`${path}.new`, path)
  } catch (error) {
    throw new Error(`cannot write ${path}: ${systemReason(error)}`)
  }
}

/* Certificates (RFC 5280). */

/** The encoded object identifiers. */
const identifiers = {
  ecdsaWithSha256: '2a8648ce3d040302',
  commonName: '550403',
  organizationalUnit: '55040b',
  subjectKeyIdentifier: '551d0e',
  keyUsage: '551d0f',
  subjectAltName: '551d11',
  basicConstraints: '551d13',
  authorityKeyIdentifier: '551d23',
  extKeyUsage: '551d25',
  serverAuth: '2b06010505070301',
  clientAuth: '2b06010505070302',
}

type Identifier = keyof typeof identifiers

/** Returns a certificate in the format PEM. It is valid since yesterday, because clocks differ. */
function certificateOf(
  name: string,
  key: KeyObject,
  until: Date,
  purposes: readonly Buffer[],
  signer: KeyObject,
  clusterId = '',
): string {
  const algorithm = sequence(identifier('ecdsaWithSha256'))
  const extensions = sequence(
    ...purposes,
    extension('subjectKeyIdentifier', der('octets', idOfKey(key))),
    extension('authorityKeyIdentifier', sequence(der('keyIdentifier', idOfKey(signer)))),
  )
  const content = sequence(
    der('version', der('integer', Buffer.of(2))),
    der('integer', Buffer.of(1), randomBytes(16)),
    algorithm,
    distinguished(authorityName(signer)),
    sequence(time(new Date(Date.now() - dayMs)), time(until)),
    distinguished(name, clusterId),
    publicPartOf(key),
    der('extensions', extensions),
  )
  const signature = der('bits', Buffer.of(0), sign('sha256', content, signer))
  return new X509Certificate(sequence(content, algorithm, signature)).toString()
}

function authorityPurposes(): Buffer[] {
  const signsCertificates = der('bits', Buffer.of(2, 0x04))
  return [
    extension('basicConstraints', sequence(yes(), der('integer', Buffer.of(0))), true),
    extension('keyUsage', signsCertificates, true),
  ]
}

/** A server is a client too. Its hosts are for the clients of etcd, which check them. */
function purposesOf({ host }: CertificateHolder): Buffer[] {
  const signs = extension('keyUsage', der('bits', Buffer.of(7, 0x80)), true)
  const client = identifier('clientAuth')
  if (host === undefined) return [signs, extension('extKeyUsage', sequence(client))]
  const hosts = [...new Set([host, 'localhost', '127.0.0.1', '::1'])]
  return [
    signs,
    extension('extKeyUsage', sequence(identifier('serverAuth'), client)),
    extension('subjectAltName', sequence(...hosts.map(alternativeName))),
  ]
}

function alternativeName(host: string): Buffer {
  if (isIP(host) === 0) return der('dnsName', Buffer.from(host))
  if (isIP(host) === 4) return der('ipAddress', Buffer.from(host.split('.').map(Number)))
  const usual = new URL(`http://[${host.replace(/%.*/, '')}]`).hostname.slice(1, -1)
  const [before = '', after = ''] = usual.split('::').map((part) => {
    return part.replace(/(\w+):?/g, (_, group: string) => group.padStart(4, '0'))
  })
  return der('ipAddress', Buffer.from(before.padEnd(32 - after.length, '0') + after, 'hex'))
}

function authorityName(key: KeyObject): string {
  return `Kontiki authority ${idOfKey(key).toString('hex', 0, 6)}`
}

function publicPartOf(key: KeyObject): Buffer {
  return createPublicKey(key).export({ type: 'spki', format: 'der' })
}

function idOfKey(key: KeyObject): Buffer {
  return createHash('sha256').update(publicPartOf(key)).digest().subarray(0, 20)
}

function distinguished(name: string, clusterId = ''): Buffer {
  const part = (kind: Identifier, text: string): Buffer =>
    der('set', sequence(identifier(kind), der('text', Buffer.from(text))))
  const unit = clusterId === '' ? [] : [part('organizationalUnit', clusterUnit + clusterId)]
  return sequence(...unit, part('commonName', name))
}

function extension(name: Identifier, value: Buffer, isCritical = false): Buffer {
  return sequence(identifier(name), ...(isCritical ? [yes()] : []), der('octets', value))
}

function time(date: Date): Buffer {
  const text = Buffer.from(date.toISOString().replace(/[-:T]|\.\d+/g, ''))
  return date.getUTCFullYear() < 2050 ? der('shortTime', text.subarray(2)) : der('time', text)
}

/* The encoding DER (X.690): a tag, a length, and the content. */

const tags = {
  boolean: 0x01,
  integer: 0x02,
  bits: 0x03,
  octets: 0x04,
  identifier: 0x06,
  text: 0x0c,
  shortTime: 0x17,
  time: 0x18,
  sequence: 0x30,
  set: 0x31,
  keyIdentifier: 0x80,
  dnsName: 0x82,
  ipAddress: 0x87,
  version: 0xa0,
  extensions: 0xa3,
}

/** The content must be shorter than 64 KiB. */
function der(tag: keyof typeof tags, ...parts: readonly Buffer[]): Buffer {
  const content = Buffer.concat(parts)
  const { length } = content
  const high = length < 0x80 ? [] : length < 0x100 ? [0x81] : [0x82, length >> 8]
  return Buffer.concat([Buffer.of(tags[tag], ...high, length & 0xff), content])
}

function sequence(...parts: readonly Buffer[]): Buffer {
  return der('sequence', ...parts)
}

function identifier(name: Identifier): Buffer {
  return der('identifier', Buffer.from(identifiers[name], 'hex'))
}

function yes(): Buffer {
  return der('boolean', Buffer.of(0xff))
}
