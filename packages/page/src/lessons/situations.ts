/**
 * Ready-made situations. Each has a script in the language of docs/internals/scenarios.md, whose
 * comments the page shows as chapters of the story, and a question to answer before playing it.
 */
import { alpoSituations } from './alpo.ts'
import { firstLesson } from './first-lesson.ts'
import { lectureSituations } from './lecture.ts'

export interface Situation {
  readonly id: string
  readonly title: string
  /** A one-sentence description, for the list of situations. */
  readonly about: string
  readonly question: string
  readonly answer: string
  /** The id of a deliberate bug (mistakes.ts) that causes harm in this situation, if any. */
  readonly mistake?: string
  /** A shell command that shows the same situation in the terminal. */
  readonly command?: string
  /** Whether another seed gives a different run. */
  readonly isRandom?: boolean
  /** Whether the situation ends only when a server leads, and reports how long that took. */
  readonly awaitsLeader?: boolean
  /** The index of this step in the first lesson; absent for all other situations. */
  readonly step?: number
  readonly script: string
}

export interface Group {
  readonly title: string
  readonly situations: readonly Situation[]
}

const leaderCutOff: Situation = {
  id: 'cut-off',
  title: 'The leader is cut off',
  about: 'Two servers lead at the same time, and only one of them can commit.',
  question: 's1 still leads when s3 is elected. Can the two commit different entries at index 7?',
  answer:
    'No. s1 reaches only itself, and an entry needs three of five servers. What s1 takes in the ' +
    'meantime stays uncommitted, and disappears when s1 hears of the later term.',
  mistake: 'vote-without-log-check',
  script: `servers 1 2 3 4 5
# s2 is elected first, and commits three commands.
timeout 2; run 45ms
propose 2 "a"; run 12ms; propose 2 "b"; run 12ms; propose 2 "c"; run 60ms
expect leader 2; expect commitIndex 4 at 2
# s2 hands over to s1, which leads term 2.
transfer 1 at 2; run 70ms
propose 1 "d"; run 45ms
expect leader 1; expect term 2
# The network cuts off s1. It does not notice at once, and still takes commands.
partition 1 | 2 3 4 5
propose 1 "p"; propose 1 "q"; run 60ms
expect leader 1; expect log 1x4,2x4 at 1
# The others hear no leader any more. s3 is the first to act.
timeout 3; run 60ms
propose 3 "x=4"; run 60ms
expect leader 3; expect term 2 at 1
# The network recovers.
heal; run 120ms
expect logs equal; expect leader 3
`,
}

const firstElection: Situation = {
  id: 'first-election',
  title: 'The first election',
  about: 'Three servers start with empty logs, and one of them becomes leader.',
  question: 'How many answers does s1 need before it leads?',
  answer: 'One. With its own vote that makes two of three, and the last answer changes nothing.',
  mistake: 'vote-for-anybody',
  command: 'npm start -- --fresh',
  script: `servers 1 2 3
# The election timer of s1 ends first.
timeout 1; deliver 1 round
expect candidate 1; expect vote 1 at 2 3
# The votes arrive.
deliver 1 round
expect leader 1; expect commitIndex 0
# s1 announces itself with an empty entry, which also shows that it can commit.
deliver; heartbeat 1; deliver
expect commitIndex 1
`,
}

const splitVote: Situation = {
  id: 'split-vote',
  title: 'A split vote',
  about: 'Two candidates stand at the same time, and neither wins.',
  question: 'How does a candidate learn that it has lost?',
  answer:
    'It does not: no message announces it. Its election timer ends, and it tries again in a new ' +
    'term. Because timeouts are random, one server is soon early enough to win alone. Situation ' +
    'L10 lets you choose how random they are.',
  mistake: 'identical-timeouts',
  script: `servers 1 2 3 4 5, leader 1
crash 1
# s2 and s3 time out together. s4 hears s2 first, and s5 hears s3.
timeout 2; timeout 3
deliver 2→4; deliver 3→5; deliver
expect no leader; expect vote 2 at 4; expect vote 3 at 5; expect term 2
# Term 2 stays without a leader. s2 is the first to try again.
timeout 2; deliver; heartbeat 2; deliver
expect leader 2; expect term 3
`,
}

