// Mutants of what keeps a cluster safe in operation: the activation of features in a rolling
// deploy, the quota, and backups. list.mjs describes the fields.

const features = 'packages/kontiki/src/consensus/state-machine/features.ts'
const defined = 'packages/kontiki/src/api/machines/machine-runner.ts'
const machine = 'packages/kontiki/src/store/machine/store-machine.ts'
const upkeep = 'packages/kontiki/src/store/machine/upkeep.ts'
const backup = 'packages/kontiki/src/api/open-client/backup.ts'
const restore = 'packages/server/src/commands/backup.ts'
const snapshotHeader = 'packages/kontiki/src/store/machine/snapshot-header.ts'

const deploys = ['packages/testing/test/machines/defined-machines.test.ts']
const testsOfFeatures = ['packages/kontiki/test/state-machine/features.test.ts']
const testsOfMachine = ['packages/kontiki/test/store-machine/store-machine.test.ts']
const restores = ['packages/server/test/commands/backup.slow.test.ts']

/** @type {import('./list.mjs').Mutant[]} */
const activation = [
  {
    name: 'features-of-the-leader',
    file: features,
    replace: 'answers.map(({ known }) => known).reduce(intersectionOf, leader.known)',
    by: 'leader.known',
    bug: 'the leader activates its own features: members with the old program stop',
    tests: testsOfFeatures,
  },
  {
    name: 'write-before-established-features',
    file: 'packages/kontiki/src/cluster/host/activation.ts',
    replace: '(isFirstUse || this.#awaitsEstablished(request))',
    by: 'isFirstUse',
    bug: 'a new leader applies its first commands by an old rule',
    tests: ['packages/kontiki/test/keys/established.test.ts'],
  },
  {
    name: 'old-leader-keeps-the-leadership',
    file: 'packages/kontiki/src/cluster/host/activation.ts',
    replace: 'features.lacking.length > 0',
    by: 'features.lacking.length < 0',
    bug: 'calls fail while the last release leads and a member is down',
    tests: ['test/releases/features.slow.test.ts'],
  },
  {
    name: 'features-without-a-member',
    file: features,
    replace: '  if (active !== null && answers.length < others.length) return null\n',
    by: '',
    bug: 'features are activated while a member is down, which cannot start again',
    tests: deploys,
  },
  {
    name: 'features-taken-back',
    file: features,
    replace: 'this.restore(mergeActivated(previous, features))',
    by: 'this.restore(features)',
    bug: 'a late activation removes commands that are in use',
    tests: testsOfFeatures,
  },
  {
    name: 'outdated-program-continues',
    file: features,
    replace: 'missing.length > 0',
    by: 'false',
    bug: 'a server without the active features applies the log by its old rules',
    tests: testsOfFeatures,
  },
  {
    name: 'command-before-activation',
    file: defined,
    replace: 'if (!this.features.has(`',
    by: 'if (!this.features.known.names.includes(`',
    bug: 'servers with the new program execute a command that the others refuse',
    tests: deploys,
  },
  {
    name: 'rules-before-activation',
    file: defined,
    replace: 'const { version } = this.features.active as Features',
    by: 'const { version } = this.features.known',
    bug: 'each server uses the rules of its own program',
    tests: deploys,
  },
  {
    name: 'features-not-restored',
    file: defined,
    replace: '    this.features.restore(features)\n',
    by: '',
    bug: 'a server that starts from a snapshot has no active features',
    tests: deploys,
  },
]

