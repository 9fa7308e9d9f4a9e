/**
 * Encryption and identity of connections: TLS 1.3, with a certificate of the cluster's authority at
 * both ends. docs/operations/tls.md describes it for operators.
 *
 * A certificate for servers (`serverAuth`) proves the name of a member, which is its common name.
 * Host names are not checked, because a member keeps its name when it moves. Any other certificate
 * is that of a client, which can neither send the messages of Raft nor answer other clients.
 * {@link TlsRules} replace this for the certificates of etcd, and for those without an authority.
 */

import { X509Certificate } from 'node:crypto'
import type { Socket } from 'node:net'
import {
  checkServerIdentity as checkHost,
  connect,
  createSecureContext,
  createServer,
  type DetailedPeerCertificate,
  type PeerCertificate,
  type SecureContext,
  type Server,
  TLSSocket,
  type TlsOptions,
} from 'node:tls'
import { readTextFile } from '../disk/index.ts'
import { systemCode, TransportError } from './errors.ts'

/** The paths of the files for TLS, all in the format PEM. */
export interface TlsFiles {
  /** The certificates of the authorities that are trusted. */
  readonly caFile: string
  /** The certificate of this server or client. */
  readonly certFile: string
  /** Its private key. */
  readonly keyFile: string
  /** @hidden Only for the programs of this repository. */
  readonly rules?: TlsRules
}

/**
 * Rules for certificates that do not prove the name of a member. With them, a path may be ''.
 * Without `caFile`, a server accepts every connection.
 */
export interface TlsRules {
  /** Versions and ciphers, or a certificate that is in no file. */
  readonly options: TlsOptions
  /** Whether a server needs a trusted certificate for the host in its address. */
  readonly checksServers: boolean
  /** Returns why a trusted certificate is refused; null if it is not. An exception refuses too. */
  readonly problemOf?: (certificate: DetailedPeerCertificate) => string | null
}

/** The files are read again for a new connection, but at most once in this time. */
const reloadMs = 1000

/** The purpose of a certificate for servers (RFC 5280, 4.2.1.12). */
const serverAuth = '1.3.6.1.5.5.7.3.1'

/** A certificate for one cluster has an organizational unit of this text and the cluster's id. */
export const clusterUnit = 'kontiki-cluster:'

/** Returns the id of the cluster that a certificate is for; '' if it is for any. */
export function clusterOf({ subject }: Partial<PeerCertificate>): string {
  const unit = [subject?.OU ?? []].flat().find((one) => one.startsWith(clusterUnit))
  return unit?.slice(clusterUnit.length) ?? ''
}

const dayMs = 24 * 60 * 60 * 1000

/** A server warns so long before a certificate expires, but only in its last quarter. */
const expiryWarningMs = 30 * dayMs
const expiryCheckMs = 60_000

interface LoadedFiles {
  readonly clusterId: string
  /** The own certificate and its authorities, with the paths of their files. */
  readonly needed: readonly (readonly [string, X509Certificate])[]
  readonly options: TlsOptions
  readonly context: SecureContext
}

/** The certificate of a server or a client. It follows changes of its files. */
export class Credentials {
  /** Reports changed files that cannot be used, and refused connections. */
  warn: (text: string) => void = () => {}
  readonly #files: TlsFiles
  readonly #serverId: string | null
  #loaded: LoadedFiles | null = null
  #readAt: number = performance.now()
  #problem = ''
  #quietUntil = 0

  /** `serverId` is null for a client. Throws a {@link TransportError} if a file is not usable. */
  constructor(files: TlsFiles, serverId: string | null) {
    this.#files = files
    this.#serverId = serverId
    this.#load()
  }

  /** Options for a server of `node:tls`. It is the same object until the files change. */
  get serverOptions(): TlsOptions {
    return this.#current.options
  }

  /** The id of the cluster that the own certificate is for; '' if it is for any. */
  get clusterId(): string {
    return this.#current.clusterId
  }

  /** Warns once a day while a certificate is about to expire. Returns a function that ends it. */
  watchExpiry(): () => void {
    let warnedAt = -Infinity
    const check = (): void => {
      timer = setTimeout(check, expiryCheckMs).unref()
      const expiring = this.#current.needed.filter(([, one]) => expiresSoon(one))
      if (expiring.length === 0) warnedAt = -Infinity
      if (Date.now() < warnedAt + dayMs) return
      for (const [path, { validTo }] of expiring) {
        warnedAt = Date.now()
        this.warn(`the certificate ${path} is valid only until ${validTo}; renew it`)
      }
    }
    let timer = setTimeout(check).unref()
    return () => clearTimeout(timer)
  }

