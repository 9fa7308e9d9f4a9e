/**
 * TLS from a shared secret. The key of an authority is derived from the secret, and certifies a
 * random key of this process. The rest is TLS 1.3 with a certificate at both ends, so each
 * connection has keys of its own, which the secret does not reveal later. See SECURITY.md.
 */
import {
  createECDH,
  createPrivateKey,
  generateKeyPairSync,
  type KeyObject,
  scryptSync,
} from 'node:crypto'
import { OptionError } from '../../base/options.ts'
import type { TlsFiles } from './tls.ts'
import { secretLengthMin, weaknessOf } from './weak-secret.ts'
import { authorityName, authorityPurposes, certificateOf, purposesOf } from './x509.ts'

/** The date for a certificate that does not expire (RFC 5280, 4.1.2.5). */
const noExpiry = new Date('9999-12-31T23:59:59Z')

/**
 * Returns TLS settings that authenticate with the first secret, and accept either secret. Throws an
 * {@link OptionError}, whose message never contains a secret.
 */
export function tlsForSecrets(given: unknown): TlsFiles {
  const secrets = secretsIn(given)
  const authorities = secrets.map(authorityKeyOf)
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const signer = authorities[0] as KeyObject
  const options = {
    ca: authorities
      .map((key) => certificateOf(authorityName(key), key, noExpiry, authorityPurposes(), key))
      .join(''),
    // The certificate has no name, because a name would count as a user of the store.
    cert: certificateOf('', privateKey, noExpiry, purposesOf('localhost'), signer),
    key: privateKey.export({ type: 'pkcs8', format: 'pem' }),
    requestCert: true,
  }
  const rules = {
    options,
    checksServers: true,
    ofSecrets: authorities.map(authorityName),
    secretWeaknesses: weaknessesOf(secrets),
  }
  return { caFile: '', certFile: '', keyFile: '', rules }
}

/** Describes each secret that looks guessable, without quoting any of it. */
function weaknessesOf(secrets: readonly string[]): string[] {
  return secrets.flatMap((secret, at) => {
    const weakness = weaknessOf(secret)
    if (weakness === null) return []
    if (secrets.length === 1) return `it ${weakness}`
    return `the ${at === 0 ? 'first' : 'second'} of the two secrets ${weakness}`
  })
}

/** Parses the setting `secret`, which has one secret, or two during a rotation. */
export function secretsIn(given: unknown): string[] {
  const texts = [given].flat()
  if (!texts.every((one) => typeof one === 'string')) {
    throw new OptionError('secret', 'must be a string, or an array of two')
  }
  const lines = texts.flatMap((text) =>
    joinWrappedBase64(text)
      .trim()
      .split(/\s*(?:,\s*\n|\n\s*,?)\s*/),
  )
  const secrets = lines.flatMap(secretsInLine)
  const counting = 'each line or part between commas counts as a secret, even a comment'
  if (secrets.length === 0 || secrets.some(({ length }) => length < secretLengthMin)) {
    const rule = `must have at least ${secretLengthMin} characters`
    const hint = secrets.length > 1 ? ` (${counting})` : ''
    throw new OptionError('secret', `${rule}${hint}; create one with: openssl rand -hex 32`)
  }
  if (secrets.length <= 2) return secrets
  throw new OptionError(
    'secret',
    `must be one, or two during a change; there are ${secrets.length} (${counting})`,
  )
}

/** Hex, a UUID, or 32 bytes in base64. No part of a generated password looks like this. */
const completeSecret = /^([\da-f-]{32,}|[a-z\d+/]{43}=)$/i

/**
 * Splits a line at its commas, unless they belong to one generated password. Then some part is too
 * short for a secret, and no part is evidently a complete one.
 */
function secretsInLine(line: string): string[] {
  const parts = line.split(/\s*,\s*/)
  const isLong = (part: string): boolean => part.length >= secretLengthMin
  const isList = parts.every(isLong) || parts.some((part) => completeSecret.test(part))
  return isList ? parts : [line]
}

/** A full line of `openssl rand -base64` or `base64`, and a last line too short for a secret. */
const wrappedBase64 =
  /(?<![^\s,])([a-z\d+/]{64}|[a-z\d+/]{76})\s*\n\s*((?:[a-z\d+/=]{4}){1,7})(?=\s*([,\n]|$))/gi

/** Joins the two lines that `openssl rand -base64 64` prints. Two valid secrets stay separate. */
function joinWrappedBase64(text: string): string {
  return text.replace(wrappedBase64, (lines, first: string, rest: string) => {
    const isHex = /^[\da-f]+$/i.test(first)
    return isHex ? lines : first + rest
  })
}

/** Derives the authority's key (about 10 ms). Changing the parameters would break compatibility. */
function authorityKeyOf(secret: string): KeyObject {
  const scalar = scryptSync(secret, 'kontiki secret 1', 32, { N: 4096, r: 8, p: 1 })
  // A private key must be below the order of the curve.
  scalar[0] = (scalar[0] as number) & 0x7f
  const curve = createECDH('prime256v1')
  curve.setPrivateKey(scalar)
  const point = curve.getPublicKey()
  const [x, y] = [point.toString('base64url', 1, 33), point.toString('base64url', 33)]
  const key = { kty: 'EC', crv: 'P-256', d: scalar.toString('base64url'), x, y }
  return createPrivateKey({ key, format: 'jwk' })
}
