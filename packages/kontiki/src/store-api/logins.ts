/**
 * How a server identifies the sender of a request: by a password, by a token, or as another member.
 * Passwords do not leave the server that has received them. The log contains only their hashes.
 */
import { createHmac, randomBytes, scrypt, timingSafeEqual } from 'node:crypto'
import { isIPv6 } from 'node:net'
import { type AccessState, type Principal, root } from '../store/index.ts'
import { StoreError } from './errors.ts'

/* Hashes of passwords. */

/** One hash takes 32 MiB, and about a tenth of a second. */
const scryptCost = { N: 2 ** 15, r: 8, p: 1, maxmem: 64 * 1024 * 1024 }
const scryptPrefix = '$scrypt$ln=15,r=8,p=1$'
const saltBytes = 16
const hashBytes = 32

/** Longer passwords are not stored, and are always wrong. */
const passwordLengthMax = 1024

function scryptHash(password: string, salt: Buffer): Promise<string> {
  return new Promise((resolve, reject) => {
    scrypt(password, salt, hashBytes, scryptCost, (error, hash) => {
      if (error !== null) reject(error)
      else resolve(`${scryptPrefix}${salt.toString('base64url')}$${hash.toString('base64url')}`)
    })
  })
}

/** Another function for hashes than scrypt. It must not block the event loop. */
export interface OtherHashes {
  accepts(hash: string): boolean
  /** Returns the hash of a password, with the salt and the cost of an accepted hash. */
  repeat(password: string, hash: string): Promise<string>
  /** Replaces scrypt for new passwords. */
  readonly create?: ((password: string) => Promise<string>) | undefined
}

/** The time does not depend on where the texts differ. */
function isSame(one: string, other: string): boolean {
  const [a, b] = [Buffer.from(one), Buffer.from(other)]
  return a.length === b.length && timingSafeEqual(a, b)
}

function signatureOf(key: string | Buffer, ...texts: readonly string[]): string {
  return createHmac('sha256', key).update(JSON.stringify(texts)).digest('base64url')
}

/* Limits. */

/** Wrong passwords from one address in a minute: for one user, and for all of them. */
const failuresOfUserMax = 10
const failuresOfAddressMax = 100
const failuresMs = 60_000

/** Hashes that may wait. One is computed at a time, since the log needs the same threads. */
const waitingHashesMax = 256
const waitingHashesOfAddressMax = 32

/** Returns what counts as one address. With IPv6, one machine can use a whole network of /64. */
function networkOf(address: string): string {
  const host = address.replace(/%.*/, '').replace(/^::ffff:(?=\d+\.)/i, '')
  if (!isIPv6(host)) return host
  const [before = [], after = []] = host.split('::').map((part) => part.match(/[^:]+/g) ?? [])
  const zeros = Array<string>(8 - before.length - after.length).fill('0')
  return [...before, ...zeros, ...after].slice(0, 4).join(':')
}

/** The size of each table of tokens, checked passwords and failures. */
const rememberedMax = 50_000

/** Adds an entry to a table. A full table loses its older half. */
function remember<Value>(table: Map<string, Value>, key: string, value: Value): Value {
  if (table.size >= rememberedMax) {
    for (const old of [...table.keys()].slice(0, rememberedMax / 2)) table.delete(old)
  }
  table.set(key, value)
  return value
}

interface Failures {
  count: number
  readonly since: number
}

export interface PasswordSettings {
  readonly otherHashes?: OtherHashes
  /** Called for each wrong password that was checked. */
  readonly onFailedLogin?: (user: string, address: string) => void
}

export class Passwords {
  readonly #settings: PasswordSettings
  readonly #access: AccessState
  readonly #now: () => number
  readonly #ownKey = randomBytes(hashBytes)
  /** Earlier checks, so that many clients of one user, or repeated attempts, need one hash. */
  readonly #checks = new Map<string, Promise<boolean>>()
  readonly #failures = new Map<string, Failures>()
  /** The network of each check that waits for its hash. */
  readonly #waiting: string[] = []
  #lastHash: Promise<unknown> = Promise.resolve()
  #waitingHashes = 0

  constructor(
    access: AccessState,
    settings: PasswordSettings,
    now: () => number = () => performance.now(),
  ) {
    this.#settings = settings
    this.#access = access
    this.#now = now
  }

