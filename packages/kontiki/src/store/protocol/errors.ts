/** The error of an operation that the store has rejected. */
import { KontikiError } from '../../base/errors.ts'
import type { StoreErrorCode } from '../machine/index.ts'

/**
 * The store rejected an operation, and changed nothing. `code` is the reason. `compacted` means
 * that the history of a revision is deleted: read the keys again.
 */
export class StoreError extends KontikiError<StoreErrorCode> {
  static override readonly brand: string = 'kontiki.StoreError'
  override readonly name = 'StoreError'
  declare readonly code: StoreErrorCode

  constructor(code: StoreErrorCode) {
    super(code, 'notApplied', messages[code])
  }
}

const messages: { readonly [Code in StoreErrorCode]: string } = {
  malformed: 'a revision, version or limit is not an integer within its bounds',
  keyEmpty: 'a key must have at least one character',
  keyNotFound: 'the key does not exist',
  leaseNotFound: "the lease has ended or was never granted, or its lock's key was deleted",
  leaseExists: 'another lease has this id',
  notLeader: 'this server does not lead the cluster any more',
  ttlTooLarge: 'a lease lasts at most 9,000,000,000 seconds',
  compacted: 'the history of this revision is deleted: read the keys again',
  futureRevision: 'this revision does not exist yet',
  tooManyOperations: 'the transaction has too many operations',
  tooManyKeys: 'the transaction reads too many keys: use fewer or smaller ranges',
  duplicateKey: 'the transaction changes a key twice',
  noSpace: 'the store has reached its quota: delete keys, or start the servers with a higher one',
  userEmpty: 'a user is needed: log in with a name and a password, or use a certificate',
  permissionDenied: 'permission denied: the user needs a role that allows this',
  invalidToken: 'the login is not valid any more: log in again',
  wrongPassword: 'the name of the user or the password is wrong',
  tooManyLogins: 'there were too many attempts to log in: try again in a minute',
  userExists: 'another user has this name',
  userNotFound: 'the user does not exist',
  roleEmpty: 'a role needs a name',
  roleExists: 'another role has this name',
  roleNotFound: 'the role does not exist',
  roleNotGranted: 'the user does not have this role',
  permissionNotGranted: 'the role has no permission for exactly this range',
  rootUserMissing: 'access control needs the user root: add it first',
  rootRoleMissing: 'the user root needs the role root: grant it first',
  invalidAccessChange:
    'access control needs the user root with its role, and a permission needs at least one key',
  notInteger: 'the value is not a safe integer in decimal digits: put one, or delete the key',
  unsafeSum: 'the sum would not be a safe integer, so the value is unchanged',
  accessLimit: 'too many users, roles or permissions, or a name or password is too long',
}
