/**
 * The questions of the lecture, each with a situation that answers it. course/lecture.md has the
 * whole answers, and links to these situations by their ids.
 */
import { oldEntryScript } from './alpo.ts'
import type { Situation } from './situations.ts'

interface LectureSituation extends Omit<Situation, 'about' | 'command'> {
  /** The name of the `kontiki experiment` that answers the same question in the terminal. */
  readonly experiment: string
}

function lecture({ experiment, ...situation }: LectureSituation): Situation {
  return {
    ...situation,
    about: situation.question,
    command: `node bin/kontiki.js experiment ${experiment}`,
  }
}

export const lectureSituations: readonly Situation[] = [
  lecture({
    id: 'L1',
    title: 'L1 Won or lost?',
    question: 'How do I know that I won or lost an election?',
    answer:
      's1 has won when a majority has voted for it. s2 has lost when it hears from a leader of ' +
      'its own term. If no server wins, no message announces it: the election timer ends, and ' +
      'the next election begins. Random timeouts make that unlikely to last.',
    experiment: 'election',
    mistake: 'identical-timeouts',
    script: `servers 1 2 3 4 5
# s1 and s2 stand at the same time. s3 and s4 hear s1 first, and s5 hears s2.
timeout 1; timeout 2
deliver 1→3; deliver 1→4; deliver 2→5
expect vote 1 at 3 4; expect vote 2 at 5
# With its own vote, s1 needs two more.
deliver 3→1; deliver 4→1
expect leader 1; expect candidate 2
# s2 learns that it has lost from the first message of the new leader.
deliver 1→2
expect follower 2
deliver; heartbeat 1; deliver
expect logs equal
`,
  }),
  lecture({
    id: 'L2',
    title: 'L2 What are terms for?',
    question: 'How does one decide to start a new term? What would happen without a term?',
    answer:
      's2 decides alone, when its election timer ends. The term then shows which of two leaders ' +
      'is newer. Without it, s1 could not learn that it was replaced, and its followers would ' +
      'obey whichever leader wrote last.',
    experiment: 'no-term',
    script: `servers 1 2 3, leader 1
# s1 is cut off. s2 hears no leader, and begins term 2.
partition 1 | 2 3
timeout 2; deliver
expect leader 2; expect term 2 at 2 3
# The network recovers. s1 still leads term 1, and writes to s3.
heal
heartbeat 1; deliver 1→3
expect term 1 at 1
# The answer has the later term.
deliver 3→1
expect follower 1; expect term 2 at 1
deliver; heartbeat 2; deliver
expect logs equal
`,
  }),
  lecture({
    id: 'L3',
    title: 'L3 Asked for a second vote',
    question: 'A server votes, then receives another RequestVote: is it ignored?',
    answer:
      'It is answered, and the answer depends on the term. In the same term another candidate is ' +
      'refused, and the same one gets its vote again. In a later term the server may vote again.',
    experiment: 'second-vote',
    mistake: 'vote-for-anybody',
    script: `servers 1 2 3
# s1 and s3 stand in term 1. s2 votes for s1, but its answer is lost.
timeout 1; timeout 3; repeat 1→2 as again
deliver 1→2; drop 2→1
expect vote 1 at 2
# s3 asks in the same term.
deliver 3→2; deliver 2→3
expect vote 1 at 2; expect candidate 3
# s1 asks once more. That is no second vote.
deliver again; deliver 2→1; drop
expect leader 1
# s3 stands again, in term 2, where s2 has not voted yet.
timeout 3; deliver 3→2
expect vote 3 at 2
`,
  }),
  lecture({
    id: 'L4',
    title: 'L4 What is a majority?',
    question: 'How do I know that I have a majority?',
    answer:
      'Every server has the list of all servers, and more than half of that list is a majority, ' +
      'whether they run or not. Of four servers that is three, so neither half can go on alone.',
    experiment: 'majority',
    mistake: 'majority-of-even-cluster',
    script: `servers 1 2 3 4, leader 1
# The network divides four servers into halves. s1 leads, and has two copies of "x".
partition 1 2 | 3 4
propose 1 "x"; deliver
expect commitIndex 1 at 1
# In the other half, s3 gets two votes of four.
timeout 3; deliver
expect candidate 3
# The network recovers.
heal; timeout 3; deliver; timeout 2; deliver
expect leader 2
`,
  }),
  lecture({
    id: 'L5',
    title: 'L5 Impatient servers',
    question: 'What happens if T is almost the broadcast time, or 2T is smaller than it?',
    answer:
      'At first T is 11 ms, and a request with its answer takes about 20 ms. Most candidates are ' +
      'replaced by the next one before their votes arrive. Choose longer timeouts below: Raft ' +
      'recommends a T that is ten times the broadcast time.',
    experiment: 'election-timeout',
    isRandom: true,
    script: `servers 1 2 3 4 5
options electionTimeoutMinMs=11 electionTimeoutMaxMs=22 heartbeatIntervalMs=5
# Do the votes arrive before the next candidate stands?
run 400ms
`,
  }),
  lecture({
    id: 'L6',
    title: 'L6 Ranks instead of chance',
    question: 'Ranking in the place of randomness: what does it bring, what does it cost?',
    answer:
      'The winner is predictable, and elections take longer. If the best server lacks an entry, ' +
      'it cannot win, and the others still step back for it.',
    experiment: 'ranking',
    script: `servers 1 2 3
log 1 = 1; log 2 = 1,1; log 3 = 1,1
# Assume that s1 has the best rank, so the others let it go first. But it lacks an entry.
timeout 1; deliver
expect no leader
# The next election begins with the best rank again.
timeout 1; deliver
expect no leader
# With random timeouts, s2 would have been first sooner or later.
timeout 2; deliver; heartbeat 2; deliver
expect leader 2; expect logs equal
`,
  }),
  lecture({
    id: 'L7',
    title: 'L7 Paxos in Raft',
    question: 'Why is an election the first phase of Paxos, and replication the second?',
    answer:
      'An election reserves a number, the term, and replication stores values under it. In Paxos ' +
      'the promises contain earlier values. In Raft only a server that has them already can win.',
    experiment: 'paxos',
    script: `servers 1 2 3
# Phase 1a, prepare(1): s1 proposes to lead under number 1.
timeout 1; deliver RequestVoteRequest
expect candidate 1; expect term 1
# Phase 1b, promise(1): s2 and s3 ignore smaller numbers from now on.
deliver RequestVoteResponse
expect leader 1
# Phase 2a, accept(1, value): s1 sends a value for the first place of the log.
deliver AppendEntriesRequest
expect log 1
# Phase 2b, accepted(1): with a majority the value is chosen.
deliver AppendEntriesResponse
expect commitIndex 1 at 1
# The first phase covered all places at once, so the next value needs only the second.
propose 1 "x=5"; deliver; heartbeat 1; deliver
expect commitIndex 2
`,
  }),
  lecture({
    id: 'L8',
    title: 'L8 Entries of earlier terms',
    question: 'Does "by a leader of its own term" matter for an entry such as x = 5?',
    answer:
      'Yes. In ALPO, which lacks this condition, x = 5 is committed and then lost: s3 has an ' +
      'entry of a later term, so s2 may vote for it. Raft commits x = 5 only with an entry of ' +
      "the leader's own term, and then s3 cannot win any more.",
    experiment: 'own-term',
    mistake: 'commit-by-counting-old-terms',
    script: oldEntryScript,
  }),
  lecture({
    id: 'L9',
    title: 'L9 Why the winner has everything',
    question: 'Why does the winner of an election hold every committed entry?',
    answer:
      'Two majorities always share a server. s2 has stored "x", and s3 needs its vote. s2 ' +
      'refuses, because the log of s3 is shorter.',
    experiment: 'completeness',
    mistake: 'vote-without-log-check',
    script: `servers 1 2 3, leader 1
# "x" reaches s2. That is a majority, and s1 commits it. s3 has not received it.
hold 1→3
propose 1 "x"; deliver 1↔2
expect commitIndex 2 at 1
# s1 crashes, and s3 asks for votes.
crash 1; timeout 3; deliver 3→2; deliver 2→3
expect candidate 3
# s2 can win, and has "x".
timeout 2; deliver; heartbeat 2; deliver
expect leader 2; expect log 1,1,3 at 2 3
`,
  }),
  lecture({
    id: 'L10',
    title: 'L10 How long without a leader?',
    question: 'Figure 16: how long does a cluster take to replace a leader?',
    answer:
      'About as long as one election timeout, if the timeouts are random enough. At first they ' +
      'are between 150 and 170 ms, so two servers often stand at the same time, and need another ' +
      'election. Choose other timeouts below.',
    experiment: 'election-timeout',
    mistake: 'identical-timeouts',
    isRandom: true,
    awaitsLeader: true,
    script: `servers 1 2 3 4 5
options electionTimeoutMinMs=150 electionTimeoutMaxMs=170
leader 1
run 80ms
# s1 crashes. The clock is running.
crash 1; expect no leader; run 500ms
`,
  }),
]
