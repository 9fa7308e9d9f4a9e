// Mutants of reads and leases (§6.4), and of the client. list.mjs describes the fields. All runs of
// these mutants have clients with sessions.

const reads = 'packages/kontiki/src/consensus/raft/reads.ts'
const offers = 'packages/kontiki/src/consensus/raft/offers.ts'

/** Only in such a cluster are the leader and one follower a majority. */
const threeVoters = { servers: 3, foreign: 0 }

/** Faults with which a term ends while an offer is on its way, or waits for the follower's disk. */
const lateOffers = {
  ...threeVoters,
  faults: ['detours', 'clogs', 'slowDisks', 'hungDisks', 'transfers', 'ambushes'],
}

/** Faults that often lead to two leaders at a time, and no others that take time. */
const rivals = { servers: 5, faults: ['partitions', 'ambushes', 'oneWayCuts', 'pauses'] }

/** @type {import('./list.mjs').Mutant[]} */
const readsOfCore = [
  {
    name: 'read-index-below-an-offer',
    file: offers,
    replace: 'return Math.max(commitIndex, leader.offeredIndex)',
    by: 'return commitIndex',
    bug: 'a read misses a write that a follower has committed through an offer',
    overrides: threeVoters,
  },
  {
    name: 'offer-taken-before-own-save',
    file: offers,
    replace: 'Math.min(role.offeredIndex, durableIndex)',
    by: 'role.offeredIndex',
    bug: 'a follower commits an offered entry that its own disk has not saved',
    overrides: threeVoters,
  },
  {
    name: 'offer-before-save',
    file: offers,
    replace: 'peer.nextIndex - 1, raft.durableIndex)',
    by: 'peer.nextIndex - 1)',
    bug: 'a leader offers an entry that its own disk has not saved',
    overrides: threeVoters,
  },
  {
    name: 'offer-outlasts-its-term',
    file: 'packages/kontiki/src/consensus/raft/role.ts',
    replace: 'new RelayedReads(), offeredIndex: 0 }',
    by: "new RelayedReads(), offeredIndex: role.kind === 'follower' ? role.offeredIndex : 0 }",
    bug: 'a follower keeps an offer when its term ends, and counts disks for an old entry (§3.6.2)',
    tests: ['packages/kontiki/test/raft/offers.test.ts'],
  },
  {
    name: 'offer-used-in-a-later-term',
    file: 'packages/kontiki/src/consensus/raft/append-entries.ts',
    replace: '  if (request.term < raft.currentTerm) {\n',
    by:
      '  if (request.term < raft.currentTerm) {\n' +
      '    if (request.offer !== undefined) acceptCommitOffer(raft, request.prevLogIndex)\n',
    bug: 'a follower takes the offer of a deposed leader, and commits the entries of another one',
    overrides: lateOffers,
  },
  {
    name: 'origin-of-another-term-proves-a-read',
    file: reads,
    replace: 'origin?.term === raft.currentTerm &&',
    by: 'origin !== undefined &&',
    bug: 'a deposed leader answers the read of a follower that has a new leader',
    overrides: { ...rivals, ...threeVoters },
  },
  {
    name: 'read-before-no-op',
    file: reads,
    replace: 'role.reads.rounds.length >= readRoundsMax || !hasCommittedInTerm(raft, role)',
    by: 'role.reads.rounds.length >= readRoundsMax',
    bug: 'a new leader reads before it has committed an entry of its term (§6.4, etcd 3.1)',
  },
  {
    name: 'read-without-proof',
    file: reads,
    replace: 'if (oldest === undefined || !isRoundConfirmed(raft, role, oldest)) return',
    by: 'if (oldest === undefined) return',
    bug: 'a deposed leader that has not noticed it answers reads',
    overrides: rivals,
  },
  {
    name: 'read-proven-by-any-answer',
    file: reads,
    replace: '> (round.after.get(id) ?? 0) ? 1 : 0',
    by: '> 0 ? 1 : 0',
    bug: 'a read is confirmed by the answer to an earlier request',
    overrides: rivals,
  },
  {
    name: 'read-joins-a-round-under-way',
    file: reads,
    replace: '      role.reads.add(reader)\n      return\n',
    by:
      '      const [under] = role.reads.rounds as unknown as { readers: unknown[] }[]\n' +
      '      if (under === undefined) role.reads.add(reader)\n' +
      '      else role.reads.count += under.readers.push(reader) > 0 ? 1 : 0\n' +
      '      return\n',
    bug: "a read is served by a round that began before it, at that round's index (etcd 7331)",
    tests: ['packages/kontiki/test/dissertation/6-4-reads.test.ts'],
  },
  {
    name: 'read-proven-by-one',
    file: reads,
    replace: '  return reachedByQuorum(raft.configuration, proofOf) === 1\n',
    by:
      '  const { peers } = leader\n' +
      '  return peers.size === 0 || [...peers.keys()].some((id) => proofOf(id) === 1)\n',
    bug: 'one follower confirms a read instead of a majority',
    tests: ['packages/kontiki/test/dissertation/6-4-reads.test.ts'],
  },
  {
    name: 'read-proven-by-its-asker',
    file: reads,
    replace: ' && isQuorumOfTwo(raft.configuration, raft.id, from)',
    by: '',
    bug: "a follower's own request confirms its read, although the two servers are no majority",
    tests: ['packages/kontiki/test/dissertation/6-4-reads.test.ts'],
  },
  {
    name: 'follower-reads-at-its-own-index',
    file: 'packages/kontiki/src/consensus/raft/reads.ts',
    replace: '  if (success) role.reads.answered(requestId, index, outbox)\n',
    by:
      '  const own = Math.min(index, raft.commitIndex)\n' +
      '  if (success) role.reads.answered(requestId, own, outbox)\n',
    bug: 'a follower reads at its own commit index, not at that of the leader',
  },
  {
    name: 'later-read-at-an-earlier-index',
    file: 'packages/kontiki/src/consensus/raft/reads.ts',
    replace: 'question.requestId <= requestId\n',
    by: 'question.requestId > 0\n',
    bug: 'the answer to one request answers later reads as well, at an index that is too early',
    tests: ['test/scenarios.test.ts'],
  },
  {
    name: 'read-id-of-an-earlier-life',
    file: 'packages/kontiki/src/consensus/raft/reads.ts',
    replace: '  raft.lastReadRequestId ??= raft.random.uint32() * 2 ** 16\n',
    by: '  raft.lastReadRequestId ??= 0\n',
    bug: 'ids are reused after a restart: a late answer confirms another read',
    tests: ['packages/kontiki/test/dissertation/6-4-reads.test.ts'],
  },
  {
    name: 'lease-before-no-op',
    file: reads,
    replace: 'hasCommittedInTerm(raft, role) &&\n      now <',
    by: 'now <',
    bug: 'a new leader uses its lease before it has committed an entry of its term',
  },
  {
    name: 'lease-for-ever',
    file: 'packages/kontiki/src/consensus/raft/leadership.ts',
    replace: '  return quorumContactAt + electionTimeoutMinMs / (1 + leaseClockDriftMax)\n',
    by: '  return quorumContactAt + 1000 * electionTimeoutMinMs * (1 + leaseClockDriftMax)\n',
    bug: 'a lease never ends',
    overrides: rivals,
  },
  {
    name: 'lease-from-the-answer',
    file: 'packages/kontiki/src/consensus/raft/leadership.ts',
    replace: 'leader.peers.get(id)?.contact.provenAt',
    by: 'leader.peers.get(id)?.contact.at',
    bug: 'a lease begins when an answer arrives, not when its request was sent',
    tests: ['packages/kontiki/test/dissertation/6-4-1-leases.test.ts'],
  },
  {
    name: 'lease-without-stickiness',
    file: 'packages/kontiki/src/consensus/raft/election.ts',
    replace: '  return hasLiveLeader(raft)\n',
    by: '  return request.term < 0\n',
    bug: 'servers vote for others while their leader has a lease',
    tests: ['packages/kontiki/test/dissertation/4-2-3-disruptive-servers.test.ts'],
  },
  {
    name: 'lease-forgotten-by-a-restart',
    file: 'packages/kontiki/src/consensus/raft/state.ts',
    replace: 'firstLeaderContactAt(options, recovered.currentTerm, now)',
    by: 'Number.NEGATIVE_INFINITY',
    bug: 'a restarted voter votes at once, while the leader still has a lease',
    tests: ['packages/kontiki/test/dissertation/6-4-1-leases.test.ts'],
  },
  {
    name: 'lease-kept-over-a-transfer',
    edits: [
      {
        file: 'packages/kontiki/src/consensus/raft/leadership.ts',
        replace: 'leaseClockDriftMax === null || raft.transfer !== null',
        by: 'leaseClockDriftMax === null',
      },
      {
        file: 'packages/kontiki/src/consensus/raft/transfer.ts',
        replace: '  renounceLeases(role)\n',
        by: '  if (raft.now < 0) renounceLeases(role)\n',
      },
    ],
    bug: 'a leader uses its lease after it has started a transfer (§3.10)',
    tests: ['packages/kontiki/test/dissertation/6-4-1-leases.test.ts'],
  },
  {
    name: 'lease-kept-over-a-pause',
    file: 'packages/kontiki/src/consensus/raft/leadership.ts',
    replace: 'role.leaseFrom = Math.max(role.leaseFrom, raft.now)',
    by: 'role.leaseFrom = Math.max(role.leaseFrom, -1)',
    bug: 'a process that was paused uses a lease from before the pause',
    tests: ['packages/kontiki/test/dissertation/6-4-1-leases.test.ts'],
  },
]