const oneCommand: Situation = {
  id: 'one-command',
  title: 'One command',
  about: 'The way of a command, from the client to every state machine.',
  question: 'Which server knows first that "x" is committed?',
  answer:
    'The leader, as soon as s2 has stored it. s2 learns it with the next message, and s3 is not ' +
    'needed at all.',
  mistake: 'acknowledged-before-sync',
  command: 'echo x | npm start',
  script: `servers 1 2 3, leader 1
# Messages to s3 are slow.
hold 1→3
propose 1 "x"; deliver 1→2
expect commitIndex 1
# s2 answers that the entry is on its disk.
deliver 2→1
expect commitIndex 2 at 1; expect commitIndex 1 at 2 3
# The next heartbeat carries the news.
heartbeat 1; deliver 1↔2
expect commitIndex 2 at 2; expect commitIndex 1 at 3
# At last s3 gets its messages.
release; deliver
expect commitIndex 2; expect logs equal
`,
}

const suspendedLeader: Situation = {
  id: 'paused-leader',
  title: 'A leader that was paused',
  about: 'A leader wakes up in a world that has moved on.',
  question: 's1 has "lost" in its log when it wakes up. What happens to it?',
  answer:
    'The new leader replaces it. That breaks no promise: "lost" was never on a majority, so no ' +
    'client received an acknowledgement.',
  command: 'npm start  # then: status, suspend the leader, send a command, resume, log',
  script: `servers 1 2 3, leader 1
propose 1 "lost"; drop; suspend 1
# The others elect s2, and go on.
timeout 2; deliver; propose 2 "kept"; deliver
expect leader 2; expect log 1,1 at 1; expect log 1,2,2 at 2 3
# s1 wakes up, still in term 1.
resume 1
expect term 1 at 1
heartbeat 2; deliver; heartbeat 2; deliver
expect logs equal; expect log 1,2,2; expect commitIndex 3
`,
}

const partition: Situation = {
  id: 'partition',
  title: 'A divided network',
  about: 'Two servers are separated from three, with the leader on the smaller side.',
  question: '"lost" is on both servers of the smaller side. Is that a majority?',
  answer:
    'No. A majority is more than half of all servers, not of those that are still connected: ' +
    'three of five.',
  mistake: 'majority-of-even-cluster',
  script: `servers 1 2 3 4 5, leader 1
partition 1 2 | 3 4 5
propose 1 "lost"; deliver
expect commitIndex 1 at 1; expect log 1,1 at 1 2
# The larger side elects a leader of its own. Now there are two, of different terms.
timeout 3; deliver; propose 3 "kept"; deliver
expect leader 3; expect commitIndex 3 at 3
heal; heartbeat 3; deliver; heartbeat 3; deliver
expect follower 1; expect logs equal; expect log 1,2,2; expect commitIndex 3
`,
}

const voteSurvives: Situation = {
  id: 'vote-survives',
  title: 'A vote survives a crash',
  about: 'A server votes, crashes, and is asked for its vote again.',
  question: 's3 has just started again. Does it vote for s2?',
  answer:
    'No. The vote was on disk before s3 sent it. Without that, term 1 would have two leaders.',
  mistake: 'vote-not-saved',
  command: 'npm start  # then: kill 3, start 3, print 3',
  script: `servers 1 2 3
# s3 votes for s1, which leads with two of three votes.
timeout 1; deliver 1→3; deliver 3→1
expect leader 1
crash 3; restart 3
# s2 has heard nothing of this, and stands in the same term.
timeout 2; deliver 2→3; deliver 3→2
expect leader 1; expect candidate 2; expect saved vote 1 at 3
`,
}

const newerLog: Situation = {
  id: 'newer-log',
  title: 'Which log is newer?',
  about: 'The longest log does not win the election.',
  question: 's1 has four entries, s2 has two. Which of them can win?',
  answer:
    's2. A later last term beats any length. Entries of an old term may never have been ' +
    'committed, while the one of term 3 may have been.',
  mistake: 'vote-by-index-only',
  script: `servers 1 2 3
log 1 = 1,1,1,1; log 2 = 1,3; log 3 = 1
term 1 2 3 = 3
# s1 has the longest log, and stands first.
timeout 1; deliver 1→2; deliver 2→1
expect candidate 1
drop
# Now s2 stands, with the later last term.
timeout 2; deliver; heartbeat 2; deliver
expect leader 2; expect logs equal; expect log 1,3,5
`,
}