  /** Returns what is stored for a new password. */
  async hash(password: string): Promise<string> {
    if (password.length > passwordLengthMax) throw new StoreError('accessLimit')
    return this.#inTurn(() => {
      const { otherHashes } = this.#settings
      return otherHashes?.create?.(password) ?? scryptHash(password, randomBytes(saltBytes))
    })
  }

  /** Returns the user. Rejects with `wrongPassword` or `tooManyLogins`. */
  async check(name: string, password: string, address: string): Promise<Principal> {
    if (Math.max(name.length, password.length) > passwordLengthMax) {
      throw new StoreError('wrongPassword')
    }
    const network = networkOf(address)
    const ofAddress = this.#failuresOf(network, failuresOfAddressMax)
    const ofUser = this.#failuresOf(signatureOf(this.#ownKey, network, name), failuresOfUserMax)
    const { passwordHash = '', passwordRevision = 0 } = this.#access.users.get(name) ?? {}
    const key = signatureOf(this.#ownKey, name, password, passwordHash)
    const count = (change: number): void => {
      for (const failures of [ofAddress, ofUser]) failures.count += change
    }
    const known = this.#checks.get(key)
    const check = known ?? this.#waitAs(network, () => this.#matches(password, passwordHash))
    if (known === undefined) remember(this.#checks, key, check)
    // A new guess counts while it is checked, so simultaneous ones have the same limit.
    const pending = known === undefined ? 1 : 0
    count(pending)
    check.catch(() => this.#checks.delete(key))
    const isCorrect = await check
    count(-pending)
    if (isCorrect) return { kind: 'user', name, passwordRevision }
    count(1)
    if (known === undefined || ofUser.count <= failuresOfUserMax) {
      this.#settings.onFailedLogin?.(name, address)
    }
    throw new StoreError('wrongPassword')
  }

  /** Starts a check. Throws if too many from this network are waiting. */
  #waitAs(network: string, check: () => Promise<boolean>): Promise<boolean> {
    const waiting = this.#waiting.filter((other) => other === network).length
    if (waiting >= waitingHashesOfAddressMax) throw new StoreError('tooManyLogins')
    this.#waiting.push(network)
    return check().finally(() => this.#waiting.splice(this.#waiting.indexOf(network), 1))
  }

  #failuresOf(key: string, countMax: number): Failures {
    const known = this.#failures.get(key)
    const now = this.#now()
    if (known === undefined || now - known.since >= failuresMs) {
      return remember(this.#failures, key, { count: 0, since: now })
    }
    if (known.count >= countMax) throw new StoreError('tooManyLogins')
    return known
  }

  /** A user without a hash takes the same time, which then does not reveal the users. */
  async #matches(password: string, stored: string): Promise<boolean> {
    const computed = await this.#inTurn(() => {
      const { otherHashes } = this.#settings
      if (otherHashes?.accepts(stored)) return otherHashes.repeat(password, stored)
      const [salt = ''] = stored.slice(scryptPrefix.length).split('$')
      return scryptHash(password, Buffer.from(salt, 'base64url'))
    })
    return isSame(computed, stored)
  }

  #inTurn(compute: () => Promise<string>): Promise<string> {
    if (this.#waitingHashes >= waitingHashesMax) throw new StoreError('tooManyLogins')
    this.#waitingHashes += 1
    const hash = this.#lastHash.then(compute).finally(() => {
      this.#waitingHashes -= 1
    })
    this.#lastHash = hash.catch(() => {})
    return hash
  }
}

/* Tokens. They are signed with replicated state, so every member accepts them without the log. */

/** Returns a secret for the change that enables access control. */
export function newSecret(): string {
  return randomBytes(hashBytes).toString('base64url')
}

/** As in etcd. */
export const defaultTokenTtlMs: number = 5 * 60 * 1000

interface UsedToken {
  readonly user: Principal
  usedAt: number
}

export class Tokens {
  /** A member accepts a token for this time after it was issued, or last used at that member. */
  readonly ttlMs: number
  readonly #access: AccessState
  readonly #date: () => number
  readonly #isRenewed: boolean
  readonly #used = new Map<string, UsedToken>()
  #keys = { revision: 0, signing: '', member: '' }

  constructor(
    access: AccessState,
    date: () => number = Date.now,
    ttlMs: number = defaultTokenTtlMs,
    isRenewed = true,
  ) {
    this.#isRenewed = isRenewed
    this.ttlMs = ttlMs
    this.#access = access
    this.#date = date
  }

  /** Identifies this server to the other members. Empty until access control is first enabled. */
  get memberProof(): string {
    return this.#currentKeys.member
  }

  isMemberProof(given: string): boolean {
    return given !== '' && isSame(given, this.memberProof)
  }

  issue(user: Principal): string {
    const content = Buffer.from(JSON.stringify({ user, usedAt: this.#date() }))
    return this.#signed(`${this.#access.revision}.${content.toString('base64url')}`)
  }

  /** Whether a token claims to be issued after a change that this server has not applied. */
  isAhead(token: string): boolean {
    return Number.parseInt(token, 10) > this.#access.revision
  }

  /** Returns the user of a token. Throws `invalidToken` if it is forged or has expired. */
  check(token: string): Principal {
    if (this.#currentKeys.signing === '') throw new StoreError('invalidToken')
    const used = this.#used.get(token) ?? remember(this.#used, token, this.#read(token))
    const now = this.#date()
    if (now - used.usedAt > this.ttlMs) throw new StoreError('invalidToken')
    if (this.#isRenewed) used.usedAt = now
    return used.user
  }

  #read(token: string): UsedToken {
    const [revision, content = ''] = token.split('.', 2)
    if (!isSame(token, this.#signed(`${revision}.${content}`))) throw new StoreError('invalidToken')
    return JSON.parse(Buffer.from(content, 'base64url').toString()) as UsedToken
  }

  #signed(text: string): string {
    return `${text}.${signatureOf(this.#currentKeys.signing, text)}`
  }

  /** A new password of root has a new salt. That makes the secret in older backups useless. */
  get #currentKeys(): { readonly signing: string; readonly member: string } {
    const { revision, secret } = this.#access
    if (revision === this.#keys.revision || secret === '') return this.#keys
    const ofRoot = this.#access.users.get(root)?.passwordHash ?? ''
    const signing = signatureOf(secret, 'tokens', ofRoot)
    if (signing !== this.#keys.signing) this.#used.clear()
    this.#keys = { revision, signing, member: signatureOf(secret, 'members', ofRoot) }
    return this.#keys
  }
}
