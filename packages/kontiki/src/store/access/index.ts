/**
 * Access control on a server's native port: who sends a request, and whether it is allowed. The
 * users and roles themselves are data of store/machine.
 */
export { asMember, watchAsMember } from './as-member.ts'
export { certifiedUser, type GuardSettings, StoreGuard } from './guard.ts'
export { hashPassword, newSecret, type OtherHasher } from './logins.ts'
