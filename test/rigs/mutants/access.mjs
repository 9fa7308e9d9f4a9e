// Mutants of access control. list.mjs describes the fields. The simulator has no users.

const access = 'packages/kontiki/src/store/machine/access.ts'
const guard = 'packages/kontiki/src/store/access/guard.ts'
const logins = 'packages/kontiki/src/store/access/logins.ts'

const ofAccess = ['packages/kontiki/test/store-machine/access.test.ts']
const ofGuard = ['packages/kontiki/test/store/outdated-users.test.ts']
const ofLogins = ['packages/kontiki/test/store/logins.test.ts']

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfAccess = [
  {
    name: 'one-branch-is-checked',
    file: access,
    replace: '[...request.success, ...request.failure]',
    by: 'request.success',
    bug: 'a transaction with a false condition reads and changes any key',
    tests: ofAccess,
  },
  {
    name: 'rights-outlast-a-revocation',
    file: access,
    replace: 'this.revision += 1\n    this.#rights.clear()',
    by: 'this.revision += 1',
    bug: 'a user keeps the permissions of its first request',
    tests: ofAccess,
  },
  {
    name: 'previous-value-for-writers',
    file: access,
    replace: ' || (withPrevious && !read.has(key))',
    by: '',
    bug: 'a user that may only write a key reads it with a put',
    tests: ofAccess,
  },
  {
    name: 'tokens-outlast-their-key',
    file: logins,
    replace: 'if (signing !== this.#derivedKeys.signing) this.#usedTokens.clear()',
    by: '',
    bug: 'a token from a stolen key stays valid after the key was replaced',
    tests: ofLogins,
  },
  {
    name: 'transfer-with-outdated-users',
    file: guard,
    replace: 'if (this.#guard.mustWait(needed) &&',
    by: "if (this.#guard.mustWait(needed) && question?.kind !== 'transfer' &&",
    bug: 'a user without the role root transfers the leadership of a restarted leader',
    tests: ofGuard,
  },
  {
    name: 'inherited-users-are-ignored',
    file: guard,
    replace: 'this.#server.leadsWithOldState ? log.lastIndex : role.offeredIndex',
    by: 'role.offeredIndex',
    bug: 'a new leader obeys a user whose role root its predecessor has revoked',
    tests: ofGuard,
  },
]