const logRepair: Situation = {
  id: 'log-repair',
  title: 'Repairing logs',
  about: 'A new leader finds the point where each log agrees with its own.',
  question: 'Does the leader ever change its own log to match the others?',
  answer:
    'Never. It goes back until both logs agree, and replaces what the follower has after that.',
  mistake: 'no-truncation',
  script: `servers 1 2 3
log 1 = 1,1,4,4,6; log 2 = 1,1,4; log 3 = 1,1,2,2,2,3,3
term all = 6
timeout 1; deliver RequestVoteRequest; deliver responses to 1
expect leader 1
# s2 lacks two entries.
expect log 1,1,4 at 2; deliver 1↔2
# s3 has five entries that no other server has.
deliver 1↔3
heartbeat 1; deliver
expect logs equal; expect log 1,1,4,4,6,7
`,
}

const lateMessage: Situation = {
  id: 'late-message',
  title: 'A late message',
  about: 'An old copy of a message arrives when the log has moved on.',
  question: 'The old message has only "a". Does s2 delete "b", which came later?',
  answer:
    'No. Entries are deleted only if their terms conflict, and "b" does not conflict with "a".',
  mistake: 'truncation-on-duplicate',
  script: `servers 1 2 3, leader 1
# The network repeats a message to s2, and holds one copy back.
propose 1 "a"; repeat 1→2 as late; deliver
propose 1 "b"; deliver; heartbeat 1; deliver
expect log 1,1,1; expect commitIndex 3
# The old copy arrives.
deliver late; deliver
expect log 1,1,1; expect commitIndex 3; expect matchIndex 3 of 2 at 1
`,
}

const figure7: Situation = {
  id: 'figure-7',
  title: 'Figure 7: six kinds of followers',
  about: 'Followers that lack entries, have too many, or both. One leader repairs them all.',
  question: 's5 has entries of term 7, later than any of s1. Why can s1 lead?',
  answer:
    's5 does not vote for it, but s2, s3, s6 and s7 do, and four of seven are enough. The ' +
    'entries of term 7 were never on a majority, so they may go.',
  mistake: 'consistency-check-ignores-term',
  command: 'node bin/kontiki.js scenario test/scenarios/figure-7.txt',
  script: `servers 1 2 3 4 5 6 7
log 1 = 1,1,1,4,4,5,5,6,6,6
log 2 = 1,1,1,4,4,5,5,6,6
log 3 = 1,1,1,4
log 4 = 1,1,1,4,4,5,5,6,6,6,6
log 5 = 1,1,1,4,4,5,5,6,6,6,7,7
log 6 = 1,1,1,4,4,4,4
log 7 = 1,1,1,2,2,2,3,3,3,3,3
term all = 7
timeout 1; deliver RequestVoteRequest; deliver responses to 1
expect leader 1
# s2 lacks one entry.
expect log 1,1,1,4,4,5,5,6,6 at 2
deliver 1↔2
# s3 lacks six.
expect log 1,1,1,4 at 3
deliver 1↔3
# s4 has one too many, of term 6.
expect log 1,1,1,4,4,5,5,6,6,6,6 at 4
deliver 1↔4
# s5 has two too many, of term 7.
expect log 1,1,1,4,4,5,5,6,6,6,7,7 at 5
deliver 1↔5
# s6 has two too many, and lacks five.
expect log 1,1,1,4,4,4,4 at 6
deliver 1↔6
# s7 has eight that the leader has never seen.
deliver 1↔7
heartbeat 1; deliver
expect logs equal; expect log 1,1,1,4,4,5,5,6,6,6,8; expect commitIndex 11
`,
}

