/** Decides which HTTP requests may use the database. */
import { hash, timingSafeEqual } from 'node:crypto'
import { checkSwitch, OptionError } from 'kontiki/internal/base/options.js'
import { checkPort, weaknessOf } from 'kontiki/internal/cluster/transport/index.js'
import { RequestError } from './errors.ts'

/** Throws unless a request has access. */
export type AccessCheck = (headers: Headers) => void

interface AccessSettings {
  readonly authToken?: string | undefined
  readonly insecure?: boolean | undefined
}

const settingNames = { credential: 'authToken', tls: 'tls', insecure: 'insecure: true' }

export function accessCheckFor({ authToken, insecure }: AccessSettings): AccessCheck {
  checkSwitch('insecure', insecure)
  const hasCredential = authToken !== undefined
  if (hasCredential && (typeof authToken !== 'string' || !/^[!-~]+$/.test(authToken))) {
    throw new OptionError('authToken', 'must be a string of printable ASCII without spaces')
  }
  const weakness = hasCredential ? weaknessOf(authToken) : null
  const weaknesses = weakness === null ? [] : [`it ${weakness}`]
  // Encryption is the task of the web server that mounts the handler.
  checkPort({ address: null, hasCredential, weaknesses, lacksTls: false }, settingNames, insecure)
  return hasCredential ? requireToken(tokenMatcher([authToken])) : refuseBrowsers
}

/** Whether a header `Authorization` has an accepted token. */
export type TokenMatcher = (authorization: string) => boolean

export function tokenMatcher(tokens: readonly string[]): TokenMatcher {
  const expected = tokens.map((token) => hash('sha256', token, 'buffer'))
  return (authorization) => {
    const given = hash('sha256', /^bearer +(.*)$/i.exec(authorization)?.[1] ?? '', 'buffer')
    return expected.some((one) => timingSafeEqual(given, one))
  }
}

export function requireToken(hasToken: TokenMatcher): AccessCheck {
  return (headers) => {
    if (hasToken(headers.get('authorization') ?? '')) return
    const problem = 'the token is missing or wrong: send the header Authorization: Bearer TOKEN'
    throw new RequestError(401, 'UNAUTHORIZED', problem)
  }
}

/** Any web page can make a browser send a POST request, but only with the header `Origin`. */
function refuseBrowsers(headers: Headers): void {
  if (!headers.has('origin')) return
  throw new RequestError(403, 'UNAUTHORIZED', 'a web page needs a handler with an authToken')
}
