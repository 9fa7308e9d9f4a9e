// Mutants of the membership changes (§4). list.mjs describes the fields.

const plays = ['test/scenarios.test.ts']

/** Servers lose their data and are added again, with few other faults. */
const emptied = {
  foreign: 0,
  faults: ['emptiedDisks', 'churn', 'loss', 'detours', 'kills', 'partitions', 'linkCuts'],
}

/** Only the simulation of membership. */
const members = { members: true }

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfMembership = [
  {
    name: 'joint-votes-by-the-union',
    file: 'packages/kontiki/src/consensus/raft/quorum.ts',
    replace: ' && (votersOld === null || hasMajority(votersOld, servers))',
    by: ' || hasMajority([...new Set([...voters, ...(votersOld ?? [])])], servers)',
    bug: 'a joint configuration elects by one majority of all, not one of each group (§4.3)',
  },
  {
    name: 'joint-commit-by-the-union',
    file: 'packages/kontiki/src/consensus/raft/quorum.ts',
    replace: ' : Math.min(reached, reachedByGroup(votersOld, valueAt))',
    by: ' : reachedByGroup([...new Set([...voters, ...votersOld])], valueAt)',
    bug: 'in a joint configuration, one majority of all servers commits (§4.3)',
  },
  {
    name: 'joint-commit-by-the-old-group',
    file: 'packages/kontiki/src/consensus/raft/quorum.ts',
    replace: 'Math.min(reached, reachedByGroup(votersOld, valueAt))',
    by: 'reachedByGroup(votersOld, valueAt)',
    bug: 'C-old,new is committed without the new group (§4.3)',
  },
  {
    name: 'learner-counted',
    file: 'packages/kontiki/src/consensus/raft/quorum.ts',
    replace:
      '  { voters, votersOld }: Configuration,\n' +
      '  valueAt: (id: ServerId) => number,\n' +
      '): number {\n' +
      '  const reached = reachedByGroup(voters, valueAt)',
    by:
      '  { voters, votersOld, learners }: Configuration,\n' +
      '  valueAt: (id: ServerId) => number,\n' +
      '): number {\n' +
      '  const reached = reachedByGroup([...voters, ...learners], valueAt)',
    bug: 'acknowledgements of learners count for commitment (hashicorp/raft 308, YugabyteDB)',
  },
  {
    name: 'configuration-adopted-when-committed',
    file: 'packages/kontiki/src/consensus/raft/log-changes.ts',
    replace: '  raft.configuration = raft.configurations.newest',
    by:
      '  const { commitIndex, configurations, log } = raft\n' +
      '  raft.configuration = configurations.asOf(Math.max(commitIndex, log.baseIndex))',
    bug: 'a configuration is used only after it is committed (§4.1)',
  },
  {
    name: 'configuration-not-rolled-back',
    file: 'packages/kontiki/src/consensus/raft/log-changes.ts',
    replace: '  if (raft.configurations.truncated(from)) applyConfiguration(raft)\n',
    by: '',
    bug: 'a configuration stays in use after its entry was removed (NuRaft 67, redisraft 619e623)',
  },
  {
    name: 'change-before-own-commit',
    edits: [
      {
        file: 'packages/kontiki/src/consensus/raft/membership.ts',
        replace: "  if (!hasCommittedInTerm(raft, role)) return refuseBecause('notReady')\n",
        by: '',
      },
      {
        file: 'packages/kontiki/src/consensus/raft/membership.ts',
        replace: 'newestIndex && hasCommittedInTerm(raft, leader)',
        by: 'newestIndex',
      },
    ],
    bug: 'a new leader changes the configuration before it has committed anything (Ongaro 2015)',
  },
  {
    name: 'change-without-joint',
    file: 'packages/kontiki/src/consensus/raft/membership.ts',
    replace: '  if (isSameGroup(current.voters, target.voters)) return target\n',
    by: '  return target\n',
    bug: 'the voters change to any other group in one step (§4.3, Figure 4.2)',
  },
  {
    name: 'removed-leader-counts-itself',
    file: 'packages/kontiki/src/consensus/raft/replication.ts',
    replace: '  const index = reachedByQuorum(configuration, (id) =>',
    by:
      '  const voters = [...new Set([...configuration.voters, ownId])]\n' +
      '  const index = reachedByQuorum({ ...configuration, voters }, (id) =>',
    bug: 'a leader that is not in C-new counts itself for it (§4.2.2)',
  },
  {
    name: 'joint-left-by-its-own-leader-only',
    file: 'packages/kontiki/src/consensus/raft/membership.ts',
    replace: '  if (isJoint(raft.configuration)) {\n    appendConfiguration',
    by:
      '  if (isJoint(raft.configuration)) {\n' +
      '    if (raft.configurations.newestIndex < role.firstIndexOfTerm) return\n' +
      '    appendConfiguration',
    bug: 'a change stays incomplete if its leader crashes (etcd bd3c759)',
  },
  {
    name: 'joint-commit-by-the-new-group',
    file: 'packages/kontiki/src/consensus/raft/quorum.ts',
    replace: 'Math.min(reached, reachedByGroup(votersOld, valueAt))',
    by: 'reached',
    bug: 'C-old,new is committed without the old group (§4.3)',
  },
  {
    name: 'joint-votes-by-the-new-group',
    file: 'packages/kontiki/src/consensus/raft/quorum.ts',
    replace: ' && (votersOld === null || hasMajority(votersOld, servers))',
    by: '',
    bug: 'the new group elects a leader by itself before the change is committed (§4.3)',
  },
  {
    name: 'change-during-a-change',
    bug: 'a second change begins while the first is not committed (redisraft 17, raft-dev 2015)',
    edits: [
      {
        file: 'packages/kontiki/src/consensus/raft/membership.ts',
        replace: '  if (!isSettled(raft) || isTransferring(raft))',
        by: '  if (isTransferring(raft))',
      },
      {
        file: 'packages/kontiki/src/consensus/raft/membership.ts',
        replace:
          '  assert(isConfigurationCommitted(raft, leader), ' +
          "'at most one configuration is uncommitted')\n",
        by: '',
      },
    ],
    tests: plays,
  },
  {
    name: 'joint-left-before-it-is-committed',
    bug: 'C-new is appended before C-old,new is committed (§4.3)',
    edits: [
      {
        file: 'packages/kontiki/src/consensus/raft/membership.ts',
        replace: "  if (role.kind !== 'leader' || !isConfigurationCommitted(raft, role)) return\n",
        by: "  if (role.kind !== 'leader' || !hasCommittedInTerm(raft, role)) return\n",
      },
      {
        file: 'packages/kontiki/src/consensus/raft/membership.ts',
        replace:
          '  assert(isConfigurationCommitted(raft, leader), ' +
          "'at most one configuration is uncommitted')\n",
        by: '',
      },
    ],
  },
  {
    name: 'removed-leader-leaves-at-once',
    file: 'packages/kontiki/src/consensus/raft/membership.ts',
    replace: "  if (role.kind !== 'leader' || !isConfigurationCommitted(raft, role)) return\n",
    by:
      "  if (role.kind !== 'leader') return\n" +
      '  if (!isVoter(raft.configuration, raft.id)) stepDownAsRemoved(raft)\n' +
      '  if (!isConfigurationCommitted(raft, role)) return\n',
    bug: 'a removed leader stops before the others know the configuration (raft-rs f386414)',
    tests: plays,
  },
  {
    name: 'learner-stands-for-election',
    file: 'packages/kontiki/src/consensus/raft/election.ts',
    replace: '  if (isVoter(configuration, id)) return isNamedIn(',
    by:
      '  if (isVoter(configuration, id) || configuration.learners.includes(id))' +
      ' return isNamedIn(',
    bug: 'a learner starts elections, and raises terms (§4.2.1)',
    tests: plays,
  },
  {
    name: 'successor-campaigns-as-former-voter',
    file: 'packages/kontiki/src/consensus/raft/election.ts',
    replace: 'return isNamedIn(configuration, id, incarnation)',
    by: 'return true',
    bug: 'a new server elects itself while its log ends where a namesake was the only voter',
    tests: ['packages/kontiki/test/raft/incarnations.test.ts'],
  },
  {
    name: 'voter-with-new-data-keeps-its-vote',
    file: 'packages/kontiki/src/consensus/raft/membership.ts',
    replace: 'isVoter(current, id) ? (before ?? told.get(id)) : (told.get(id) ?? before)',
    by: 'told.get(id) ?? before',
    bug: 'a voter that lost its data keeps its vote (RethinkDB 5289)',
    tests: ['packages/kontiki/test/raft/incarnations.test.ts'],
  },
  {
    name: 'learner-with-new-data-keeps-its-match',
    file: 'packages/kontiki/src/consensus/raft/membership.ts',
    replace: ' || known.incarnation !== incarnation',
    by: '',
    bug: 'old acknowledgements of an emptied learner still count (RethinkDB 5289; our own)',
    tests: ['packages/kontiki/test/raft/incarnations.test.ts'],
  },
  {
    name: 'emptied-server-let-in',
    file: 'packages/kontiki/src/base/incarnation.ts',
    replace: '  return !isUnexpected(other, expected) || hasNewerView(other, one)\n',
    by: '  return one !== other || isUnexpected(other, expected) || hasNewerView(other, one)\n',
    bug: 'a server that lost its data votes and acknowledges as before (RethinkDB 5289)',
    overrides: emptied,
  },
  {
    name: 'newcomer-never-believed',
    file: 'packages/kontiki/src/base/incarnation.ts',
    replace:
      'one.isCurrentMember && one.committedConfigurationIndex > ' +
      'other.committedConfigurationIndex\n',
    by: 'one.isCurrentMember && one.committedConfigurationIndex < 0 && other.isCurrentMember\n',
    bug: 'a server that was away rejects a leader that was added in the meantime (our own)',
    tests: ['packages/kontiki/test/api/rejoined.test.ts'],
  },
  {
    name: 'dropped-learner-in-a-joint-configuration',
    file: 'packages/kontiki/src/consensus/raft/membership.ts',
    replace: '    if (incarnation !== null) known.set(id, incarnation)\n  }\n',
    by:
      '    if (incarnation !== null) known.set(id, incarnation)\n  }\n' +
      '  for (const [id, its] of current.incarnations ?? []) known.set(id, known.get(id) ?? its)\n',
    bug: 'a change that drops a learner creates an invalid entry (our own)',
    tests: ['packages/kontiki/test/raft/incarnations.test.ts'],
  },
  {
    name: 'impossible-member-taken-in',
    file: 'packages/kontiki/src/consensus/replica/admin-service.ts',
    replace: '    if (problem !== null) {\n',
    by: '    if (problem !== null && basedOn < 0) {\n',
    bug: 'a member with an address that no server can connect to is added (our own)',
    overrides: members,
  },
  {
    name: 'unauthenticated-peer-let-in',
    file: 'packages/kontiki/src/cluster/member/cluster-identity.ts',
    replace: 'wanted === null || this.#mayConnect(peer, place) ?',
    by: 'wanted === null || this.#mayConnect(peer, place) || peer.incarnation >= 0 ?',
    bug: 'a server with an invented name, or without a cluster, is accepted as leader (our own)',
    overrides: members,
  },
  {
    name: 'claims-of-a-joining-server-believed',
    file: 'packages/kontiki/src/cluster/member/cluster-identity.ts',
    replace: 'return isMember && peer.committedConfigurationIndex === 0',
    by: 'return isMember',
    bug: 'an unauthenticated peer replaces a member with a hello that contradicts itself (our own)',
    overrides: members,
  },
  {
    name: 'hello-taken-for-an-initial-member',
    file: 'packages/kontiki/src/cluster/member/cluster-identity.ts',
    replace: "if (by === 'peer') this.#contactedMembers",
    by: 'if (by.length > 0) this.#contactedMembers',
    bug: 'an unauthenticated peer joins the bootstrap under the name of a server (our own)',
    overrides: members,
  },
  {
    name: 'stale-directory-let-in',
    file: 'packages/kontiki/src/cluster/member/admission.ts',
    replace: 'cloneObjection(serverId, boot, before) ?? this.#staleObjection(peer)',
    by: 'cloneObjection(serverId, boot, before)',
    bug: 'a server votes with a stale data directory (our own)',
    overrides: members,
  },
  {
    name: 'first-hello-without-its-start',
    file: 'packages/kontiki/src/cluster/member/member.ts',
    replace: '    this.transport.become(this.#identity.own)\n    this.transport.start(',
    by: '    this.transport.start(',
    bug: 'a new server is taken for stale after its connection broke (our own)',
    tests: ['packages/kontiki/test/member/member.test.ts'],
  },
  {
    name: 'any-joining-server-let-in',
    file: 'packages/kontiki/src/cluster/member/cluster-identity.ts',
    replace: 'return isMember && peer.committedConfigurationIndex === 0',
    by: 'return peer.committedConfigurationIndex === 0',
    bug: 'a member accepts any server that claims to join',
    overrides: { members: true },
  },
  {
    name: 'emptied-replica-is-admitted',
    file: 'packages/kontiki/src/api/open-replica/peers.ts',
    replace: 'if (isPeerIntact && isAccepted(peer, peer.expected, own)) return true',
    by: 'if (true) return true',
    bug: 'a member counts after it has lost its storage',
    overrides: { replica: true },
  },
]
