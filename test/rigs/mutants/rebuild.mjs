// Mutants of the recovery from a damaged log, which the server gives up and receives again from the
// others. The server must still keep the promises it made before (§3.8, §3.6.3).

const overrides = {
  servers: 3,
  faults: ['bitFlips', 'kills', 'powerFailures', 'blackouts', 'partitions', 'linkCuts', 'ambushes'],
}

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfRebuild = [
  {
    name: 'votes-while-rebuilt',
    file: 'packages/kontiki/src/consensus/raft/election.ts',
    replace: 'raft.currentTerm && !isRebuilding(raft)',
    by: 'raft.currentTerm && isRebuilding(raft) === isRebuilding(raft)',
    bug: 'a server that has lost its log votes for others that lack what it had acknowledged',
    tests: ['packages/kontiki/test/raft/rebuilding.test.ts'],
  },
  {
    name: 'stands-while-rebuilt',
    file: 'packages/kontiki/src/consensus/raft/election.ts',
    replace: '  if (isRebuilding(raft)) return false\n',
    by: '  if (isRebuilding(raft) && raft.now < 0) return false\n',
    bug: 'a server that has lost its log is elected by one that lacks the same',
    tests: ['packages/kontiki/test/raft/rebuilding.test.ts'],
  },
  {
    name: 'rebuilt-in-its-old-terms',
    file: 'packages/kontiki/src/consensus/storage/quarantine.ts',
    replace: 'Math.max(before?.below ?? 0, termMin)',
    by: 'Math.max(1, (before?.rebuildTerm ?? termMin) + 1)',
    bug: 'nothing keeps a server whose votes are lost from the terms in which it gave them',
    overrides,
  },
  {
    name: 'rebuilt-by-one-entry',
    file: 'packages/kontiki/src/consensus/raft/election.ts',
    replace: '  return log.lastTerm < rebuildTerm',
    by: '  return log.lastTerm < Math.min(rebuildTerm, 1)',
    bug: 'a server that has been sent the beginning of its log votes as if it had the rest',
    tests: ['packages/kontiki/test/raft/rebuilding.test.ts'],
  },
  {
    name: 'promises-of-a-lost-log-count',
    file: 'packages/kontiki/src/consensus/raft/acknowledged.ts',
    replace: '(since >= kept.rebuildTerm ?',
    by: '(since >= 0 ?',
    bug: 'a server that is restarted while its log is filled again is locked out (our own)',
    tests: ['packages/kontiki/test/raft/acknowledged.test.ts'],
  },
  {
    name: 'answer-from-before-a-loss',
    file: 'packages/kontiki/src/consensus/raft/peer.ts',
    replace: '    this.requests.firstId = this.requests.nextId\n',
    by: '',
    bug: 'the leader counts an acknowledgement from before a known loss',
    tests: ['test/scenarios.test.ts'],
  },
  {
    name: 'lost-copy-counted',
    file: 'packages/kontiki/src/consensus/raft/replication.ts',
    replace: 'role.peers.get(id)?.heldIndex',
    by: 'role.peers.get(id)?.matchIndex',
    bug: 'a commit counts a copy that is known to be lost',
    tests: ['test/scenarios.test.ts'],
  },
  {
    name: 'term-bound-not-raised',
    file: 'packages/kontiki/src/consensus/storage/segmented-log.ts',
    replace: 'if (!limit?.isReachedBy(currentTerm)) this',
    by: 'if (!limit?.isReachedBy(-currentTerm)) this',
    bug: 'a term is saved that the bound of terms does not cover: damage would hide it',
    tests: ['packages/kontiki/test/storage/rebuild.test.ts'],
  },
  {
    name: 'old-log-outlives-its-end',
    file: 'packages/kontiki/src/consensus/storage/quarantine.ts',
    replace: '  const begun = { ...bound, isClearing: false }\n',
    by: '  const begun = { ...bound, isClearing: true }\n',
    bug: 'a log that was rebuilt once is discarded again at each start, with its new entries',
    tests: ['packages/kontiki/test/storage/rebuild.test.ts'],
  },
]