/** @type {import('./list.mjs').Mutant[]} */
const quota = [
  {
    name: 'full-store-refuses-deletions',
    file: 'packages/kontiki/src/store/machine/quota.ts',
    replace: '    if (size === 0) return true\n',
    by: '',
    bug: 'a full store refuses reads and deletions, so it remains full',
    tests: testsOfMachine,
  },
  {
    name: 'transaction-beyond-the-quota',
    file: 'packages/kontiki/src/store/machine/key-operations.ts',
    replace: "if (action.kind === 'put') size +=",
    by: "if (action.kind === 'put' && isAlone) size +=",
    bug: 'the puts of a transaction are not checked against the quota',
    tests: testsOfMachine,
  },
  {
    name: 'compaction-frees-no-quota',
    file: machine,
    replace:
      'this.#state.releasedSize = this.#state.keySpace.records.sizeReleasedAt(command.revision)',
    by: '',
    bug: 'compacted history still counts for the quota',
    tests: testsOfMachine,
  },
  {
    name: 'alarm-ends-at-once',
    file: 'packages/kontiki/src/store/machine/quota.ts',
    replace: 'this.isFull ? 1 - alarmClearShare : 1',
    by: '1',
    bug: 'each small change ends the alarm of a full store',
    tests: testsOfMachine,
  },
  {
    name: 'alarm-not-restored',
    file: machine,
    replace: '    this.#state.quota.isFull = header.isFull\n',
    by: '',
    bug: 'a server that starts from a snapshot accepts changes that the others refuse',
    tests: testsOfMachine,
  },
  {
    name: 'quota-not-restored',
    file: machine,
    replace: '    this.#state.quota.bytes = header.quotaBytes\n',
    by: '',
    bug: 'a server that starts from a snapshot has the default quota',
    tests: testsOfMachine,
  },
  {
    name: 'history-fills-the-quota',
    file: upkeep,
    replace: 'isShortOfSpace(stats) && this.#retentionMs !== Infinity',
    by: 'false',
    bug: 'the history is kept for its whole time, although it fills the store',
    tests: ['packages/kontiki/test/store-machine/upkeep.test.ts'],
  },
]

/** @type {import('./list.mjs').Mutant[]} */
const backups = [
  {
    name: 'backup-of-a-late-follower',
    file: backup,
    replace: 'const index = committed ??',
    by: 'const index = (committed && 0) ??',
    bug: 'a backup from a follower that is behind lacks completed changes',
    tests: ['packages/kontiki/test/api/backup.test.ts'],
  },
  {
    name: 'damaged-backup-restored',
    file: 'packages/kontiki/src/api/open-client/backup-file.ts',
    replace: 'if (!digest.equals(',
    by: 'if (false && !digest.equals(',
    bug: 'the checksum of a backup is not compared',
    tests: restores,
  },
  {
    name: 'indexes-used-again',
    file: restore,
    replace: 'indexAfterRestore(Math.max(lastIndex, revision), nowMs)',
    by: 'Math.max(lastIndex, revision)',
    bug: 'a restored cluster gives the sessions of old clients to new ones',
    tests: restores,
  },
  {
    name: 'revisions-used-again',
    file: snapshotHeader,
    replace: '{ ...renewed, revision: checkedContinuation(revision), compactRevision: revision }',
    by: 'header',
    bug: 'a restored store repeats the fencing tokens of the old cluster',
    tests: restores,
  },
  {
    name: 'bootstrap-with-different-backups',
    file: 'packages/kontiki/src/cluster/member/cluster-identity.ts',
    replace: 'const text = this.#backup === null ?',
    by: 'const text = true ?',
    bug: 'servers with different data create one cluster',
    tests: restores,
  },
]

/** @type {import('./list.mjs').Mutant[]} */
const joining = [
  {
    name: 'store-features-not-restored',
    file: 'packages/kontiki/src/store/machine/store-machine.ts',
    replace: 'this.features.restore(header.features)',
    by: '',
    bug: 'a store that starts from a snapshot uses the rules of the first version',
    tests: ['packages/kontiki/test/store-machine/features.test.ts'],
  },
  {
    name: 'other-version-not-reported',
    file: 'packages/kontiki/src/cluster/member/admission.ts',
    replace: 'otherVersion !== undefined',
    by: 'false',
    bug: 'a server with another protocol is refused without the reason',
    tests: ['packages/kontiki/test/api/admission.test.ts'],
  },
  {
    name: 'any-join-token',
    file: 'packages/kontiki/src/cluster/member/joining.ts',
    replace: 'invitationFor(joinToken, hash) === incarnationOf(raft.configuration, serverId)',
    by: 'true',
    bug: 'a server joins with a wrong token',
    tests: ['packages/kontiki/test/api/join-tokens.slow.test.ts'],
  },
  {
    name: 'claim-replaces-token',
    file: 'packages/kontiki/src/cluster/member/joining.ts',
    replace: 'return !isListed &&',
    by: 'return false &&',
    bug: 'a server joins by claiming a later configuration',
    tests: ['packages/kontiki/test/api/join-tokens.slow.test.ts'],
  },
  {
    name: 'invited-server-accepted',
    file: 'packages/kontiki/src/cluster/member/joining.ts',
    replace: 'return isInvited',
    by: 'return false',
    bug: 'a server joins without presenting a token',
    tests: ['packages/kontiki/test/api/join-tokens.slow.test.ts'],
  },
]

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfOperation = [...activation, ...joining, ...quota, ...backups]
