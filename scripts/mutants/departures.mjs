// Mutants of the conditions that make the departures from the dissertation safe. Other lists have
// more of them: docs/internals/dissertation-map.md names the mutants of each departure.

const core = 'packages/kontiki/src/raft'
const tests = 'packages/kontiki/test/raft'

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfDepartures = [
  {
    name: 'legacy-refusal-confirms-a-read',
    file: `${core}/legacy-peer.ts`,
    replace: '  peer.contactAt = raft.now\n',
    by: '  peer.contactAt = raft.now\n  if (!success) peer.answeredThrough += 1\n',
    bug: 'the refusal of a request from an earlier term confirms a read (our own)',
    scope: 'course-late-refusal',
  },
  {
    name: 'legacy-answer-confirms-every-read',
    file: `${core}/legacy-peer.ts`,
    replace: 'peer.answeredThrough += 1',
    by: 'peer.answeredThrough = peer.nextRequestId - 1',
    bug: 'a bare Success is taken for the answer to the latest request, and confirms a read',
    scope: 'course-late-refusal',
  },
  {
    name: 'legacy-refusal-credited',
    file: `${core}/legacy-peer.ts`,
    replace: '    backUp(raft, peer)\n',
    by: '    peer.credit.succeeded()\n    backUp(raft, peer)\n',
    bug: 'a refusal counts as a success, so the next success proves too much',
    scope: 'course-figure-3-7',
  },
  {
    name: 'legacy-first-request-not-counted',
    file: `${core}/replication.ts`,
    replace: 'if (peer.echoes !== true) peer.credit',
    by: 'if (peer.echoes === false) peer.credit',
    bug: 'the answers to the first requests of a term are credited to later requests',
    scope: 'course-new-leader',
  },
  {
    name: 'offer-before-own-commit',
    file: `${core}/offers.ts`,
    replace: '  if (!hasCommittedInTerm(raft, leader)) return false\n',
    by: '',
    bug: 'an offer lets a follower commit an entry of an earlier term by counting (Figure 3.7)',
    scope: 'offer-figure-3-7',
  },
  {
    name: 'offer-without-a-quorum',
    file: `${core}/offers.ts`,
    replace: ' && isQuorumOfTwo(raft.configuration, raft.id, peer.id)',
    by: '',
    bug: "a follower commits although its disk and the leader's are no quorum",
    scope: 'offer-no-quorum',
  },
  {
    name: 'offer-during-a-change',
    file: `${core}/offers.ts`,
    replace: 'return isSettled(raft) && ',
    by: 'return ',
    bug: 'a follower commits a configuration before the leader that has to act on that commit',
    tests: [`${tests}/offers.test.ts`],
  },
  {
    name: 'offer-without-consistency-check',
    file: `${core}/append-entries.ts`,
    replace: '    const last = raft.log.lastIndexNotAbove(',
    by:
      '    if (request.offer !== undefined) acceptCommitOffer(raft, prevLogIndex)\n' +
      '    const last = raft.log.lastIndexNotAbove(',
    bug: 'a follower takes an offer although its log does not match the offered entry',
    scope: 'offer-conflict',
  },
  {
    name: 'saved-offer-releases-a-read',
    file: `${core}/offers.ts`,
    replace: 'internal.durableIndex > commitIndex || forgetful',
    by: 'forgetful',
    bug: 'a read is released although the follower has saved, and may have applied, the offer',
    scope: 'offer-disk-report',
  },
  {
    name: 'forgotten-offer-releases-a-read',
    file: `${core}/offers.ts`,
    replace: 'commitIndex || forgetful',
    by: 'commitIndex',
    bug: 'a follower that has applied an offer and then lost its log releases a read',
    scope: 'offer-forgotten',
  },
  {
    name: 'forwarded-read-before-no-op',
    file: `${core}/reads.ts`,
    replace: 'return hasCommittedInTerm(raft, leader) && isQ',
    by: 'return isQ',
    bug: "a follower's request lets a new leader read before it knows what is committed (§6.4)",
    scope: 'read-forwarded',
  },
  {
    name: 'pre-vote-counted-as-late-vote',
    file: `${core}/election.ts`,
    replace: '  role.votesGranted.add(voter)\n  if (!hasQuorum(configuration',
    by:
      '  role.votesGranted.add(voter)\n' +
      '  if (role.candidacy !== null) countVote(raft, voter)\n' +
      '  if (raft.role !== role || !hasQuorum(configuration',
    bug: 'a pre-vote counts for the election that has timed out',
    scope: 'votes-late',
  },
  {
    name: 'late-vote-kept-for-the-next-term',
    file: `${core}/role.ts`,
    replace: "{ kind: 'candidate', votesGranted: new Set() }",
    by: "{ kind: 'candidate', votesGranted: new Set(candidacyOf(raft)?.votesGranted) }",
    bug: 'the votes of an election that has timed out count in the next one',
    scope: 'votes-four-voters',
  },
  {
    name: 'takes-over-while-rebuilt',
    file: `${core}/transfer.ts`,
    replace: 'isRebuilding(raft) || !isVoter',
    by: '!isVoter',
    bug: 'a server that has lost its log campaigns when a leader asks it to',
    scope: 'forgotten-transfer',
  },
  {
    name: 'follower-commits-what-it-applied',
    file: `${core}/raft.ts`,
    replace: '      commitThrough(raft, input.index)\n',
    by:
      '      const index = Math.min(input.index, raft.log.lastIndex)\n' +
      '      raft.commitIndex = Math.max(raft.commitIndex, index)\n',
    bug: 'a follower commits by the index in its files, although its log has other entries there',
    scope: 'applied-on-disk',
  },
  {
    name: 'commit-beyond-what-was-applied',
    file: `${core}/raft.ts`,
    replace: 'commitThrough(raft, input.index)',
    by: 'commitThrough(raft, input.index + 1)',
    bug: 'a leader commits one entry more than the files of its state machine show',
    scope: 'applied-on-disk',
  },
  {
    name: 'committed-entry-replaced',
    file: `${core}/append-entries.ts`,
    replace: 'conflict !== null && conflict <= raft.commitIndex',
    by: 'conflict !== null && conflict < 0',
    bug: 'a follower lets a faulty leader replace an entry that it has committed',
    tests: ['packages/kontiki/test/dissertation/3-5-append-entries-receiver.test.ts'],
  },
  {
    name: 'second-leader-followed',
    file: `${core}/append-entries.ts`,
    replace: '  if (rival) {',
    by: "  if (rival && role.kind === 'leader') {",
    bug: 'a follower accepts entries from a second leader of the same term',
    tests: ['packages/kontiki/test/dissertation/3-3-raft-basics.test.ts'],
  },
  {
    name: 'lost-entries-not-reported',
    file: `${core}/configuration-history.ts`,
    replace: '  reportLossByTruncation(raft, from)\n',
    by: '',
    bug: 'entries that were committed before a restart are dropped without a report',
    tests: [`${tests}/lost-entries.test.ts`],
  },
  {
    name: 'sole-voter-ignores-a-lease',
    file: `${core}/election-timer.ts`,
    replace: 'isSoleVoter && !formerVoterMayHoldLease(raft)',
    by: 'isSoleVoter',
    bug: 'a restarted sole voter commits while its former leader has a lease (our own)',
    scope: 'lease-sole-voter',
  },
  {
    name: 'every-voter-campaigns-at-once',
    file: `${core}/election-timer.ts`,
    replace: 'voters.length === 1 && voters[0] === id',
    by: 'voters.includes(id)',
    bug: 'every voter campaigns at its start, and votes for itself while a lease runs',
    scope: 'lease-restart',
  },
  {
    name: 'early-campaign-under-a-lease',
    file: `${core}/election-timer.ts`,
    replace: 'options.preVote && options.leaseClockDriftMax === null',
    by: 'options.preVote',
    bug: 'a restarted voter campaigns early, and votes for itself while a lease runs',
    scope: 'lease-restart',
  },
]
