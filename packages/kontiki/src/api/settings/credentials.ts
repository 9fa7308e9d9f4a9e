/** The settings `tls`, `secret` and `login`, and the connections that follow from them. */
import { resolve } from 'node:path'
import { checkNames, OptionError } from '../../base/options.ts'
import { userPath } from '../../cluster/disk/index.ts'
import {
  Credentials,
  TcpDialer,
  type TlsFiles,
  tlsForSecrets,
} from '../../cluster/transport/index.ts'
import {
  channelsOver,
  type OpenChannel,
  withMemberProof,
  withPassword,
} from '../../consensus/client/index.ts'

/**
 * The files for TLS, or a directory with `ca.crt`, `tls.crt` and `tls.key`, as `kontiki certs`
 * creates it. New connections use the files as they are then, so a renewal needs no restart.
 * A client of `kontiki serve --auto-tls` uses `'unverified'`, which accepts any server.
 */
export type TlsSetting = string | TlsFiles

/**
 * A random text of at least 32 characters, which all servers and clients share. During a change
 * there are two, in an array or with a comma between them: the first is used, and both are
 * accepted. If a secret has a comma itself, use an array.
 */
export type SecretSetting = string | readonly string[]

/** Returns the setting `tls`, or derives a TLS setting from `secret`. */
export function tlsOf(settings: {
  readonly tls?: TlsSetting | undefined
  readonly secret?: SecretSetting | undefined
}): TlsSetting | undefined {
  if (settings.secret === undefined) return settings.tls
  if (settings.tls === undefined) return tlsForSecrets(settings.secret)
  throw new OptionError('secret', 'must not be set together with tls')
}

/** Returns the paths of the files for TLS in a directory. */
export function tlsFilesIn(directory: string): TlsFiles {
  const path = (name: string): string => resolve(userPath(directory), name)
  return { caFile: path('ca.crt'), certFile: path('tls.crt'), keyFile: path('tls.key') }
}

/** Reads the TLS files of a server, or of a client if `serverId` is null. Null without TLS. */
export function credentialsOf(
  tls: TlsSetting | undefined,
  serverId: string | null = null,
): Credentials | null {
  if (tls === undefined) return null
  if (tls === 'unverified' && serverId === null) {
    const rules = { options: {}, checksServers: false }
    return new Credentials({ caFile: '', certFile: '', keyFile: '', rules }, null)
  }
  const files = (typeof tls === 'string' && tls !== '' ? tlsFilesIn(tls) : tls) as TlsFiles
  const names = ['caFile', 'certFile', 'keyFile'] as const
  if (names.some((name) => typeof files?.[name] !== 'string')) {
    throw new OptionError('tls', `must be a directory, or have the paths ${names.join(', ')}`)
  }
  const { rules: _, ...paths } = files
  checkNames('tls', paths, names)
  return new Credentials(files, serverId)
}

/** A user of a store with access control. */
export interface Login {
  /** The user's name. */
  readonly user: string
  /** The user's password. */
  readonly password: string
}

/** How a client logs in. A server passes a function that returns its proof of membership. */
export type LoginSetting = Login | ((address: string) => string)

/** Returns the function that opens a client's connections with these TLS and login settings. */
export function channelsOf(tls?: TlsSetting, login?: LoginSetting): OpenChannel {
  const credentials = credentialsOf(tls)
  const hint =
    credentials === null
      ? 'it may require TLS or a secret'
      : "it may not trust the client's certificate"
  const open = channelsOver(new TcpDialer({ tls: credentials }), hint)
  if (login === undefined) return open
  if (typeof login === 'function') return withMemberProof(open, login)
  if (typeof login?.user !== 'string' || login.user === '' || typeof login.password !== 'string') {
    throw new OptionError('login', 'must have the texts user and password')
  }
  return withPassword(open, { user: login.user, password: login.password })
}
