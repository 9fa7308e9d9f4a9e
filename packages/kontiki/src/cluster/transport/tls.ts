/**
 * Encryption and identity of connections: TLS 1.3, with a certificate of the cluster's authority at
 * both ends. docs/operations/tls.md describes it for operators.
 *
 * A certificate for servers (`serverAuth`) proves the name of a member, which is its common name.
 * Host names are not checked, because a member keeps its name when it moves. Any other certificate
 * is that of a client, which can neither send the messages of Raft nor answer other clients.
 * {@link TlsRules} replace this for the certificates of etcd, for those of a secret, and for
 * those without an authority.
 */

import { constants, createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto'
import { isIP, type Socket } from 'node:net'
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
import { readTextFile, UndecodableText } from '../disk/index.ts'
import { formatAddress, plainAddress } from './addresses.ts'
import { certificateBlocks, serverAuth, systemAuthorities, trustedPem } from './authorities.ts'
import { systemCode, TransportError } from './errors.ts'
import { lookup } from './host-names.ts'
import { shownPath } from './shown-path.ts'

/** The paths of the files for TLS, all in PEM format. */
export interface TlsFiles {
  /** The certificates of the authorities that are trusted. */
  readonly caFile: string
  /** The certificate of this server or client. */
  readonly certFile: string
  /** The private key of that certificate. */
  readonly keyFile: string
  /** @hidden Only for the programs of this repository. */
  readonly rules?: TlsRules
}

/**
 * Rules for certificates that do not contain a member's name. With rules, a path in `TlsFiles` may
 * be ''. Without `caFile`, a server accepts every connection, and dials with the system's
 * authorities.
 */
export interface TlsRules {
  /** Further options of `node:tls`: versions, ciphers, or a certificate that is in no file. */
  readonly options: TlsOptions
  /** Whether an outgoing connection verifies the server's certificate and host name. */
  readonly checksServers: boolean
  /**
   * The names of the certificate authorities derived from the shared secrets. The first has signed
   * this process's certificate. Their certificates are valid for every host.
   */
  readonly ofSecrets?: readonly string[]
  /** A description of each shared secret that looks guessable. */
  readonly secretWeaknesses?: readonly string[]
  /** Returns why a trusted certificate is refused; null if it is not. An exception refuses too. */
  readonly problemOf?: (certificate: DetailedPeerCertificate) => string | null
  /** Whether `problemOf` needs the issuers of a certificate. They take milliseconds to read. */
  readonly checksIssuers?: boolean
  /** Resolves with whether a trusted certificate may be used from an IP address. */
  readonly allowsSource?: (certificate: X509Certificate, address: string) => Promise<boolean>
  /** The IP address from which this server opens connections. */
  readonly localAddress?: string | undefined
  /** A separate certificate for the connections that this server opens. */
  readonly dialsWith?: Pick<TlsFiles, 'certFile' | 'keyFile'> | undefined
}

/** The minimum interval at which new connections cause the files to be read again. */
const reloadIntervalMs = 1000

/** Restricts a certificate to one cluster: its organizational unit is this prefix and the id. */
export const clusterUnitPrefix = 'kontiki-cluster:'

/** Returns the id of the cluster that a certificate is for; '' if it is for any. */
export function clusterOf({ subject }: Partial<PeerCertificate>): string {
  const unit = [subject?.OU ?? []].flat().find((one) => one.startsWith(clusterUnitPrefix))
  return unit?.slice(clusterUnitPrefix.length) ?? ''
}

export const dayMs: number = 24 * 60 * 60 * 1000

/** A server warns this long before a certificate expires, or later for a short-lived one. */
const expiryWarningMs = 30 * dayMs
const expiryCheckMs = 60_000

const wrongSecretText = 'it has another secret'

interface LoadedFiles {
  readonly clusterId: string
  /** The certificates to watch for expiry, each with its file's path: our own and its issuers. */
  readonly needed: readonly (readonly [string, X509Certificate])[]
  /** The contents of all files, to detect changes. */
  readonly content: string
  readonly options: TlsOptions
  /** The context for outgoing connections; null until the system's authorities are loaded. */
  context: SecureContext | null
}

/** The certificate of a server or a client. It is reloaded when its files change. */
export class Credentials {
  /** Reports changed files that cannot be used, and connections that fail because of TLS. */
  warn: (text: string) => void = () => {}
  readonly #files: TlsFiles
  readonly #serverId: string | null
  readonly #dialCredentials: Credentials = this
  #loadedFiles: LoadedFiles | null = null
  #filesReadAt: number = performance.now()
  #problem = ''
  readonly #nextWarningAt = { accepted: 0, dialled: 0 }

  /** `serverId` is null for a client. Throws a {@link TransportError} if a file is not usable. */
  constructor(files: TlsFiles, serverId: string | null) {
    this.#files = files
    this.#serverId = serverId
    this.#load()
    if (files.rules?.dialsWith === undefined) return
    const rules = { ...files.rules, dialsWith: undefined }
    this.#dialCredentials = new Credentials({ ...files, ...files.rules.dialsWith, rules }, serverId)
    this.#dialCredentials.warn = (text) => this.warn(text)
  }

  /** Options for a server of `node:tls`. It is the same object until the files change. */
  get serverOptions(): TlsOptions {
    return this.#currentFiles.options
  }

  /** The id of the cluster that this process's certificate is for; '' for any cluster. */
  get clusterId(): string {
    return this.#currentFiles.clusterId
  }

  /** Warns daily while a certificate is about to expire. Returns a function that stops this. */
  watchExpiry(): () => void {
    let warnedAt = -Infinity
    const check = (): void => {
      timer = setTimeout(check, expiryCheckMs).unref()
      const needed = new Set([
        ...this.#currentFiles.needed,
        ...this.#dialCredentials.#currentFiles.needed,
      ])
      const expiring = [...needed].filter(([, one]) => expiresSoon(one))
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

  /** A description of each shared secret that looks guessable. */
  get secretWeaknesses(): readonly string[] {
    return this.#files.rules?.secretWeaknesses ?? []
  }

  get #usesSecret(): boolean {
    return this.#files.rules?.ofSecrets !== undefined
  }

  /**
   * Server options that detect a client with another secret. The client lists its authorities as
   * ALPN protocols, because it would reject the server's certificate without a reason. This only
   * improves the warning: certificates are always verified.
   */
  get secretOptions(): TlsOptions {
    const own = this.#files.rules?.ofSecrets
    if (own === undefined) return {}
    const report = (text: string): void => this.#report('accepted', text)
    return {
      ALPNCallback(this: TLSSocket, { protocols }) {
        const [ours = '', theirs = ''] = [own[0], protocols[0]]
        if (own.includes(theirs) && protocols.includes(ours)) return ours
        report(`refused a connection${fromAddressText(this)}: ${wrongSecretText}`)
        return undefined
      },
    }
  }

  /** Returns whether a connection may continue after its handshake. Reports a refusal. */
  admits(socket: TLSSocket): boolean {
    const { problemOf, checksIssuers = false } = this.#files.rules ?? {}
    if (problemOf === undefined && this.clusterId === '') return true
    const problem = this.#ruleProblem(socket.getPeerCertificate(checksIssuers))
    if (problem !== null) this.#reportRefusedClient(socket, problem)
    return problem === null
  }

  /** Checks the remote IP address against the certificate. Returns null if no check is needed. */
  admitsSource(socket: TLSSocket): Promise<boolean> | null {
    const allowsSource = this.#files.rules?.allowsSource
    const certificate = allowsSource && socket.getPeerX509Certificate()
    if (allowsSource === undefined || certificate === undefined) return null
    return allowsSource(certificate, plainAddress(socket.remoteAddress ?? '')).then((isAllowed) => {
      if (!isAllowed) this.#reportRefusedClient(socket, 'is not for the address of its sender')
      return isAllowed
    })
  }

  /** Reports that the handshake of an accepted connection has failed. */
  handshakeFailed(error: Error, socket: TLSSocket): void {
    const reason = systemCode(socket.authorizationError ?? error)
    // Do not warn about a load balancer's health check, which only opens and closes a connection.
    if (reason === 'ECONNRESET') return
    const proof = this.#usesSecret ? 'the same secret' : 'a certificate of a trusted authority'
    const needed = this.serverOptions.requestCert ? `, and ${proof}` : ''
    const from = fromAddressText(socket)
    const text = `refused a connection (${reason})${from}: this port needs TLS${needed}`
    this.#report('accepted', text)
  }

  #reportRefusedClient(socket: TLSSocket, problem: string): void {
    const text = `client certificate authentication failed${fromAddressText(socket)}: it ${problem}`
    this.#report('accepted', text)
  }

  /** Reports a failed connection, unless another one in this direction was reported recently. */
  #report(direction: 'accepted' | 'dialled', text: string): void {
    if (performance.now() < this.#nextWarningAt[direction]) return
    this.#nextWarningAt[direction] = performance.now() + reportEveryMs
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

  /** Connects to the member `serverId`, or to any member for ''. A wrong server gets no data. */
  connect(host: string, port: number, serverId: string): Socket {
    const checkServerIdentity = (_: string, certificate: PeerCertificate): Error | undefined => {
      const otherHost =
        this.provesNames || this.#usesSecret ? undefined : checkHost(host, certificate)
      const otherMember = this.provesNames ? memberProblem(certificate, serverId) : null
      const problem = otherMember ?? this.#ruleProblem(certificate)
      return otherHost ?? (problem === null ? undefined : new Error(`its certificate ${problem}`))
    }
    const loaded = this.#dialCredentials.#currentFiles
    loaded.context ??= createSecureContext({ ...loaded.options, ca: systemAuthorities() })
    const rejectUnauthorized = this.#files.rules?.checksServers ?? true
    const checks = { secureContext: loaded.context, checkServerIdentity, rejectUnauthorized }
    // A proxy can select the server by this name (SNI), which must not be an address.
    const servername = isIP(host) === 0 ? host.replace(/\.$/, '') : ''
    const ends = { host, port, localAddress: this.#files.rules?.localAddress }
    const ALPNProtocols = [...(this.#files.rules?.ofSecrets ?? [])]
    const socket = connect({ ...ends, servername, lookup, ALPNProtocols, ...checks })
    return socket.on('error', (error) => {
      if (this.#usesSecret && /no.application.protocol/i.test(error.message)) {
        // Change the error in place, because later listeners report it to their callers.
        Object.assign(error, { code: undefined, message: wrongSecretText, reason: wrongSecretText })
      } else if ('syscall' in error || 'errors' in error || systemCode(error) === 'ECONNRESET') {
        // Not a TLS problem: the other end is not running, or is not reachable.
        return
      }
      const reason = 'reason' in error ? error.reason : error.message
      this.#report('dialled', `cannot connect to ${formatAddress(host, port)} with TLS: ${reason}`)
    })
  }

  get #currentFiles(): LoadedFiles {
    if (performance.now() >= this.#filesReadAt + reloadIntervalMs) this.#reload()
    return this.#loadedFiles as LoadedFiles
  }

  #reload(): void {
    this.#filesReadAt = performance.now()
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
    const textOf = (path: string) =>
      path === '' && rules !== undefined ? undefined : readPemFile(path)
    const texts = { ca: textOf(caFile), cert: textOf(certFile), key: textOf(keyFile) }
    const requestCert = texts.ca !== undefined
    const strict = { minVersion: 'TLSv1.3', requestCert, rejectUnauthorized: true } as const
    const chain = texts.cert === undefined ? [] : parseCertificates(certFile, texts.cert)
    if (chain[0] !== undefined) requireValid(certFile, chain[0])
    const content = Object.values(texts).join('\0')
    if (content === this.#loadedFiles?.content) return
    const authorities = texts.ca === undefined ? [] : parseCertificates(caFile, texts.ca)
    if (texts.key !== undefined) requireMatchingKey(this.#files, chain, texts.key)
    if (this.provesNames) this.#checkClusterCertificate(chain, authorities)
    const ca = texts.ca && trustedPem(texts.ca, authorities)
    const options = { ...texts, ca, ...strict, ...rules?.options }
    // A resumed session skips the check of the client's certificate, which may have expired since.
    if (options.requestCert) {
      options.secureOptions = (options.secureOptions ?? 0) | constants.SSL_OP_NO_TICKET
    }
    const needed = [
      ...chain.map((one) => [certFile, one] as const),
      ...latestIssuer(chain, authorities).map((one) => [caFile, one] as const),
    ]
    try {
      const clusterId = this.provesNames ? clusterOf(chain[0]?.toLegacyObject() ?? {}) : ''
      const context = createSecureContext(options)
      const usesSystem = options.ca === undefined && rules?.checksServers === true
      this.#loadedFiles = {
        clusterId,
        needed,
        content,
        options,
        context: usesSystem ? null : context,
      }
    } catch (error) {
      throw certificateError(`cannot use ${keyFile} with ${certFile} (${systemCode(error)})`)
    }
  }

  #checkClusterCertificate(chain: X509Certificate[], authorities: X509Certificate[]): void {
    const { caFile, certFile } = this.#files
    const own = chain[0] as X509Certificate
    if (latestIssuer(chain, authorities).length === 0) {
      throw certificateError(`the certificate ${certFile} must be of an authority in ${caFile}`)
    }
    const id = this.#serverId
    const problem = id === null ? null : memberProblem(own.toLegacyObject(), id)
    if (problem !== null) throw certificateError(`the certificate ${certFile} ${problem}`)
  }
}

function expiresSoon({ validFrom, validTo }: X509Certificate): boolean {
  const end = Date.parse(validTo)
  return end - Date.now() < Math.min(expiryWarningMs, (end - Date.parse(validFrom)) / 4)
}

/** Returns the chain's issuer that expires last, if any: the CA file may also hold a renewal. */
function latestIssuer(chain: X509Certificate[], authorities: X509Certificate[]): X509Certificate[] {
  return authorities
    .filter((issuer) => chain.some((one) => one.checkIssued(issuer)))
    .sort((one, other) => Date.parse(one.validTo) - Date.parse(other.validTo))
    .slice(-1)
}

function requireValid(path: string, { validFrom, validTo }: X509Certificate): void {
  if (Date.parse(validFrom) > Date.now()) {
    throw certificateError(`the certificate ${path} is valid from ${validFrom}; check the clock`)
  }
  if (Date.parse(validTo) < Date.now()) {
    throw certificateError(`the certificate ${path} expired on ${validTo}; renew it`)
  }
}

function readPemFile(path: string): string {
  try {
    const text = readTextFile(path)
    if (text === '') throw new Error('it is empty')
    return text
  } catch (error) {
    if (error instanceof UndecodableText) {
      throw certificateError(`${path} must be in the format PEM, not DER (${error.message})`)
    }
    throw certificateError(
      `cannot read ${shownPath(path)} (${systemCode(error)}); kontiki certs creates such files`,
    )
  }
}

/** Returns the certificates in a file, at least one. */
function parseCertificates(path: string, text: string): X509Certificate[] {
  const [first = '', ...others] = certificateBlocks(text)
  try {
    return [first, ...others].map((block) => new X509Certificate(block))
  } catch {
    throw certificateError(`${path} must contain a certificate in the format PEM`)
  }
}

/** Returns ` from <address>` for a message, or '' if the socket has already closed. */
function fromAddressText({ remoteAddress }: Socket): string {
  return remoteAddress === undefined ? '' : ` from ${plainAddress(remoteAddress)}`
}

function certificateError(problem: string): TransportError {
  return new TransportError('INVALID_CERTIFICATE', problem)
}

/** Returns why a certificate does not identify `serverId` ('' for any member); null if it does. */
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

/** The timeout of the TLS handshake, in milliseconds. */
const handshakeTimeout = 10_000

/** The minimum interval between reports of refused connections, which any peer can cause. */
const reportEveryMs = 60_000

/** Turns accepted connections into encrypted ones. Those without a valid certificate are closed. */
export class TlsAcceptor {
  readonly #credentials: Credentials
  readonly #server: Server
  #options: TlsOptions

  constructor(credentials: Credentials, secured: (socket: Socket) => void) {
    this.#credentials = credentials
    this.#options = credentials.serverOptions
    const options = { ...this.#options, ...credentials.secretOptions, handshakeTimeout }
    this.#server = createServer(options, (socket) => {
      if (!credentials.admits(socket)) return void socket.destroy()
      const admitted = credentials.admitsSource(socket)
      if (admitted === null) return secured(socket)
      socket.on('error', () => {})
      void admitted.then((isAdmitted) => {
        if (isAdmitted && !socket.destroyed) secured(socket)
        else socket.destroy()
      })
    })
    this.#server.on('tlsClientError', (error, socket) => {
      credentials.handshakeFailed(error, socket)
      socket.destroy()
    })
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

/** OpenSSL accepts a key whose type differs from its certificate's, and fails each handshake. */
function requireMatchingKey(
  { certFile, keyFile }: TlsFiles,
  chain: readonly X509Certificate[],
  text: string,
): void {
  const key = parseKey(keyFile, text)
  const place = chain.findIndex((certificate) => certificate.checkPrivateKey(key))
  if (place === 0 || chain.length === 0) return
  throw certificateError(
    place === -1
      ? `${keyFile} must be the key of ${certFile}`
      : `${certFile} must begin with the certificate of ${keyFile}, followed by its issuers`,
  )
}

function parseKey(path: string, text: string): KeyObject {
  if (/BEGIN ENCRYPTED|Proc-Type: 4,ENCRYPTED/.test(text)) {
    const remedy = `decrypt it with: openssl pkey -in ${path} -out plain.key`
    throw certificateError(`the key ${path} is encrypted with a passphrase; ${remedy}`)
  }
  try {
    return createPrivateKey(text)
  } catch (error) {
    const reason = systemCode(error)
    throw certificateError(`${path} must contain a private key in the format PEM (${reason})`)
  }
}
