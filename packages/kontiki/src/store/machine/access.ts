/**
 * Users, roles and permissions, with the rules of etcd. They are part of the store's replicated
 * state, and a command is checked when it is applied. So no command takes effect after the entry
 * that has revoked its permission. A check before the log could be overtaken by that entry.
 *
 * The server that receives a request puts its sender in front of it, so the log contains no token.
 * Only members may pass on a request that already has a sender. Tokens are signed instead of
 * stored, so a login needs no majority, but each backup contains the key. A result repeats its
 * sender, because sessions have no owner, and a user could otherwise fetch the stored result of
 * another.
 */
import { bytesEqual, compareBytes, concatBytes, utf8Length } from '../../base/bytes.ts'
import { partitionPoint } from '../../base/partition-point.ts'
import { finish, Pace, type Steps, workOfBytes } from '../../base/steps.ts'
import type { KeyRange, StoreCommand, StoreErrorCode, StoreQuery } from './requests.ts'

/** The first change of users or roles asks the leader to activate this feature of the store. */
export const accessFeature = 'access'

/** The sender of a request, as a server has identified it. */
export type Principal =
  | { readonly kind: 'anonymous' }
  /** A server of the cluster, or the program that embeds it. It may do everything. */
  | { readonly kind: 'member' }
  /** `passwordRevision` identifies the password that was checked; 0 for a certificate. */
  | { readonly kind: 'user'; readonly name: string; readonly passwordRevision: number }

export const anonymous: Principal = { kind: 'anonymous' }

export const clusterMember: Principal = { kind: 'member' }

/** The name of the role that may do everything, and of the user that always has it. */
export const root = 'root'

/** The permission types, in the order of etcd's numbers. */
export const permissionTypes = ['read', 'write', 'readWrite'] as const

export interface Permission {
  readonly type: (typeof permissionTypes)[number]
  readonly keys: KeyRange
}

export interface User {
  /** Empty for a user that needs a certificate. */
  readonly passwordHash: string
  /** The access revision at which the password was set. */
  readonly passwordRevision: number
  readonly roles: readonly string[]
}

export interface AccessState {
  readonly isEnabled: boolean
  /** The number of changes of this state. It is independent of the revision of the keys. */
  readonly revision: number
  /** A random text for signing tokens. Empty until access control is first enabled. */
  readonly secret: string
  readonly users: ReadonlyMap<string, User>
  readonly roles: ReadonlyMap<string, readonly Permission[]>
}

/** The kinds of access changes, with their fields. Do not reorder either: the encoding uses it. */
export const accessActions = {
  enable: ['secret'],
  disable: [],
  addUser: ['user', 'passwordHash'],
  deleteUser: ['user'],
  changePassword: ['user', 'passwordHash'],
  grantRole: ['user', 'role'],
  revokeRole: ['user', 'role'],
  addRole: ['role'],
  deleteRole: ['role'],
  grantPermission: ['role', 'type', 'keys'],
  revokePermission: ['role', 'keys'],
} as const

export type AccessAction = keyof typeof accessActions

export interface AccessFields extends Permission {
  readonly secret: string
  readonly user: string
  readonly passwordHash: string
  readonly role: string
}

export type AccessChange = {
  [A in AccessAction]: { readonly action: A } & Pick<
    AccessFields,
    (typeof accessActions)[A][number]
  >
}[AccessAction]

type UserChange = Extract<AccessChange, { readonly user: string }>

type RoleChange = Exclude<Extract<AccessChange, { readonly role: string }>, UserChange>

/** Maximum number of users, of roles, and of the permissions of one role. */
const accessItemsMax = 10_000

/** Maximum length of a name, and of the hash of a password. */
const textBytesMax = 256

/** Maximum length of each end of a permission's range. */
const permissionKeyBytesMax = 4096

const secretLengthMin = 32

/** Iterates over the keys of a lease, or of all leases for null. Yielded nulls are skipped. */
type LeasedKeys = (leaseId: bigint | null) => Iterable<Uint8Array | null>

/** The leases that a request touches. All keys of each lease must lie in its permitted set. */
export type NeededLeases = Map<bigint | null, KeySet>

