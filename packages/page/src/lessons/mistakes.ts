/**
 * Mistakes that a reader of the dissertation could make. Each is a mutant of test/rigs/mutants with
 * the same name: the real code with one rule changed. Its script shows the harm in a few steps.
 */
import { figure8Beginning } from './situations.ts'

export interface Mistake {
  /** The name of the mutant. */
  readonly id: string
  readonly title: string
  /** The correct rule, and its section of the dissertation. */
  readonly rule: string
  readonly section: string
  /**
   * Both rules play the same commands. A comment or an expectation that holds for only one of them
   * begins with `broken:` or `right:`.
   */
  readonly script: string
  /** Why the harm follows from the mistake. It describes only the script's own run. */
  readonly lesson: string
}

/** Returns the script of a mistake for the broken rule, or for the right one. */
export function scriptOf({ script }: Mistake, isMistaken: boolean): string {
  const [own, other] = isMistaken ? ['broken', 'right'] : ['right', 'broken']
  return script
    .replace(new RegExp(`^${other}: .*\\n`, 'gm'), '')
    .replace(new RegExp(`^${own}: `, 'gm'), '')
}

export const mistakes: readonly Mistake[] = [
  {
    id: 'vote-not-saved',
    title: 'The vote is not written to disk',
    rule: 'A server saves its term and its vote before it answers a candidate.',
    section: '3.8',
    lesson:
      's3 has voted for s1, and forgot it in the crash. Its second vote in the same term gives ' +
      's2 a majority, too.',
    script: `servers 1 2 3
# s3 votes for s1, which leads with two of three votes.
timeout 1; deliver 1→3; deliver 3→1
expect vote 1 at 3; expect leader 1
broken: # s3 crashes, and starts again from its disk. The vote is not there.
right: # s3 crashes, and starts again from its disk, which has the vote.
crash 3; restart 3
broken: expect vote none at 3
right: expect vote 1 at 3
# s2 has heard nothing yet, and asks for votes in the same term.
timeout 2; expect term 1; deliver 2→3; deliver 3→2
right: expect candidate 2
`,
  },
  {
    id: 'vote-before-save',
    title: 'The vote leaves before it is on disk',
    rule: 'A vote is sent only after the disk has confirmed it.',
    section: '3.8',
    lesson:
      'The vote of s3 counted for s1, but the crash came before the write. A promise must be ' +
      'durable before another server can rely on it.',
    script: `servers 1 2 3
broken: # The disk of s3 is slow. Its vote is on its way before the write is complete.
right: # The disk of s3 is slow. Its vote waits for the write, so s1 does not receive it.
disk 3 holds
timeout 1; deliver 1→3; deliver 3→1
expect vote 1 at 3; expect saved vote none at 3
broken: expect leader 1
right: expect candidate 1
broken: # s3 crashes. Its disk knows nothing of the vote.
right: # s3 crashes, and loses a vote that no server has counted. It may vote for s2.
crash 3; disk 3 saves; restart 3
expect vote none at 3
timeout 2; deliver 2→3; deliver 3→2
right: expect leader 2; expect candidate 1
`,
  },
  {
    id: 'vote-for-anybody',
    title: 'A server votes more than once in a term',
    rule: 'A server votes for at most one candidate in a term, first come, first served.',
    section: '3.4',
    lesson: 's3 gave its vote to both candidates, so each of them has two of three votes.',
    script: `servers 1 2 3
# Two servers stand at the same time, in the same term.
timeout 1; timeout 2
expect candidate 1 2; expect term 1 at 1 2
broken: # s3 votes for the first, and for the second as well.
right: # s3 votes for the first, and refuses the second.
deliver 1→3; expect vote 1 at 3; deliver 2→3
broken: expect vote 2 at 3
deliver 3→1; deliver 3→2
right: expect vote 1 at 3; expect leader 1; expect candidate 2
`,
  },
  {
    id: 'majority-of-even-cluster',
    title: 'Half of the servers count as a majority',
    rule: 'A majority is more than half of all servers: three of four.',
    section: '3.4',
    lesson: 'Two halves of a cluster have no server in common, so each can elect its own leader.',
    script: `servers 1 2 3 4
# The network splits the four servers into halves.
partition 1 2 | 3 4
timeout 1; deliver
expect vote 1 at 1 2; expect vote none at 3 4
broken: # s1 leads with two of four votes. The other half elects a leader, too.
broken: expect leader 1
right: # Two of four votes are not enough for s1. The other half elects no leader either.
timeout 3; deliver
right: expect vote 3 at 3 4; expect no leader
`,
  },
  {
    id: 'vote-without-log-check',
    title: 'A candidate may have an outdated log',
    rule: 'A server votes only for a candidate whose log is at least as up to date as its own.',
    section: '3.6.1',
    lesson:
      '"x" was committed on s1 and s2. s2 should have refused its vote, because s3 lacks it. Now ' +
      's3 leads without an entry that was acknowledged to a client.',
    script: `servers 1 2 3, leader 1
# "x" reaches s2. That is a majority, and s1 commits it. s3 has not received it.
hold 1→3
propose 1 "x"; deliver 1↔2
expect commitIndex 2 at 1; expect log 1,1 at 2; expect log 1 at 3
# s1 crashes, and s3 asks for votes.
crash 1; timeout 3; expect candidate 3; deliver 3→2; deliver 2→3
right: expect no leader
`,
  },
  {
    id: 'vote-by-index-only',
    title: 'The longer log wins, whatever its terms',
    rule: 'The log with the later last term is newer. The length decides only between equal terms.',
    section: '3.6.1',
    lesson:
      's1 has the longest log, but it is full of entries that were never committed. What s2 and ' +
      's3 have committed since then is missing there.',
    script: `servers 1 2 3
log 1 = 1,1,1,1; log 2 = 1; log 3 = 1
# s1 has three entries that no other server has, and is cut off.
partition 1 | 2 3
expect log 1,1,1,1 at 1; expect log 1 at 2 3
# s2 leads term 2, and commits "x".
timeout 2; deliver; propose 2 "x"; deliver
expect leader 2; expect term 2 at 2; expect commitIndex 3 at 2
# s2 crashes, and s1 is back. It needs a term in which s3 has not voted yet.
crash 2; heal; timeout 1; deliver; expect vote 2 at 3
timeout 1; deliver 1→3; deliver 3→1
right: expect no leader
`,
  },
  {
    id: 'commit-by-counting-old-terms',
    title: 'Entries of old terms are committed by counting',
    rule: 'A leader commits by counting copies only if the entry is of its own term.',
    section: '3.6.2',
    lesson:
      'This is Figure 8. The entry of term 2 was on a majority, but s5 has an entry of term 3, ' +
      'and can still win. Only an entry of term 4 on a majority would have prevented that.',
    script: `${figure8Beginning}broken: # s1 has committed its old entry, and crashes.
broken: expect commitIndex 2 at 1
right: # s1 has not committed its old entry, and crashes. So s5 may replace the entry.
right: expect commitIndex 0
drop; crash 1; restart 5; timeout 5; deliver; timeout 5; deliver
right: expect log 1,3,5
`,
  },
  {
    id: 'consistency-check-ignores-term',
    title: 'Only the position of the previous entry is checked',
    rule: 'A follower takes entries only if the one before them has the same index and term.',
    section: '3.5',
    lesson:
      's2 had an entry at index 2, but a different one. From now on both logs look equal at ' +
      'their end, and the leader never finds the difference.',
    script: `servers 1 2 3
log 1 = 1,2; log 2 = 1,1; log 3 = 1,2
# s1 leads term 3. The logs of s1 and s2 differ at index 2.
timeout 1; deliver 1→3; deliver 3→1
expect leader 1; expect log 1,2,3 at 1
broken: # s1 sends its next entry to s2, which takes it.
right: # s1 sends its next entry to s2, which rejects it.
expect log 1,1 at 2; deliver 1→2
right: expect log 1,1 at 2
`,
  },
  {
    id: 'no-truncation',
    title: 'Conflicting entries stay in the log',
    rule: 'Where logs conflict, a follower deletes its own entries and takes those of the leader.',
    section: '3.5',
    lesson:
      's2 acknowledged entries that it did not store. It then applied its own old ones, and its ' +
      'state differs from that of the leader.',
    script: `servers 1 2 3
log 1 = 1,2; log 2 = 1,1,1,1; log 3 = 1,2
# s1 leads term 3. s2 has old entries that must go.
timeout 1; deliver 1→3; deliver 3→1
expect leader 1; expect term 3 at 1; expect log 1,1,1,1 at 2
deliver 1↔2
deliver; heartbeat 1; deliver
right: expect logs equal
`,
  },
  {
    id: 'truncation-on-duplicate',
    title: 'A message replaces everything that follows',
    rule: 'Entries are deleted only if they conflict. A late copy of a message changes nothing.',
    section: '3.5',
    lesson:
      'The late copy knew only "a", so s2 dropped "b", which it had already confirmed to the ' +
      'leader. s2 and s3 can now elect a leader without "b".',
    script: `servers 1 2 3, leader 1
hold 1→3
# The network repeats the message with "a", and holds one copy back.
propose 1 "a"; repeat 1→2 as late
propose 1 "b"; deliver 1→2; deliver 2→1
expect log 1,1,1 at 1 2; expect commitIndex 3 at 1
# Both commands are on s1 and s2, and committed. Now the old copy arrives.
deliver late
broken: expect log 1,1 at 2
right: expect log 1,1,1 at 2
# s1 crashes, and s2 becomes leader.
crash 1; expect down 1; timeout 2; deliver 2→3; deliver 3→2
right: expect leader 2; expect log 1,1,1,2 at 2
`,
  },
  {
    id: 'acknowledged-before-sync',
    title: 'Entries are acknowledged before they are on disk',
    rule: 'A follower answers only after its disk has confirmed the entries.',
    section: '3.8',
    lesson:
      's1 counted s2, but "x" was only in the memory of s2. After the crash no running server ' +
      'has it.',
    script: `servers 1 2 3, leader 1
hold 1→3
broken: # The disk of s2 is slow. s2 confirms "x" all the same, and s1 commits it.
right: # The disk of s2 is slow. Its answer waits for the write, so s1 does not commit "x".
disk 2 holds
propose 1 "x"; deliver 1→2; deliver 2→1
expect saved log 1 at 2
broken: expect commitIndex 2 at 1
right: expect commitIndex 1 at 1
# Both lose power. Only s2 comes back.
crash 1; crash 2; disk 2 saves; restart 2
expect down 1; expect log 1 at 2
timeout 2; deliver 2→3; deliver 3→2
`,
  },
  {
    id: 'identical-timeouts',
    title: 'All election timeouts are equal',
    rule: 'Each election timeout is random, so that one server is usually first.',
    section: '3.4',
    lesson:
      'No guarantee of safety is broken, but the cluster never serves a client. A few ' +
      'milliseconds of randomness would be enough.',
    script: `servers 1 2 3
broken: # All three servers start together, and wait equally long.
right: # All three servers start together. Their timeouts differ, and s2 stands first.
expect term 0; run 1900ms
right: expect leader 2; expect term 1
`,
  },
]
