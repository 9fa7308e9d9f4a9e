// Mutants of the import from etcd, its procedures and its logins. list.mjs describes the fields.

const source = 'packages/server/src'
const logins = 'packages/kontiki/src/store/access/logins.ts'

const ofDirectories = ['packages/server/test/etcd-data/directory.test.ts']
const ofLogins = ['packages/kontiki/test/store/logins.test.ts']

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfEtcd = [
  {
    name: 'second-restore-is-ignored',
    file: `${source}/etcd-program/import-source.ts`,
    replace: "identityOf(databaseIn(dataDir)) ? 'same' : 'replaced'",
    by: "identityOf(databaseIn(dataDir)) ? 'same' : 'same'",
    bug: 'a member keeps its bad data after an operator has restored the same snapshot again',
    tests: ['packages/server/test/etcd-program/import-source.test.ts'],
  },
  {
    name: 'restored-cluster-has-no-members',
    file: `${source}/commands/recovery-plan.ts`,
    replace: 'if (bytes !== null && stored?.voters.length !== 0) return stored',
    by: 'if (bytes !== null) return stored',
    bug: 'a cluster that was restored from a backup cannot be forced or recovered',
    tests: ['packages/server/test/etcd-program/restored-members.test.ts'],
  },
  {
    name: 'rejected-update-is-imported',
    file: `${source}/etcd-data/members.ts`,
    replace: '(knowsPast || !isApplied) && !isAddressTaken(given, others)',
    by: 'knowsPast || !isApplied',
    bug: 'a member gets a peer URL that etcd has refused, and the cluster does not find it',
    tests: ofDirectories,
  },
  {
    name: 'writes-during-nospace-are-imported',
    file: `${source}/etcd-data/replay.ts`,
    replace: 'fullMembers.size > 0 && needsSpace(step)',
    by: 'false',
    bug: 'an import applies the puts that a full etcd has refused',
    tests: ofDirectories,
  },
  {
    name: 'streams-do-not-use-their-token',
    file: `${source}/etcd/services/backend.ts`,
    replace: 'else this.guard.tokens.renew(tokenOf(call))',
    by: '',
    bug: 'the token of a client that only renews its lease expires',
    tests: ['packages/server/test/etcd/tokens.test.ts'],
  },
  {
    name: 'one-network-takes-all-turns',
    file: logins,
    replace: 'this.#hashQueue.take(network, ',
    by: "this.#hashQueue.take('', ",
    bug: 'guesses from one address delay the logins from all others',
    tests: ofLogins,
  },
]
