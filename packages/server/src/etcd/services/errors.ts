/** etcd's errors. Clients compare their texts, so these must not change. */
import { GrpcError, Status } from '@kontiki/grpc'
import { KontikiError, type KontikiErrorCode, StoreError } from 'kontiki'
import type { StoreErrorCode } from 'kontiki/internal/store/machine/index.js'

/** Creates a gRPC error with etcd's text, which begins with `etcdserver: `. */
export function etcdError(code: Status, text: string): GrpcError {
  return new GrpcError(code, `etcdserver: ${text}`)
}

const noSpace = [Status.RESOURCE_EXHAUSTED, 'mvcc: database space exceeded'] as const

const storeErrors: Readonly<Record<StoreErrorCode, readonly [Status, string]>> = {
  malformed: [Status.INVALID_ARGUMENT, 'a number is out of range'],
  keyEmpty: [Status.INVALID_ARGUMENT, 'key is not provided'],
  keyNotFound: [Status.INVALID_ARGUMENT, 'key not found'],
  leaseNotFound: [Status.NOT_FOUND, 'requested lease not found'],
  leaseExists: [Status.FAILED_PRECONDITION, 'lease already exists'],
  notLeader: [Status.UNAVAILABLE, 'leader changed'],
  ttlTooLarge: [Status.OUT_OF_RANGE, 'too large lease TTL'],
  compacted: [Status.OUT_OF_RANGE, 'mvcc: required revision has been compacted'],
  futureRevision: [Status.OUT_OF_RANGE, 'mvcc: required revision is a future revision'],
  tooManyOperations: [Status.INVALID_ARGUMENT, 'too many operations in txn request'],
  tooManyKeys: [Status.INVALID_ARGUMENT, 'too many keys in txn request'],
  duplicateKey: [Status.INVALID_ARGUMENT, 'duplicate key given in txn request'],
  noSpace,
  userEmpty: [Status.INVALID_ARGUMENT, 'user name is empty'],
  permissionDenied: [Status.PERMISSION_DENIED, 'permission denied'],
  invalidToken: [Status.UNAUTHENTICATED, 'invalid auth token'],
  wrongPassword: [Status.INVALID_ARGUMENT, 'authentication failed, invalid user ID or password'],
  tooManyLogins: [Status.UNKNOWN, 'too many requests'],
  userExists: [Status.FAILED_PRECONDITION, 'user name already exists'],
  userNotFound: [Status.FAILED_PRECONDITION, 'user name not found'],
  roleEmpty: [Status.INVALID_ARGUMENT, 'role name is empty'],
  roleExists: [Status.FAILED_PRECONDITION, 'role name already exists'],
  roleNotFound: [Status.FAILED_PRECONDITION, 'role name not found'],
  roleNotGranted: [Status.FAILED_PRECONDITION, 'role is not granted to the user'],
  permissionNotGranted: [Status.FAILED_PRECONDITION, 'permission is not granted to the role'],
  rootUserMissing: [Status.FAILED_PRECONDITION, 'root user does not exist'],
  rootRoleMissing: [Status.FAILED_PRECONDITION, 'root user does not have root role'],
  invalidAccessChange: [Status.INVALID_ARGUMENT, 'invalid auth management'],
  // No request of etcd's API can cause the next two errors.
  notInteger: [Status.FAILED_PRECONDITION, 'value is not an integer'],
  unsafeSum: [Status.OUT_OF_RANGE, 'sum is out of range'],
  accessLimit: [
    Status.INVALID_ARGUMENT,
    'too many users, roles or permissions, or a name, key or password is too long',
  ],
}

/** The error for a timeout, which etcd clients treat as an unknown outcome. */
export const timedOut: readonly [Status, string] = [Status.UNAVAILABLE, 'request timed out']

export const tooLarge: readonly [Status, string] = [Status.INVALID_ARGUMENT, 'request is too large']

/** Maps errors of the cluster to etcd's errors. Any other code is unexpected, and is logged. */
const clusterErrors: Readonly<Partial<Record<KontikiErrorCode, readonly [Status, string]>>> = {
  TIMEOUT: timedOut,
  CLOSED: [Status.UNAVAILABLE, 'server stopped'],
  SERVER_FAILED: [Status.UNAVAILABLE, 'server stopped'],
  ANSWER_LOST: timedOut,
  OVERLOADED: [Status.UNKNOWN, 'too many requests'],
  TOO_LARGE: tooLarge,
  DISK_FULL: noSpace,
  DENIED: storeErrors.permissionDenied,
}

/** Translates an error of the store or the cluster to etcd's. Returns any other error unchanged. */
export function etcdErrorOf(error: unknown): unknown {
  if (error instanceof StoreError) return etcdError(...storeErrors[error.code])
  if (!(error instanceof KontikiError)) return error
  if (error.code === 'NOT_ACTIVE') return etcdError(Status.FAILED_PRECONDITION, error.message)
  const mayCommit = error.code === 'DISK_FULL' && error.outcome !== 'notApplied'
  const known = mayCommit ? timedOut : clusterErrors[error.code as KontikiErrorCode]
  return known === undefined ? error : etcdError(...known)
}

export function throwEtcdError(error: unknown): never {
  throw etcdErrorOf(error)
}

export function notApplied(): GrpcError {
  const problem = 'request timed out, waiting for the applied index took too long'
  return etcdError(Status.UNAVAILABLE, problem)
}

export function noLeader(): GrpcError {
  return etcdError(Status.UNAVAILABLE, 'no leader')
}