  /** Whether the certificate of a member contains its name. */
  get provesNames(): boolean {
    return this.#files.rules === undefined
  }

  /** Returns whether a connection may continue after its handshake. Reports a refusal. */
  admits(socket: TLSSocket): boolean {
    if (this.provesNames && this.clusterId === '') return true
    const problem = this.#ruleProblem(socket.getPeerCertificate(true))
    if (problem !== null) this.refused(`client certificate authentication failed: it ${problem}`)
    return problem === null
  }

  /** Reports a refused connection, unless another one was reported recently. */
  refused(text: string): void {
    if (performance.now() < this.#quietUntil) return
    this.#quietUntil = performance.now() + quietMs
    this.warn(text)
  }

  #ruleProblem(certificate: PeerCertificate): string | null {
    const [ours, theirs] = [this.clusterId, clusterOf(certificate ?? {})]
    if (ours !== '' && theirs !== '' && ours !== theirs) {
      return `is for the cluster ${JSON.stringify(theirs)}, not for ${JSON.stringify(ours)}`
    }
    try {
      return this.#files.rules?.problemOf?.(certificate as DetailedPeerCertificate) ?? null
    } catch (error) {
      return `could not be checked: ${(error as Error).message}`
    }
  }

  /** Connects to the member with this name; '' is any member. Others receive no data. */
  connect(host: string, port: number, serverId: string): Socket {
    const checkServerIdentity = (_: string, certificate: PeerCertificate): Error | undefined => {
      if (!this.provesNames) return checkHost(host, certificate)
      const problem = memberProblem(certificate, serverId) ?? this.#ruleProblem(certificate)
      return problem === null ? undefined : new Error(`its certificate ${problem}`)
    }
    const secureContext = this.#current.context
    const rejectUnauthorized = this.#files.rules?.checksServers ?? true
    return connect({ host, port, secureContext, checkServerIdentity, rejectUnauthorized })
  }

  get #current(): LoadedFiles {
    if (performance.now() >= this.#readAt + reloadMs) this.#reload()
    return this.#loaded as LoadedFiles
  }

  #reload(): void {
    this.#readAt = performance.now()
    try {
      this.#load()
      this.#problem = ''
    } catch (error) {
      const { message } = error as Error
      if (message !== this.#problem) this.warn(`${message}; the files from before stay in use`)
      this.#problem = message
    }
  }

  #load(): void {
    const { caFile, certFile, keyFile, rules } = this.#files
    const textOf = (path: string) => (path === '' && rules !== undefined ? undefined : read(path))
    const texts = { ca: textOf(caFile), cert: textOf(certFile), key: textOf(keyFile) }
    const requestCert = texts.ca !== undefined
    const strict = { minVersion: 'TLSv1.3', requestCert, rejectUnauthorized: true } as const
    const options = { ...texts, ...strict, ...rules?.options }
    const chain = texts.cert === undefined ? [] : parse(certFile, texts.cert)
    if (chain[0] !== undefined) requireValid(certFile, chain[0])
    const before = this.#loaded?.options
    const parts = ['ca', 'cert', 'key'] as const
    if (before !== undefined && parts.every((part) => options[part] === before[part])) return
    const authorities = texts.ca === undefined ? [] : parse(caFile, texts.ca)
    if (this.provesNames) this.#requireOfCluster(chain, authorities)
    const needed = [
      ...chain.map((one) => [certFile, one] as const),
      ...latestIssuer(chain, authorities).map((one) => [caFile, one] as const),
    ]
    try {
      const clusterId = this.provesNames ? clusterOf(chain[0]?.toLegacyObject() ?? {}) : ''
      this.#loaded = { clusterId, needed, options, context: createSecureContext(options) }
    } catch (error) {
      throw unusable(`${keyFile} must be the key of ${certFile} (${systemCode(error)})`)
    }
  }

  #requireOfCluster(chain: X509Certificate[], authorities: X509Certificate[]): void {
    const { caFile, certFile } = this.#files
    const own = chain[0] as X509Certificate
    if (latestIssuer(chain, authorities).length === 0) {
      throw unusable(`the certificate ${certFile} must be of an authority in ${caFile}`)
    }
    const id = this.#serverId
    const problem = id === null ? null : memberProblem(own.toLegacyObject(), id)
    if (problem !== null) throw unusable(`the certificate ${certFile} ${problem}`)
  }
}

