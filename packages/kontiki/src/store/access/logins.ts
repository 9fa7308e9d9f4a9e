/**
 * How a server identifies the sender of a request: by a password, by a token, or as another member.
 * Passwords do not leave the server that has received them. The log contains only their hashes.
 */
import { createHmac, randomBytes, scrypt, timingSafeEqual } from 'node:crypto'
import { isIPv6 } from 'node:net'
import { type AccessState, type Principal, root } from '../machine/index.ts'
import { StoreError } from '../protocol/index.ts'

/* Hashes of passwords. */

/** One hash takes 32 MiB, and about a tenth of a second. */
const scryptCost = { N: 2 ** 15, r: 8, p: 1, maxmem: 64 * 1024 * 1024 }
const scryptPrefix = '$scrypt$ln=15,r=8,p=1$'
const saltBytes = 16
const hashBytes = 32

/** Longer passwords are not stored, and are always wrong. */
const passwordLengthMax = 1024

/** Returns the salted hash to store for a new password. */
export async function hashPassword(password: string, otherHashes?: OtherHasher): Promise<string> {
  if (password.length > passwordLengthMax) throw new StoreError('accessLimit')
  return otherHashes?.create?.(password) ?? scryptHash(password, randomBytes(saltBytes))
}

function scryptHash(password: string, salt: Buffer): Promise<string> {
  return new Promise((resolve, reject) => {
    scrypt(password, salt, hashBytes, scryptCost, (error, hash) => {
      if (error !== null) reject(error)
      else resolve(`${scryptPrefix}${salt.toString('base64url')}$${hash.toString('base64url')}`)
    })
  })
}

/** A password hash function other than scrypt. It must not block the event loop. */
export interface OtherHasher {
  accepts(hash: string): boolean
  /** Hashes a password with the salt and the cost of a hash that `accepts` has accepted. */
  repeat(password: string, hash: string): Promise<string>
  /** Replaces scrypt for new passwords. */
  readonly create?: ((password: string) => Promise<string>) | undefined
}

/** Compares two strings in constant time. */
function safeEqual(one: string, other: string): boolean {
  const [a, b] = [Buffer.from(one), Buffer.from(other)]
  return a.length === b.length && timingSafeEqual(a, b)
}

function signatureOf(key: string | Buffer, ...texts: readonly string[]): string {
  return createHmac('sha256', key).update(JSON.stringify(texts)).digest('base64url')
}

/* Limits. */

/** The limits of wrong passwords from one address per minute: for one user, and for all users. */
const failuresOfUserMax = 10
const failuresOfAddressMax = 100
const failureWindowMs = 60_000

/**
 * The most queued password hashes, per address and in total. One hash runs at a time, since log I/O
 * shares the thread pool. The limits are high: after a restart, all users may log in via one proxy.
 */
const waitingHashesOfAddressMax = 10_000
const waitingHashesMax = 5 * waitingHashesOfAddressMax

/** Returns the key for rate limits: the address, or for IPv6 its /64, which one host can own. */
function networkOf(address: string): string {
  const host = address.replace(/%.*/, '').replace(/^::ffff:(?=\d+\.)/i, '')
  if (!isIPv6(host)) return host
  const [before = [], after = []] = host.split('::').map((part) => part.match(/[^:]+/g) ?? [])
  const zeros = Array<string>(8 - before.length - after.length).fill('0')
  return [...before, ...zeros, ...after].slice(0, 4).join(':')
}

/** The most entries in each cache of tokens, checked passwords and failed logins. */
const cacheEntriesMax = 50_000

/** Adds an entry to a table. A full table loses its older half. */
function addToCache<Value>(table: Map<string, Value>, key: string, value: Value): Value {
  if (table.size >= cacheEntriesMax) {
    for (const old of [...table.keys()].slice(0, cacheEntriesMax / 2)) table.delete(old)
  }
  table.set(key, value)
  return value
}

interface LoginFailures {
  count: number
  readonly since: number
}

export interface PasswordSettings {
  readonly otherHashes?: OtherHasher
  /** Called for each wrong password that was checked. */
  readonly onFailedLogin?: (user: string, address: string) => void
}

/** Runs one task at a time, round-robin by network, so a long queue delays only its own network. */
class RoundRobinQueue {
  /** The waiting tasks of each network. The first network in the Map is served next. */
  readonly #queues = new Map<string, (() => Promise<void>)[]>()
  #unfinishedTasks = 0

