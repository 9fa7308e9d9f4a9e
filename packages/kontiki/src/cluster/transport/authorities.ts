/** The certificate authorities that a connection trusts: those of a file, or of the system. */
import { X509Certificate } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'

/** The extended key usages of server and client certificates (RFC 5280, 4.2.1.12). */
export const serverAuth = '1.3.6.1.5.5.7.3.1'
const clientAuth = '1.3.6.1.5.5.7.3.2'

/** The same extended key usages, encoded in DER. */
const encodedPurposes: ReadonlyMap<string, Buffer> = new Map([
  [serverAuth, Buffer.from('06082b06010505070301', 'hex')],
  [clientAuth, Buffer.from('06082b06010505070302', 'hex')],
])

/** Returns the certificates in a PEM text. */
export function certificateBlocks(text: string): string[] {
  return text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? []
}

/**
 * Returns the option `ca` of `node:tls` that trusts each of these certificates. OpenSSL trusts an
 * intermediate authority without its root only as a TRUSTED CERTIFICATE that lists its purposes.
 */
export function trustedPem(text: string, authorities: readonly X509Certificate[]): string {
  const sequenceOf = (content: Buffer) => Buffer.concat([Buffer.of(0x30, content.length), content])
  const marked = authorities.flatMap(({ raw, subject, issuer, keyUsage }) => {
    const purposes = [...encodedPurposes].filter(([name]) => keyUsage?.includes(name) ?? true)
    if (subject === issuer || purposes.length === 0) return []
    const trust = sequenceOf(sequenceOf(Buffer.concat(purposes.map(([, bytes]) => bytes))))
    const body = Buffer.concat([raw, trust])
      .toString('base64')
      .replace(/.{1,64}/g, '$&\n')
    return `-----BEGIN TRUSTED CERTIFICATE-----\n${body}-----END TRUSTED CERTIFICATE-----\n`
  })
  // The TRUSTED CERTIFICATE blocks come first, because OpenSSL ignores later duplicates.
  return marked.join('') + text
}

/** Where Debian, Red Hat, SUSE, Alpine and the BSDs collect their authorities. */
const caFiles = [
  '/etc/ssl/certs/ca-certificates.crt',
  '/etc/pki/tls/certs/ca-bundle.crt',
  '/etc/ssl/ca-bundle.pem',
  '/etc/ssl/cert.pem',
]
const caFolders = ['/etc/ssl/certs', '/etc/pki/tls/certs']

let cachedSystemAuthorities: string | undefined

/**
 * Returns the authorities of the system, as {@link trustedPem} does; '' if it has none. They are
 * read once. `SSL_CERT_FILE` and `SSL_CERT_DIR` replace the usual places, as in OpenSSL and Go.
 */
export function systemAuthorities(): string {
  if (cachedSystemAuthorities !== undefined) return cachedSystemAuthorities
  const { SSL_CERT_FILE, SSL_CERT_DIR, NODE_EXTRA_CA_CERTS } = process.env
  const inFolders = (SSL_CERT_DIR ? SSL_CERT_DIR.split(delimiter) : caFolders).flatMap((path) =>
    emptyIfThrows(() => readdirSync(path).map((name) => join(path, name))),
  )
  const blocksIn = (path: string) =>
    emptyIfThrows(() => certificateBlocks(readFileSync(path, 'latin1')))
  const found = [...(SSL_CERT_FILE ? [SSL_CERT_FILE] : caFiles), ...inFolders].flatMap(blocksIn)
  if (found.length > 0 && NODE_EXTRA_CA_CERTS) found.push(...blocksIn(NODE_EXTRA_CA_CERTS))
  const authorities = [...new Set(found)].flatMap((one) =>
    emptyIfThrows(() => [new X509Certificate(one)]),
  )
  cachedSystemAuthorities = trustedPem(authorities.join(''), authorities)
  return cachedSystemAuthorities
}

/** Returns [] if `read` throws: the usual paths may be missing, or contain other files. */
function emptyIfThrows<T>(read: () => T[]): T[] {
  try {
    return read()
  } catch {
    return []
  }
}