function expiresSoon({ validFrom, validTo }: X509Certificate): boolean {
  const end = Date.parse(validTo)
  return end - Date.now() < Math.min(expiryWarningMs, (end - Date.parse(validFrom)) / 4)
}

/** Returns at most one authority: a file can contain a renewed one beside its predecessor. */
function latestIssuer(chain: X509Certificate[], authorities: X509Certificate[]): X509Certificate[] {
  return authorities
    .filter((issuer) => chain.some((one) => one.checkIssued(issuer)))
    .sort((one, other) => Date.parse(one.validTo) - Date.parse(other.validTo))
    .slice(-1)
}

function requireValid(path: string, { validFrom, validTo }: X509Certificate): void {
  if (Date.parse(validFrom) > Date.now()) {
    throw unusable(`the certificate ${path} is valid from ${validFrom}; check the clock`)
  }
  if (Date.parse(validTo) < Date.now()) {
    throw unusable(`the certificate ${path} expired on ${validTo}; renew it`)
  }
}

function read(path: string): string {
  try {
    const text = readTextFile(path)
    if (text === '') throw new Error('it is empty')
    return text
  } catch (error) {
    throw unusable(`cannot read ${path} (${systemCode(error)}); kontiki certs creates such files`)
  }
}

/** Returns the certificates in a file, at least one. */
function parse(path: string, text: string): X509Certificate[] {
  const blocks = text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? ['']
  try {
    return blocks.map((block) => new X509Certificate(block))
  } catch {
    throw unusable(`${path} must contain a certificate in the format PEM`)
  }
}

function unusable(problem: string): TransportError {
  return new TransportError('INVALID_CERTIFICATE', problem)
}

/** Returns why a certificate is not that of a member ('' is any member); null if it is. */
function memberProblem(certificate: Partial<PeerCertificate>, serverId: string): string | null {
  if (certificate.ext_key_usage?.includes(serverAuth) !== true) {
    return 'is for a client, not for a server'
  }
  const name = certificate.subject?.CN
  if (serverId === '' || name === serverId) return null
  return `is for the server ${JSON.stringify(name)}, not for ${JSON.stringify(serverId)}`
}

/** Returns why the other end is not this member; null if it is, or if there is no TLS. */
export function identityProblem(socket: Socket, serverId: string): string | null {
  if (!(socket instanceof TLSSocket)) return null
  const problem = memberProblem(socket.getPeerCertificate() ?? {}, serverId)
  return problem === null ? null : `the certificate ${problem}`
}

/** The time in which the other end must prove its identity. */
const handshakeTimeout = 10_000

/** Refused connections are reported at most once in this time, because strangers cause them. */
const quietMs = 60_000

/** Turns accepted connections into encrypted ones. Those without a valid certificate are closed. */
export class TlsAcceptor {
  readonly #credentials: Credentials
  readonly #server: Server
  #options: TlsOptions

  constructor(credentials: Credentials, secured: (socket: Socket) => void) {
    this.#credentials = credentials
    this.#options = credentials.serverOptions
    this.#server = createServer({ ...this.#options, handshakeTimeout }, (socket) => {
      if (credentials.admits(socket)) secured(socket)
      else socket.destroy()
    })
    this.#server.on('tlsClientError', (error, socket) => {
      socket.destroy()
      this.#report(systemCode(socket.authorizationError ?? error))
    })
  }

  #report(reason: string): void {
    // Checks of a load balancer only open and close a connection.
    if (reason === 'ECONNRESET') return
    const rule = "clients and servers need TLS, and a certificate of this cluster's authority"
    this.#credentials.refused(`refused a connection (${reason}): ${rule}`)
  }

  accept(socket: Socket): void {
    const options = this.#credentials.serverOptions
    if (options !== this.#options) this.#server.setSecureContext(options)
    this.#options = options
    this.#server.emit('connection', socket)
  }
}

/** Returns the common name in the verified certificate of the other end; '' if there is none. */
export function certifiedNameOf(socket: Socket): string {
  if (!(socket instanceof TLSSocket && socket.authorized)) return ''
  const name: unknown = socket.getPeerCertificate()?.subject?.CN
  return typeof name === 'string' ? name : ''
}
