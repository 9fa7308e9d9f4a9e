/**
 * Writes the certificates (RFC 5280) that a cluster needs. Node.js only reads certificates.
 * This file parses nothing and has no cryptography: Node signs each certificate, and parses it.
 *
 * `@peculiar/x509` 3.1.0 would replace only a part of this file. It installs 17 packages, needs a
 * polyfill for the global `Reflect`, and signs only asynchronously, while `--auto-tls` needs its
 * certificate at once. Use it if Kontiki has to read signing requests or write revocation lists.
 */
import {
  createHash,
  createPublicKey,
  type KeyObject,
  randomBytes,
  sign,
  X509Certificate,
} from 'node:crypto'
import { isIP } from 'node:net'
import { clusterUnitPrefix, dayMs } from './tls.ts'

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

/** Returns a certificate in PEM format. It is valid since yesterday, because clocks differ. */
export function certificateOf(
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
    distinguishedName(authorityName(signer)),
    sequence(derTime(new Date(Date.now() - dayMs)), derTime(until)),
    distinguishedName(name, clusterId),
    publicPartOf(key),
    der('extensions', extensions),
  )
  const signature = der('bits', Buffer.of(0), sign('sha256', content, signer))
  return new X509Certificate(sequence(content, algorithm, signature)).toString()
}

export function authorityPurposes(): Buffer[] {
  const signsCertificates = der('bits', Buffer.of(2, 0x04))
  return [
    extension('basicConstraints', sequence(derTrue(), der('integer', Buffer.of(0))), true),
    extension('keyUsage', signsCertificates, true),
  ]
}

/**
 * Returns the extensions for a server's certificate, or for a client's if there is no host. A
 * server's certificate also works as a client's. It lists hosts, because etcd clients check them.
 */
export function purposesOf(host: string | undefined): Buffer[] {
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

export function authorityName(key: KeyObject): string {
  return `Kontiki authority ${idOfKey(key).toString('hex', 0, 6)}`
}

function publicPartOf(key: KeyObject): Buffer {
  return createPublicKey(key).export({ type: 'spki', format: 'der' })
}

function idOfKey(key: KeyObject): Buffer {
  return createHash('sha256').update(publicPartOf(key)).digest().subarray(0, 20)
}

function distinguishedName(name: string, clusterId = ''): Buffer {
  const part = (kind: Identifier, text: string): Buffer =>
    der('set', sequence(identifier(kind), der('text', Buffer.from(text))))
  const unit = clusterId === '' ? [] : [part('organizationalUnit', clusterUnitPrefix + clusterId)]
  return sequence(...unit, part('commonName', name))
}

function extension(name: Identifier, value: Buffer, isCritical = false): Buffer {
  return sequence(identifier(name), ...(isCritical ? [derTrue()] : []), der('octets', value))
}

function derTime(date: Date): Buffer {
  const text = Buffer.from(date.toISOString().replace(/[-:T]|\.\d+/g, ''))
  return date.getUTCFullYear() < 2050 ? der('shortTime', text.subarray(2)) : der('time', text)
}

/** The DER encoding (X.690): a tag, a length, and the content. */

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

/** Encodes one DER value. Its content must be shorter than 64 KiB. */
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

function derTrue(): Buffer {
  return der('boolean', Buffer.of(0xff))
}