/** The beginning of Figure 8, up to the point where an old entry is on a majority. */
export const figure8Beginning = `servers 1 2 3 4 5
options appendEntriesBytesMax=1
log all = 1
# a: s1 leads term 2, and its entry reaches only s2.
timeout 1; deliver RequestVoteRequest; deliver responses
deliver 1→2; drop
expect leader 1; expect log 1,2 at 1 2; expect log 1 at 3 4 5
# b: s1 crashes. s5 leads term 3, and keeps its own entry to itself.
crash 1; timeout 5
drop 5→2; deliver RequestVoteRequest; deliver responses
expect leader 5; expect log 1,3 at 5; expect log 1 at 3 4
drop; crash 5
# c: s1 leads again, in term 4, and gives its old entry to s3 and s4.
restart 1; timeout 1; deliver; timeout 1; deliver RequestVoteRequest; deliver responses
deliver 1→3; deliver 3→1; deliver 1→3; deliver 3→1
deliver 1→4; deliver 4→1; deliver 1→4; deliver 4→1
expect leader 1; expect term 4 at 1; expect log 1,2 at 3 4
`

const figure8Overwritten: Situation = {
  id: 'figure-8',
  title: 'Figure 8: on a majority, and still not safe',
  about: 'An entry is on four of five servers, and a later leader replaces it.',
  question: 'The entry of term 2 is on s1, s2, s3 and s4. May s1 commit it?',
  answer:
    'No, because s5 can still win: its last entry is of term 3. So a leader counts copies only ' +
    'for entries of its own term.',
  mistake: 'commit-by-counting-old-terms',
  command: 'node bin/kontiki.js scenario test/scenarios/figure-8-overwritten.txt',
  script: `${figure8Beginning}drop
expect log 1,2 at 2 3 4; expect commitIndex 0
# d: s1 crashes. s5 has the latest last term, wins, and replaces the entry on s2, s3 and s4.
crash 1; restart 5; timeout 5; deliver; timeout 5; deliver; heartbeat 5; deliver
expect leader 5; expect log 1,3,5; expect commitIndex 3
`,
}

const figure8Committed: Situation = {
  id: 'figure-8-committed',
  title: 'Figure 8: the other ending',
  about: 'An entry of its own term lets the leader commit, and the old entry with it.',
  question: 'What does the entry of term 4 change for the one of term 2?',
  answer:
    'With term 4 on a majority, s5 can win no more election. So nothing can replace the entries ' +
    'before it, and all of them are committed together.',
  command: 'node bin/kontiki.js scenario test/scenarios/figure-8-committed.txt',
  script: `${figure8Beginning}expect commitIndex 0
# e: The entry of term 4 reaches s3 and s4, too.
deliver 1→3; deliver 3→1; deliver 1→4; deliver 4→1
expect commitIndex 3 at 1
# s1 crashes, and s5 tries to win.
drop; crash 1; restart 5; timeout 5; deliver; timeout 5; deliver
expect no leader
# Only s3 and s4 can. Whichever it is has what was committed.
timeout 3; deliver; heartbeat 3; deliver
expect leader 3; expect logs equal; expect log 1,2,4,6
`,
}

function unscriptedSituation(servers: number, name: string): Situation {
  const ids = Array.from({ length: servers }, (_, i) => i + 1)
  return {
    id: `servers-${servers}`,
    title: `${name} servers`,
    about: 'An empty cluster that runs by itself. Stop servers, cut links, send commands.',
    question: '',
    answer: '',
    isRandom: true,
    script: `servers ${ids.join(' ')}\n`,
  }
}

export const groups: readonly Group[] = [
  { title: 'New to Raft?', situations: firstLesson },
  {
    title: 'Elections',
    situations: [firstElection, splitVote, voteSurvives, newerLog],
  },
  {
    title: 'The log',
    situations: [oneCommand, logRepair, lateMessage, figure7, figure8Overwritten, figure8Committed],
  },
  { title: 'Failures', situations: [leaderCutOff, suspendedLeader, partition] },
  { title: "The lecture's questions", situations: lectureSituations },
  { title: 'ALPO, the predecessor, beside Raft', situations: alpoSituations },
  {
    title: 'Your own cluster',
    situations: [
      unscriptedSituation(3, 'Three'),
      unscriptedSituation(5, 'Five'),
      unscriptedSituation(7, 'Seven'),
      unscriptedSituation(9, 'Nine'),
    ],
  },
]

export const situations: readonly Situation[] = groups.flatMap((group) => group.situations)

/** The situation that the page shows at first. */
export const firstSituation: Situation = firstLesson[0] as Situation