  /** Queues a task, and resolves with its result. Throws if too many tasks are waiting. */
  take<Result>(network: string, task: () => Promise<Result>): Promise<Result> {
    const queue = this.#queues.get(network) ?? []
    if (queue.length >= waitingHashesOfAddressMax || this.#unfinishedTasks >= waitingHashesMax) {
      throw new StoreError('tooManyLogins')
    }
    return new Promise((resolve, reject) => {
      queue.push(() => Promise.resolve().then(task).then(resolve, reject))
      this.#queues.set(network, queue)
      this.#unfinishedTasks += 1
      if (this.#unfinishedTasks === 1) void this.#run()
    })
  }

  async #run(): Promise<void> {
    // The loop also visits the networks that are added while it runs.
    for (const [network, queue] of this.#queues) {
      await queue.shift()?.()
      this.#unfinishedTasks -= 1
      this.#queues.delete(network)
      if (queue.length > 0) this.#queues.set(network, queue)
    }
  }
}

export class Passwords {
  readonly #settings: PasswordSettings
  readonly #access: AccessState
  readonly #now: () => number
  readonly #cacheKeySecret = randomBytes(hashBytes)
  /** Caches password checks, so that repeated logins with the same password cost one hash. */
  readonly #cachedChecks = new Map<string, Promise<boolean>>()
  readonly #failures = new Map<string, LoginFailures>()
  readonly #hashQueue = new RoundRobinQueue()

  constructor(
    access: AccessState,
    settings: PasswordSettings,
    now: () => number = () => performance.now(),
  ) {
    this.#settings = settings
    this.#access = access
    this.#now = now
  }

  /** Returns the salted hash to store for a new password. It waits in the hash queue. */
  async hash(password: string): Promise<string> {
    if (password.length > passwordLengthMax) throw new StoreError('accessLimit')
    return this.#hashQueue.take('', () => hashPassword(password, this.#settings.otherHashes))
  }

  /** Returns the user. Rejects with `wrongPassword` or `tooManyLogins`. */
  async check(name: string, password: string, address: string): Promise<Principal> {
    if (Math.max(name.length, password.length) > passwordLengthMax) {
      throw new StoreError('wrongPassword')
    }
    const network = networkOf(address)
    const ofUser = signatureOf(this.#cacheKeySecret, network, name)
    const requireAttempt = (): LoginFailures[] => [
      this.#failuresOf(network, failuresOfAddressMax),
      this.#failuresOf(ofUser, failuresOfUserMax),
    ]
    const { passwordHash = '', passwordRevision = 0 } = this.#access.users.get(name) ?? {}
    const key = signatureOf(this.#cacheKeySecret, name, password, passwordHash)
    const verify = async (matches: () => Promise<boolean>): Promise<boolean> => {
      const limits = requireAttempt()
      if (await matches()) return true
      for (const failures of limits) failures.count += 1
      const isWithinLimit = (limits[1] as LoginFailures).count <= failuresOfUserMax
      if (isWithinLimit) this.#settings.onFailedLogin?.(this.#loggedName(name), address)
      return false
    }
    const known = this.#cachedChecks.get(key)
    let check = known && verify(() => known)
    if (check === undefined) {
      requireAttempt()
      // The limits are checked again after queueing, so concurrent guesses cannot exceed them.
      check = this.#hashQueue.take(network, () =>
        verify(() => this.#matchesHash(password, passwordHash)),
      )
      addToCache(this.#cachedChecks, key, check).catch(() => this.#cachedChecks.delete(key))
    }
    if (await check) return { kind: 'user', name, passwordRevision }
    throw new StoreError('wrongPassword')
  }

  /** Cuts an unknown name at its colon, since it may be `name:password`, as `etcdctl` takes it. */
  #loggedName(name: string): string {
    return this.#access.users.has(name) ? name : name.replace(/:.*/s, ':...')
  }

  #failuresOf(key: string, countMax: number): LoginFailures {
    const known = this.#failures.get(key)
    const now = this.#now()
    if (known === undefined || now - known.since >= failureWindowMs) {
      return addToCache(this.#failures, key, { count: 0, since: now })
    }
    if (known.count >= countMax) throw new StoreError('tooManyLogins')
    return known
  }

  /** Checks a password. It takes equally long for an unknown user, to hide which users exist. */
  async #matchesHash(password: string, stored: string): Promise<boolean> {
    const { otherHashes } = this.#settings
    if (otherHashes?.accepts(stored))
      return safeEqual(await otherHashes.repeat(password, stored), stored)
    const [salt = ''] = stored.slice(scryptPrefix.length).split('$')
    return safeEqual(await scryptHash(password, Buffer.from(salt, 'base64url')), stored)
  }
}

/* Tokens. Their signing key is replicated, so any member can verify one without a log entry. */

/** Returns a secret for the change that enables access control. */
export function newSecret(): string {
  return randomBytes(hashBytes).toString('base64url')
}

/** The default lifetime of a token, as in etcd. */
const defaultTokenTtlMs: number = 5 * 60 * 1000

interface UsedToken {
  readonly user: Principal
  /** The id of the cluster that has issued the token; '' if the member did not know it yet. */
  readonly cluster: string
  usedAt: number
}

export class Tokens {
  /** A member accepts a token for this long after its issue, or after its last use there. */
  readonly ttlMs: number
  /** Returns the cluster's id, by which clusters from the same data reject each other's tokens. */
  clusterId: () => string = () => ''
  readonly #access: AccessState
  readonly #wallClock: () => number
  readonly #renewsOnUse: boolean
  readonly #usedTokens = new Map<string, UsedToken>()
  #derivedKeys = { revision: 0, signing: '', member: '' }