/**
 * Caches, for one command, whether its sender may write all keys of each lease. The command cannot
 * change the answer, because it attaches and detaches only keys that its sender may write.
 */
export type CheckedLeases = Map<bigint | null, boolean>

export class AccessControl implements AccessState {
  isEnabled = false
  revision = 0
  secret = ''
  /** Called for each change while it is applied. */
  onChange: (change: AccessChange, by: Principal) => void = () => {}
  #users = new Map<string, User>()
  #roles = new Map<string, readonly Permission[]>()
  /** Caches the readable and writable keys of each user until the next access change. */
  readonly #rights = new Map<string, Rights>()
  readonly #leasedKeys: LeasedKeys

  constructor(leasedKeys: LeasedKeys) {
    this.#leasedKeys = leasedKeys
  }

  get users(): AccessState['users'] {
    return this.#users
  }

  get roles(): AccessState['roles'] {
    return this.#roles
  }

  /** Returns a copy that later changes do not affect. */
  capture(): AccessState {
    const { isEnabled, revision, secret } = this
    return { isEnabled, revision, secret, users: new Map(this.#users), roles: new Map(this.#roles) }
  }

  /** Returns the state without the secret and the hashes of the passwords. */
  withoutSecrets(): AccessState {
    const users = [...this.#users].map(
      ([name, one]) => [name, { ...one, passwordHash: '' }] as const,
    )
    return { ...this.capture(), secret: '', users: new Map(users) }
  }

  restore(state: AccessState | undefined): void {
    this.isEnabled = state?.isEnabled ?? false
    this.revision = state?.revision ?? 0
    this.secret = state?.secret ?? ''
    this.#users = new Map(state?.users)
    this.#roles = new Map(state?.roles)
    this.#rights.clear()
  }

  /** Returns why a request is denied, as for an unknown user or a missing role; null if allowed. */
  refusalOf(
    by: Principal,
    needed: StoreCommand | StoreQuery | 'user' | 'root',
  ): StoreErrorCode | null {
    const found = this.check(by, needed)
    return found instanceof Map ? finish(this.checkLeases(found, new Pace())) : found
  }

  /** Like `refusalOf`, but returns the leases whose keys must still be checked, if any. */
  check(
    by: Principal,
    needed: StoreCommand | StoreQuery | 'user' | 'root',
  ): StoreErrorCode | NeededLeases | null {
    if (!this.isEnabled || by.kind === 'member') return null
    if (by.kind === 'anonymous') return 'userEmpty'
    const user = this.#users.get(by.name)
    if (by.passwordRevision !== 0 && by.passwordRevision !== user?.passwordRevision) {
      return 'invalidToken'
    }
    if (user === undefined) return 'permissionDenied'
    if (needed === 'user' || user.roles.includes(root)) return null
    const leases: NeededLeases = new Map()
    if (needed === 'root' || !this.#allows(this.#rightsOf(by.name, user), needed, leases)) {
      return 'permissionDenied'
    }
    return leases.size > 0 ? leases : null
  }

  /** Checks the keys of the leases that `check` has returned. */
  *checkLeases(
    leases: NeededLeases,
    pace: Pace,
    checked: CheckedLeases = new Map(),
    keysOf: LeasedKeys = this.#leasedKeys,
  ): Steps<StoreErrorCode | null> {
    for (const [leaseId, allowed] of leases) {
      const isAllowed = checked.get(leaseId) ?? (yield* allowed.hasAll(keysOf(leaseId), pace))
      checked.set(leaseId, isAllowed)
      if (!isAllowed) return 'permissionDenied'
    }
    return null
  }

  /** Makes a change, or returns why that is impossible. */
  change(change: AccessChange, by: Principal): StoreErrorCode | null {
    if (change.action === (this.isEnabled ? 'enable' : 'disable')) return null
    const problem = hasOversizedField(change) ? 'accessLimit' : this.#change(change)
    if (problem !== null) return problem
    this.revision += 1
    this.#rights.clear()
    this.onChange(change, by)
    return null
  }

  #change(change: AccessChange): StoreErrorCode | null {
    if ('user' in change) return this.#changeUser(change)
    if ('role' in change) return this.#changeRole(change)
    if (change.action === 'enable') {
      const user = this.#users.get(root)
      if (user === undefined) return 'rootUserMissing'
      if (!user.roles.includes(root)) return 'rootRoleMissing'
      if (change.secret.length < secretLengthMin) return 'invalidAccessChange'
      this.secret = change.secret
    }
    this.isEnabled = change.action === 'enable'
    return null
  }

  #changeUser(change: UserChange): StoreErrorCode | null {
    const user = this.#users.get(change.user)
    const passwordRevision = this.revision + 1
    const isNeeded = this.isEnabled && change.user === root
    const set = (changed: User): null => {
      this.#users.set(change.user, changed)
      return null
    }
    if (change.action === 'addUser') {
      if (change.user === '') return 'userEmpty'
      if (user !== undefined) return 'userExists'
      if (this.#users.size >= accessItemsMax) return 'accessLimit'
      return set({ passwordHash: change.passwordHash, passwordRevision, roles: [] })
    }
    if (user === undefined) return 'userNotFound'
    switch (change.action) {
      case 'changePassword':
        return set({ ...user, passwordHash: change.passwordHash, passwordRevision })
      case 'grantRole':
        if (change.role !== root && !this.#roles.has(change.role)) return 'roleNotFound'
        return set({ ...user, roles: [...new Set([...user.roles, change.role])].sort() })
      case 'revokeRole':
        if (isNeeded && change.role === root) return 'invalidAccessChange'
        if (!user.roles.includes(change.role)) return 'roleNotGranted'
        return set(withoutRole(user, change.role))
      default:
        if (isNeeded) return 'invalidAccessChange'
        this.#users.delete(change.user)
        return null
    }
  }

  #changeRole(change: RoleChange): StoreErrorCode | null {
    const { role } = change
    const permissions = this.#roles.get(role)
    if (change.action === 'addRole') {
      if (role === '') return 'roleEmpty'
      if (permissions !== undefined) return 'roleExists'
      if (this.#roles.size >= accessItemsMax) return 'accessLimit'
      this.#roles.set(role, [])
      return null
    }
    if (change.action === 'deleteRole') return this.#deleteRole(role)
    if (permissions === undefined) return 'roleNotFound'
    const kept = permissions.filter(({ keys }) => !isSameRange(keys, change.keys))
    if (change.action === 'grantPermission') {
      if (isEmpty(change.keys)) return 'invalidAccessChange'
      if (kept.length >= accessItemsMax) return 'accessLimit'
      kept.push({ type: change.type, keys: change.keys })
      kept.sort((a, b) => compareBytes(firstKeyOf(a.keys), firstKeyOf(b.keys)))
    } else if (kept.length === permissions.length) return 'permissionNotGranted'
    this.#roles.set(role, kept)
    return null
  }

  #deleteRole(role: string): StoreErrorCode | null {
    if (this.isEnabled && role === root) return 'invalidAccessChange'
    if (!this.#roles.delete(role)) return 'roleNotFound'
    for (const [name, user] of this.#users) this.#users.set(name, withoutRole(user, role))
    return null
  }

  #rightsOf(name: string, { roles }: User): Rights {
    const known = this.#rights.get(name)
    if (known !== undefined) return known
    const permissions = roles.flatMap((role) => this.#roles.get(role) ?? [])
    const except = (other: Permission['type']): KeySet => {
      return new KeySet(permissions.filter(({ type }) => type !== other).map(({ keys }) => keys))
    }
    const rights = { read: except('write'), write: except('read') }
    this.#rights.set(name, rights)
    return rights
  }

  /** Whether the rights allow a request. Adds the leases that still need a check to `leases`. */
  #allows(rights: Rights, request: StoreCommand | StoreQuery, leases: NeededLeases): boolean {
    const { read, write } = rights
    switch (request.kind) {
      case 'range':
      case 'page':
      case 'changes':
        return read.covers(request.keys)
      case 'put': {
        const { key, leaseId, withPrevious } = request
        if (!write.has(key) || (withPrevious && !read.has(key))) return false
        if (leaseId !== null && leaseId !== 0n) leases.set(leaseId, write)
        return true
      }
      case 'increment':
        return write.has(request.key) && read.has(request.key)
      case 'delete':
        return write.covers(request.keys) && (!request.withPrevious || read.covers(request.keys))
      case 'transaction':
        return (
          request.conditions.every(({ keys }) => read.covers(keys)) &&
          [...request.success, ...request.failure].every((one) => this.#allows(rights, one, leases))
        )
      case 'revokeLease':
      case 'renewLease':
        leases.set(request.leaseId, write)
        return true
      case 'lease':
      case 'leases':
        leases.set(request.kind === 'lease' ? request.leaseId : null, read)
        return true
      // Each put of a batch is checked when it is executed.
      case 'batch':
      case 'grantLease':
      case 'stats':
        return true
      default:
        return false
    }
  }
}

function withoutRole(user: User, role: string): User {
  return { ...user, roles: user.roles.filter((one) => one !== role) }
}

function hasOversizedField(change: AccessChange): boolean {
  const values = [...Object.values(change), ...('keys' in change ? Object.values(change.keys) : [])]
  return values.some((value) => {
    if (typeof value === 'string') return utf8Length(value) > textBytesMax
    return ArrayBuffer.isView(value) && value.byteLength > permissionKeyBytesMax
  })
}

/* Sets of keys. */

interface Rights {
  readonly read: KeySet
  readonly write: KeySet
}

/** The keys from `first` on that are below `end`. An `end` of null is unbounded. */
interface Interval {
  readonly first: Uint8Array
  end: Uint8Array | null
}

/** A union of ranges. Several permissions together can cover the range of a request. */
class KeySet {
  /** Sorted intervals that neither overlap nor touch. */
  readonly #intervals: Interval[] = []

  constructor(ranges: readonly KeyRange[]) {
    const sorted = ranges.filter((keys) => !isEmpty(keys)).map(intervalOf)
    for (const next of sorted.sort((a, b) => compareBytes(a.first, b.first))) {
      const last = this.#intervals.at(-1)
      if (last === undefined || !reachesBound(last, next.first)) this.#intervals.push(next)
      else if (!reachesBound(last, next.end)) last.end = next.end
    }
  }

  has(key: Uint8Array): boolean {
    const found = this.#intervalAtOrBefore(key)
    return found !== undefined && (found.end === null || compareBytes(key, found.end) < 0)
  }

  *hasAll(keys: Iterable<Uint8Array | null>, pace: Pace): Steps<boolean> {
    for (const key of keys) {
      if (key !== null && !this.has(key)) return false
      if (pace.spend(4 + workOfBytes(key?.length ?? 0))) yield
    }
    return true
  }

  covers(keys: KeyRange): boolean {
    if (keys.kind === 'key') return this.has(keys.key)
    // No key is empty, so a permission from the lowest key on covers the whole store.
    const found = this.#intervalAtOrBefore(keys.first.length === 0 ? zeroByte : keys.first)
    return found !== undefined && reachesBound(found, keys.end)
  }

  /** Returns the last interval that does not begin after a key. */
  #intervalAtOrBefore(key: Uint8Array): Interval | undefined {
    const low = partitionPoint(this.#intervals, ({ first }) => compareBytes(first, key) <= 0)
    return this.#intervals[low - 1]
  }
}

const zeroByte = Uint8Array.of(0)

function reachesBound({ end }: Interval, bound: Uint8Array | null): boolean {
  return end === null || (bound !== null && compareBytes(bound, end) <= 0)
}

function firstKeyOf(keys: KeyRange): Uint8Array {
  return keys.kind === 'key' ? keys.key : keys.first
}

function intervalOf(keys: KeyRange): Interval {
  const first = firstKeyOf(keys)
  return { first, end: keys.kind === 'key' ? concatBytes([first, zeroByte]) : keys.end }
}

function isEmpty(keys: KeyRange): boolean {
  if (keys.kind === 'key') return keys.key.length === 0
  return keys.end !== null && compareBytes(keys.first, keys.end) >= 0
}

function isSameRange(one: KeyRange, other: KeyRange): boolean {
  if (!bytesEqual(firstKeyOf(one), firstKeyOf(other))) return false
  const [a, b] = [intervalOf(one), intervalOf(other)]
  return reachesBound(a, b.end) && reachesBound(b, a.end)
}
