// Mutants of discovery, and of the leader that looks after the members. list.mjs describes the
// fields.

const overrides = { discovery: true }
const folder = 'packages/kontiki/src/discovery'

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfDiscovery = [
  {
    name: 'every-instance-founds',
    file: `${folder}/founding.ts`,
    replace: 'one.incarnation - other.incarnation)',
    by: 'Number(other === own) - Number(one === own))',
    bug: 'each instance that sees enough others founds a cluster with them',
    overrides,
  },
  {
    name: 'founds-beside-silent-address',
    file: `${folder}/founding.ts`,
    replace: 'if (silent !== undefined) {',
    by: 'if (silent !== undefined && uptimeMs < listeningMs) {',
    bug: 'new instances that are cut off from the cluster found another (rabbitmq-autocluster 73)',
    overrides,
  },
  {
    name: 'founds-beside-minority',
    file: `${folder}/founding.ts`,
    replace: 'some(({ hasMetCluster }) => hasMetCluster)',
    by: 'some(({ isLeader }) => isLeader)',
    bug: 'new instances found a cluster while the first has no leader (hashicorp/raft 122)',
    tests: ['packages/kontiki/test/discovery/founding.test.ts'],
  },
  {
    name: 'moved-members-not-found',
    file: `${folder}/discovery.ts`,
    replace: 'if (expected === info.incarnation) member.foundAt',
    by: 'if (expected !== info.incarnation) member.foundAt',
    bug: 'members that all restart at new addresses elect no leader (rqlite 1293; liveness)',
    overrides,
  },
  {
    name: 'voter-removed-without-successor',
    file: `${folder}/autopilot.ts`,
    replace: 'isInTheWay || voters.length > size',
    by: 'isInTheWay || voters.length >= size',
    bug: 'a silent voter is removed although no learner takes its seat',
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
    name: 'leaving-instance-founds',
    file: `${folder}/founding.ts`,
    replace: '({ isLeaving }) => !isLeaving',
    by: '() => true',
    bug: 'an instance that is closing counts for a new cluster, which then lacks a founder',
    tests: ['packages/kontiki/test/discovery/founding.test.ts'],
  },
]