  constructor(
    access: AccessState,
    wallClock: () => number = Date.now,
    ttlMs: number = defaultTokenTtlMs,
    isRenewed = true,
  ) {
    this.#renewsOnUse = isRenewed
    this.ttlMs = ttlMs
    this.#access = access
    this.#wallClock = wallClock
  }

  /** Identifies this server to the other members. Empty until access control is first enabled. */
  get memberProof(): string {
    return this.#currentKeys.member
  }

  isMemberProof(given: string): boolean {
    return given !== '' && safeEqual(given, this.memberProof)
  }

  issue(user: Principal): string {
    const token: UsedToken = { user, usedAt: this.#wallClock(), cluster: this.clusterId() }
    const content = Buffer.from(JSON.stringify(token))
    return this.#withSignature(`${this.#access.revision}.${content.toString('base64url')}`)
  }

  /** Whether a token claims an access revision that this server has not applied yet. */
  isAhead(token: string): boolean {
    return Number.parseInt(token, 10) > this.#access.revision
  }

  /** Returns the user of a token. Throws `invalidToken` if it is forged or has expired. */
  check(token: string): Principal {
    if (this.#currentKeys.signing === '') throw new StoreError('invalidToken')
    const used =
      this.#usedTokens.get(token) ??
      addToCache(this.#usedTokens, token, this.#verifyAndDecode(token))
    if (!this.#recordUse(token, used)) throw new StoreError('invalidToken')
    return used.user
  }

  /** Extends the lifetime of a token that was checked before. An expired token stays expired. */
  renew(token: string): void {
    const used = this.#usedTokens.get(token)
    if (used !== undefined) this.#recordUse(token, used)
  }

  /** Records a use of a token. Returns false if the token has expired. */
  #recordUse(token: string, used: UsedToken): boolean {
    const now = this.#wallClock()
    if (now - used.usedAt > this.ttlMs) return false
    if (!this.#renewsOnUse || now === used.usedAt) return true
    used.usedAt = now
    // Move the token to the end, because a full table evicts its first half.
    this.#usedTokens.delete(token)
    this.#usedTokens.set(token, used)
    return true
  }

  #verifyAndDecode(token: string): UsedToken {
    const [revision, content = ''] = token.split('.', 2)
    if (!safeEqual(token, this.#withSignature(`${revision}.${content}`)))
      throw new StoreError('invalidToken')
    const used = JSON.parse(Buffer.from(content, 'base64url').toString()) as UsedToken
    if (used.cluster && used.cluster !== this.clusterId()) throw new StoreError('invalidToken')
    return used
  }

  #withSignature(text: string): string {
    return `${text}.${signatureOf(this.#currentKeys.signing, text)}`
  }

  /** The signing keys. They depend on root's password, so a change invalidates those in backups. */
  get #currentKeys(): { readonly signing: string; readonly member: string } {
    const { revision, secret } = this.#access
    if (revision === this.#derivedKeys.revision || secret === '') return this.#derivedKeys
    const ofRoot = this.#access.users.get(root)?.passwordHash ?? ''
    const signing = signatureOf(secret, 'tokens', ofRoot)
    if (signing !== this.#derivedKeys.signing) this.#usedTokens.clear()
    this.#derivedKeys = { revision, signing, member: signatureOf(secret, 'members', ofRoot) }
    return this.#derivedKeys
  }
}
