// Mutants of discovery, and of the leader that looks after the members. list.mjs describes the
// fields.

const overrides = { discovery: true }
const folder = 'packages/kontiki/src/discovery'

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfDiscovery = [
  {
    name: 'every-instance-bootstraps',
    file: `${folder}/bootstrap.ts`,
    replace: 'one.incarnation - other.incarnation || one.startId - other.startId)',
    by: 'Number(other === own) - Number(one === own))',
    bug: 'each instance that sees enough others bootstraps a cluster with them',
    overrides,
  },
  {
    name: 'bootstraps-beside-silent-address',
    file: `${folder}/bootstrap.ts`,
    replace: 'if (missing !== null) return',
    by: 'if (missing !== null && (input.lookUpProblem || uptimeMs < startupDelayMs)) return',
    bug: 'new instances that are cut off bootstrap a second cluster (rabbitmq-autocluster 73)',
    overrides,
  },
  {
    name: 'bootstraps-beside-minority',
    file: `${folder}/bootstrap.ts`,
    replace: 'some(({ hasMetCluster }) => hasMetCluster)',
    by: 'some(({ isLeader }) => isLeader)',
    bug: 'new instances bootstrap a cluster while the first has no leader (hashicorp/raft 122)',
    tests: ['packages/kontiki/test/discovery/bootstrap.test.ts'],
  },
  {
    name: 'moved-members-not-found',
    file: `${folder}/discovery.ts`,
    replace: 'if (expected === incarnation) this.#member.foundAt',
    by: 'if (expected !== incarnation) this.#member.foundAt',
    bug: 'members that all restart at new addresses elect no leader (rqlite 1293; liveness)',
    overrides,
  },
  {
    name: 'voter-removed-without-successor',
    file: `${folder}/autopilot.ts`,
    replace: 'blocksNewcomer || voters.length > size',
    by: 'blocksNewcomer || voters.length >= size',
    bug: 'a silent voter is removed although no learner takes over its vote',
    overrides,
  },
  {
    name: 'ready-without-spare-voter',
    file: `${folder}/autopilot.ts`,
    replace: 'other - one)[needed - 1]',
    by: 'other - one)[needed - 2]',
    bug: 'an instance is ready while the cluster survives no further failure (consul 1562)',
    overrides,
  },
  {
    name: 'leaving-instance-bootstraps',
    file: `${folder}/bootstrap.ts`,
    replace: '({ isLeaving }) => !isLeaving',
    by: '() => true',
    bug: 'an instance that is closing counts for a new cluster, which then lacks an initial member',
    tests: ['packages/kontiki/test/discovery/bootstrap.test.ts'],
  },
  {
    name: 'clone-taken-for-itself',
    file: `${folder}/clones.ts`,
    replace: 'one.incarnation === other.incarnation && one.startId === other.startId',
    by: 'one.incarnation === other.incarnation',
    bug: 'instances on copies of one directory all serve, and each grants the same lock',
    overrides,
  },
  {
    name: 'moved-member-blocks-newcomer',
    file: `${folder}/member-health.ts`,
    replace: 'if (holder === undefined || holder.currentAddress === address) return holder',
    by: "if (holder === undefined || address !== '') return holder",
    bug: 'rotated and reused addresses keep a new instance out for good (liveness)',
    overrides,
  },
  {
    name: 'joins-cluster-of-another-name',
    file: `${folder}/cluster-names.ts`,
    replace: "if (ours.length === 0 || theirs.length === 0) return 'unknown'",
    by: "if (ours.length >= 0) return 'unknown'",
    bug: 'a stale address leads a new instance into another environment',
    overrides,
  },
  {
    name: 'raised-size-is-ignored',
    file: `${folder}/member-health.ts`,
    replace: '({ size }) => size || input.size',
    by: '() => input.size',
    bug: 'new instances with a larger size never get their votes',
    tests: ['packages/kontiki/test/discovery/autopilot.slow.test.ts'],
  },
  {
    name: 'surplus-voter-leaves-early',
    file: `${folder}/autopilot.ts`,
    replace: 'newcomers.length + Number(isSurplus)',
    by: 'newcomers.length',
    bug: 'one of two voters closes before its removal, and the majority is lost',
    tests: ['packages/kontiki/test/discovery/autopilot.slow.test.ts'],
  },
  {
    name: 'addresses-never-forgotten',
    file: `${folder}/contacts.ts`,
    replace: 'if (isListed) contact.listedAt = contact.probeReceivedAt',
    by: 'contact.listedAt = contact.probeReceivedAt',
    bug: 'instances that probe each other keep a stale address for ever',
    tests: ['packages/kontiki/test/discovery/search.test.ts'],
  },
]