/** @type {import('./list.mjs').Mutant[]} */
const client = [
  {
    name: 'sequence-number-reused',
    file: 'packages/kontiki/src/consensus/client/sessions.ts',
    replace: '    settled[number % settled.length] = 1\n    while',
    by:
      '    if (number === this.#nextSequenceNum - 1) {\n' +
      '      this.#nextSequenceNum = number\n      return\n    }\n' +
      '    settled[number % settled.length] = 1\n    while',
    bug: 'a sequence number is used twice: the client gets the response to another command',
  },
  {
    name: 'resent-in-a-new-session',
    file: 'packages/kontiki/src/consensus/client/sending.ts',
    replace: "operation.kind === 'command' && operation.openAttempts === 0",
    by: "operation.kind === 'command'",
    bug: 'a command that may have been executed is sent again in a new session',
  },
  {
    name: 'unknown-taken-for-no-effect',
    file: 'packages/kontiki/src/consensus/client/answers.ts',
    replace: "    if (status !== 'unknown') requests.hadNoEffect",
    by: '    requests.hadNoEffect',
    bug: 'a client reports a command with unknown outcome as not applied',
  },
  {
    name: 'sent-again-without-a-session',
    file: 'packages/kontiki/src/consensus/client/operation.ts',
    replace: '    return this.needsSession || this.#isHarmless\n',
    by: "    return this.needsSession || this.kind !== 'admin'\n",
    bug: 'a command without a session is sent again after its connection broke',
  },
  {
    name: 'answers-not-told-apart',
    file: 'packages/kontiki/src/consensus/client/requests.ts',
    replace: '    return this.#operations.get(requestId)\n',
    by:
      '    const latest = this.#operations.get(this.#lastRequestId)\n' +
      '    return this.#operations.get(requestId) ?? latest\n',
    bug: 'a late answer counts for whichever request is open',
  },
  {
    name: 'all-called-answered',
    file: 'packages/kontiki/src/consensus/client/requests.ts',
    replace: 'session?.numbers.lowestUnsettled ?? 0',
    by: 'operation.sequenceNum',
    bug: 'each request marks all earlier ones as answered: responses are discarded too early',
    tests: ['packages/kontiki/test/client'],
  },
  {
    name: 'stale-hint-followed',
    file: 'packages/kontiki/src/consensus/client/leader-search.ts',
    replace: 'if (hint !== null && this.#mayAsk(hint))',
    by: 'if (hint !== null)',
    bug: 'a client follows hints in circles while two servers name each other',
    tests: ['packages/kontiki/test/client/finding-the-leader.test.ts'],
  },
]

