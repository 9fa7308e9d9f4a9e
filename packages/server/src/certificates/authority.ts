/** A small certificate authority for one cluster, with its keys and certificates in folders. */

import { createPrivateKey, generateKeyPairSync, type KeyObject, X509Certificate } from 'node:crypto'
import { existsSync, mkdirSync, renameSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { TlsOptions } from 'node:tls'
import type { TlsFiles } from 'kontiki'
import { tlsFilesIn } from 'kontiki/internal/api/settings/index.js'
import { readTextFile, retryWhileInUse } from 'kontiki/internal/cluster/disk/index.js'
import {
  authorityName,
  authorityPurposes,
  certificateOf,
  clusterOf,
  dayMs,
  purposesOf,
} from 'kontiki/internal/cluster/transport/index.js'
import { root } from 'kontiki/internal/store/machine/index.js'
import { systemReason } from '../cli/errors.ts'

/** The server or client that a certificate is issued to. A client has no host. */
interface CertificateHolder {
  readonly name: string
  readonly host?: string
}

const authorityFolder = 'authority'
const authorityDays = 20 * 365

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
    // Reuse the key, so that a renewal changes one file and a server never reads a mismatched pair.
    const key = openKey(keyFile)
    if (!existsSync(caFile)) writePrivateFile(caFile, authority.certificate)
    const [purposes, cluster] = [purposesOf(holder.host), clusterId ?? existingClusterId(certFile)]
    writePrivateFile(
      certFile,
      certificateOf(holder.name, key, until, purposes, authority.key, cluster),
    )
    const kind = holder.host === undefined ? 'client' : 'server'
    return `${folder}: for the ${kind} ${holder.name}, until ${until.toISOString().slice(0, 10)}`
  })
  return [...lines, `${join(directory, authorityFolder)}: signs certificates; keep it secret`]
}

/** Writes the TLS files that are derived from a secret, for etcd clients and browsers. */
export function writeTlsFolder({ rules }: TlsFiles, folder: string): void {
  const { caFile, certFile, keyFile } = tlsFilesIn(folder)
  if (existsSync(keyFile)) throw new Error(`${keyFile} exists; use a new directory`)
  writePrivateFile(caFile, String(rules?.options.ca))
  writePrivateFile(certFile, String(rules?.options.cert))
  writePrivateFile(keyFile, String(rules?.options.key))
}

/** Returns self-signed TLS with an in-memory key. It encrypts, but authenticates no peer. */
export function automaticTls(protocol: TlsOptions = {}): TlsFiles {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const name = authorityName(privateKey)
  const until = new Date(Date.now() + authorityDays * dayMs)
  const purposes = purposesOf('localhost')
  const cert = certificateOf(name, privateKey, until, purposes, privateKey)
  const options = { ...protocol, cert, key: privateKey.export({ type: 'pkcs8', format: 'pem' }) }
  return { caFile: '', certFile: '', keyFile: '', rules: { options, checksServers: false } }
}

/** Throws if a folder belongs to another holder, or if the key of its authority is missing. */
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
    const former = existsSync(certFile)
      ? readPemFile(certFile, (pem) => new X509Certificate(pem))
      : null
    const isOtherKind = former !== null && !former.subjectAltName !== (host === undefined)
    if (taken.has(name) || isOtherKind) throw new Error(`the name ${name} is taken; use another`)
    taken.add(name)
  }
}

/** Returns the cluster id in an existing certificate, which a renewal keeps; '' if it has none. */
function existingClusterId(certFile: string): string {
  if (!existsSync(certFile)) return ''
  return clusterOf(readPemFile(certFile, (pem) => new X509Certificate(pem)).toLegacyObject())
}

function openAuthority(folder: string): { key: KeyObject; certificate: string } {
  const key = openKey(join(folder, 'ca.key'))
  const path = join(folder, 'ca.crt')
  if (!existsSync(path)) {
    const until = new Date(Date.now() + authorityDays * dayMs)
    writePrivateFile(path, certificateOf(authorityName(key), key, until, authorityPurposes(), key))
  }
  const certificate = readPemFile(path, (pem) => new X509Certificate(pem))
  if (certificate.subject !== `CN=${authorityName(key)}`) {
    throw new Error(`${folder} is not an authority of kontiki certs; use a new directory`)
  }
  return { key, certificate: certificate.toString() }
}

/** Reads a private key, after creating it if necessary. */
function openKey(path: string): KeyObject {
  if (!existsSync(path)) {
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
    writePrivateFile(path, privateKey.export({ type: 'pkcs8', format: 'pem' }).toString())
  }
  return readPemFile(path, createPrivateKey)
}

function readPemFile<Content>(path: string, parse: (pem: string) => Content): Content {
  try {
    return parse(readTextFile(path))
  } catch (error) {
    throw new Error(`cannot read ${path}: ${systemReason(error)}`)
  }
}

/** Writes a file atomically, and makes it readable only by this user. */
function writePrivateFile(path: string, text: string): void {
  try {
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 })
    writeFileSync(`${path}.new`, text, { mode: 0o600, flush: true })
    retryWhileInUse(() => renameSync(`${path}.new`, path))
  } catch (error) {
    throw new Error(`cannot write ${path}: ${systemReason(error)}`)
  }
}
