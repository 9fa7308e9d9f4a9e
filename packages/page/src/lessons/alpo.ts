/**
 * Situations that run the same script on Raft and on ALPO, its predecessor. All but the first show
 * an error of ALPO, and the rule of Raft that prevents it. See course/alpo.md.
 */
import type { Situation } from './situations.ts'

const command = 'node bin/kontiki.js experiment alpo-vs-raft'

const electionInBoth: Situation = {
  id: 'alpo-election',
  title: 'An election in both protocols',
  about: 'ALPO and Raft elect a leader, and commit a command. At first sight they do the same.',
  question: 'When do the followers learn that "x" is committed?',
  answer:
    'In ALPO never: none of its messages contains that. In Raft every message of the leader ' +
    'contains how far the log is committed.',
  script: `protocol alpo raft
servers 1 2 3
# s1 is the first to stand, and wins.
timeout 1; deliver
expect leader 1
# A client sends a command.
propose 1 "x"; deliver
expect logs equal
# The next heartbeat.
heartbeat 1; deliver
on alpo expect commitIndex 1 at 1; on alpo expect commitIndex 0 at 2 3
on raft expect commitIndex 2
`,
}

const twoVotes: Situation = {
  id: 'alpo-two-votes',
  title: 'Two votes in one term',
  about: 'A server votes, starts again, and is asked for its vote in the same term.',
  question: 's2 has started again. Does it know that it has voted for s1?',
  answer:
    'In Raft, yes: the term and the vote are on disk before the vote is sent. In ALPO only the ' +
    'log is on disk, so s2 votes a second time, and the term has two leaders.',
  command,
  script: `protocol alpo raft
servers 1 2 3
# s1 cannot reach s3, and wins with the vote of s2. Its next messages are lost.
cut 1↔3
timeout 1; deliver 2 rounds; drop
expect leader 1; expect log empty at 2 3
# s2 crashes, and starts again from its disk.
crash 2; restart 2
on alpo expect vote none at 2; on raft expect vote 1 at 2
# s3 has heard nothing of this, and stands in the same term.
timeout 3; deliver
on raft expect leader 1; on raft expect candidate 3
`,
}

const noWinner: Situation = {
  id: 'alpo-no-winner',
  title: 'An election that no server can win',
  about: 'Two of three servers run, with a perfect network, and never elect a leader.',
  question: 'The log of s1 is longer, that of s2 has the later last term. Which one is newer?',
  answer:
    'In Raft that of s2: the later last term decides, and the length only between equal terms. ' +
    'In ALPO either of the two is a reason to refuse, so s1 and s2 refuse each other for ever.',
  command,
  script: `protocol alpo raft
servers 1 2 3
# s1 leads term 1, and s2 leads term 2. Neither can replicate what it is sent.
timeout 1; deliver RequestVoteRequest 1→3; deliver responses; drop
timeout 2; drop; timeout 2; deliver RequestVoteRequest 2→3; deliver responses
propose 1 "a" "b"; propose 2 "c"; drop
expect leader 2; expect term 1 at 1; expect log empty at 3
# s3 stands in term 3, which ends the other two terms. Both refuse it, and it crashes.
timeout 3; deliver; expect no leader; expect term 3; crash 3
# From here on everything works. s1 stands first, then s2.
timeout 1; deliver; timeout 2; deliver
on alpo expect no leader; on alpo expect electable none
on raft expect leader 2
`,
}

/** The script in which ALPO loses a committed entry. Question L8 of the lecture uses it too. */
export const oldEntryScript = `protocol alpo raft
servers 1 2 3
on raft options appendEntriesBytesMax=1
# s1 leads term 1. Its entry reaches no other server.
timeout 1; deliver RequestVoteRequest 1→2; deliver responses
on alpo propose 1 "x=5"
drop
expect log 1 at 1
# s3 leads term 2 with the vote of s2. Its entry reaches no other server either.
timeout 3; drop; timeout 3; deliver RequestVoteRequest 3→2; deliver responses
on alpo propose 3 "x=6"
drop
expect log 2 at 3
# s1 learns that its term is over, and is elected again, in term 3.
heartbeat 1; deliver 1→2; deliver 2→1; drop
timeout 1; deliver RequestVoteRequest 1→2; deliver responses
expect leader 1
# It gives its old entry to s2. Now two of three servers have it.
on alpo deliver 1↔2
on raft deliver 1→2; on raft deliver 2→1; on raft deliver 1→2; on raft deliver 2→1
on alpo expect commitIndex 1 at 1; on raft expect commitIndex 0
drop
# s3 learns that its term is over, too. Its last entry has the later term, so it can win.
heartbeat 3; deliver 3→2; deliver 2→3; drop
timeout 3; deliver RequestVoteRequest 3→2; deliver responses
expect leader 3
# The log of s3 replaces that of s2, and with it the entry that ALPO has committed.
deliver 2↔3
on alpo propose 3 "x=7"; on alpo deliver 2↔3
on raft heartbeat 3; on raft deliver 2↔3
expect log 2,4 at 2 3
`

const oldEntry: Situation = {
  id: 'alpo-old-entry',
  title: 'A committed entry is lost',
  about: 'An entry of an earlier term is on a majority, and a later leader replaces it.',
  question: 'The entry is on two of three servers. May the leader regard it as committed?',
  answer:
    'In ALPO it may, and the entry is lost. Raft counts copies only of entries of the current ' +
    'term, and commits the older ones with them.',
  command,
  script: oldEntryScript,
}

export const alpoSituations: readonly Situation[] = [electionInBoth, twoVotes, oldEntry, noWinner]