const all = [...readsOfCore, ...client]

export const mutantsOfReads = all.map((mutant) => ({
  ...mutant,
  overrides: { workload: 'sessions', ...mutant.overrides },
}))

const library = 'packages/kontiki/src'
const narrowWindows = ['packages/testing/test/sim/narrow-windows.slow.test.ts']
const roundTrips = ['packages/testing/test/store/round-trips.test.ts']

// The paths that save a round trip, by acting before the leader has answered.
/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfEarlyAnswers = [
  {
    name: 'follower-read-ignores-offers',
    file: reads,
    replace:
      'if (sendCommitIndex(raft, role, from) && acceptConfirmedRead(raft, role, reader)) return',
    by: 'if (sendCommitIndex(raft, role, from)) return grantRead(raft, reader, raft.commitIndex)',
    bug: "a follower's read misses a write that another follower has answered",
    tests: narrowWindows,
  },
  {
    name: 'lease-read-ignores-offers',
    file: reads,
    replace: 'now < leaseDeadline(raft, role)\n    ) {\n',
    by:
      'now < leaseDeadline(raft, role)\n    ) {\n' +
      '      return grantRead(raft, reader, raft.commitIndex)\n',
    bug: 'a lease read misses a write that a follower has answered',
    tests: narrowWindows,
  },
  {
    name: 'receipt-of-another-term',
    file: `${library}/cluster/host/forwarding.ts`,
    replace: ' || term !== this.#term) continue',
    by: ') continue',
    bug: "a call gets the result of the entry with which a new leader has replaced the call's",
    tests: ['packages/kontiki/test/host/forwarding.test.ts'],
  },
  {
    name: 'update-trusts-a-missing-key',
    file: `${library}/store/keys/updates.ts`,
    replace: "attempt.kind !== 'unchanged' || (await isCurrent())",
    by: "attempt.kind !== 'unchanged' || entry === undefined || (await isCurrent())",
    bug: 'an update changes nothing, because the old copy of its member lacks the key',
    tests: roundTrips,
  },
  {
    name: 'failed-grant-not-revoked',
    file: `${library}/store/connection/leases.ts`,
    replace: '        this.#revoke(grant).catch(() => {}),\n      )\n      throw error',
    by: '        Promise.resolve(),\n      )\n      throw error',
    bug: 'the key of an aborted lock holds up the next holder until its lease expires',
    tests: roundTrips,
  },
  {
    name: 'old-copy-fails-a-write',
    file: 'packages/sqlite/src/client/write-trial.ts',
    replace: 'if (index <= triedAt && failure !== undefined) throw failure',
    by: 'if (failure !== undefined) throw failure',
    bug: 'a valid write fails, because its trial has run on a copy that lacks an earlier write',
    tests: ['packages/sqlite/test/client/write-trial.test.ts'],
  },
  {
    name: 'any-origin-admitted',
    file: `${library}/cluster/member/member.ts`,
    replace: 'isAdmitted: (id) => this.transport.hasAdmitted(id)',
    by: 'isAdmitted: () => true',
    bug: 'a server that the leader has not admitted, such as a stale data directory, proves a read',
    tests: roundTrips,
  },
  {
    name: 'read-released-by-old-disk-report',
    file: 'packages/kontiki/src/consensus/raft/offers.ts',
    replace: 'durableAsOf <= (after.get(id) ?? Number.POSITIVE_INFINITY)',
    by: 'durableAsOf === 0 && after.has(id)',
    bug: 'a report from before a read releases it, although the follower may have applied an offer',
  },
]
