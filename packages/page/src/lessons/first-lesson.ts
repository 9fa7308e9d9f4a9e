/**
 * The first lesson: one run of three servers, in steps. Each step is a situation whose script
 * repeats the steps before it, so a link or a reload leads to the same state.
 */
import type { Situation } from './situations.ts'

/** One step of the first lesson. In its texts, `*stars*` mark a term that is being defined. */
export interface Step {
  readonly title: string
  /** Explains a rule. It is shown throughout the step, so it must not describe the state. */
  readonly text: string
  /** The label of the button that plays the step. */
  readonly action: string
  /** Describes the state at the end of the step, and is shown only then. */
  readonly result: string
  /** The marks that this step explains. The style sheet hides them in earlier steps. */
  readonly reveals?: 'timers' | 'disks' | 'commits' | 'entry-terms'
  readonly script: string
}

/** With this seed, s1 times out first, and s2 times out first after the crash. */
const beginning = 'servers 1 2 3\nseed "76"\n'

export const steps: readonly Step[] = [
  {
    title: 'Why copies need agreement',
    text:
      'Three servers keep copies of your data, in case one fails. Each executes a *log*, a list ' +
      'of commands such as x=1. The copies stay equal only if the logs agree. So Raft lets one ' +
      'server, the *leader*, fill all logs.',
    action: 'Send x=1 to s1',
    result:
      's1 refuses the command, and all logs stay empty. If every server accepted commands, the ' +
      'logs would soon differ. Only a leader accepts them, and there is none yet.',
    script: 'propose 1 "x=1"',
  },
  {
    title: 'Terms and the timer',
    reveals: 'timers',
    text:
      'Each server begins as a *follower*. The grey arc is its *election timer*, of random ' +
      'length. If it runs out, the server becomes a *candidate* for leader, and starts a new ' +
      '*term*: a numbered period with its own colour, and at most one leader.',
    action: 'Let the timers run',
    result:
      'The timer of s1 ran out first. s1 is a candidate in term 1, and has voted for itself. ' +
      'The two small rings are its messages, which ask s2 and s3 for their votes.',
    script: 'run 173ms',
  },
  {
    title: 'A vote',
    text:
      'A server has one vote in each term. A candidate needs a *majority*: two of the three ' +
      'servers. So two candidates cannot win the same term. The winner sends regular ' +
      '*heartbeats*, messages that restart the timers of the followers.',
    action: 'Deliver the messages',
    result:
      's2 and s3 voted for s1, which now leads term 1. Its log has a first *entry*: a *no-op*, ' +
      'without a command, with which every leader begins. The two boxes carry copies of it.',
    script: 'disk 1 holds; deliver 2 rounds',
  },
  {
    title: 'Replication',
    reveals: 'disks',
    text:
      'The leader sends each new entry of its log to the followers. This is *replication*. A ' +
      'follower stores the entry on its disk before it answers. An entry that is only in memory ' +
      'has a dashed outline.',
    action: 'Deliver the entry',
    result:
      'All three disks have entry 1, so no outline is dashed. But the leader does not know that ' +
      'yet. It waits for the answers, the two dots on their way to s1.',
    script: 'disk 1 saves; deliver 1 round',
  },
  {
    title: 'The commit',
    reveals: 'commits',
    text:
      'When a majority has stored its new entry, the leader marks the entry as *committed*, and ' +
      'executes it. A committed entry is never lost, because a server votes only for a ' +
      'candidate whose log is at least as up to date as its own.',
    action: 'Deliver the answers, send x=1',
    result:
      'The no-op and then x=1 were committed, so they are filled. s1 needed one answer for each: ' +
      'with its own copy, that made two of three. The followers learned it from a heartbeat.',
    script: 'deliver; heartbeat 1; deliver; propose 1 "x=1"; deliver; heartbeat 1; deliver',
  },
  {
    title: 'A crash',
    text:
      'A crashed server keeps its log on disk, but forgets which entries are committed. If the ' +
      'leader crashes, its heartbeats stop, and the timer of a follower runs out. Two servers ' +
      'are still a majority.',
    action: 'Send x=2, then crash s1',
    result:
      's1 stored x=2, but crashed before another server received it. s2 won term 2 with the ' +
      'vote of s3, and has committed its no-op as entry 3. The committed x=1 has survived.',
    script: `propose 1 "x=2"; run 3ms; drop and crash 1
run 165ms; deliver; heartbeat 2; deliver`,
  },
  {
    title: 'The repair of a log',
    reveals: 'entry-terms',
    text:
      'The small number in an entry is the term in which it was created. Two entries at the ' +
      'same position with different terms *conflict*. The follower then deletes its entry and ' +
      "all later ones, and takes the leader's.",
    action: 'Restart s1',
    result:
      's1 follows s2 now, and has replaced x=2 with the no-op of term 2. All logs agree again. ' +
      'x=2 was never committed, so its sender got no confirmation, and can send it again.',
    script: 'restart 1; heartbeat 2; deliver; heartbeat 2; deliver',
  },
  {
    title: 'A partition',
    text:
      'A *partition* divides the network: all servers run, but some cannot reach the others. ' +
      'Only a side with a majority can elect a leader or commit an entry.',
    action: 'Cut off s2, send x=3 and x=4',
    result:
      's2 still believes that it leads, and has accepted x=3, but cannot commit it alone. s1 ' +
      'and s3 are a majority: s3 won term 3, and has committed x=4.',
    script: `partition 2 | 1 3; propose 2 "x=3"; run 193ms; deliver
propose 3 "x=4"; deliver; heartbeat 3; deliver`,
  },
  {
    title: 'Agreement again',
    text:
      "Every message carries its sender's term. A leader that sees a later term *steps down*: " +
      'it becomes a follower, and the new leader repairs its log.',
    action: 'End the partition',
    result:
      's2 has stepped down, and x=3 is gone. All logs agree, and no committed entry was lost. ' +
      'That is the core of Raft. The other situations show harder cases.',
    script: 'heal; heartbeat 3; deliver; heartbeat 3; deliver',
  },
]

const chapters = steps.map(({ title, script }) => `# ${title}\n${script}\n`)

export const firstLesson: readonly Situation[] = steps.map((_, step) => ({
  id: `lesson-${step + 1}`,
  title: 'A first lesson',
  about: `Elections, commits, a crash and a partition, in ${steps.length} steps on three servers.`,
  question: '',
  answer: '',
  step,
  script: beginning + chapters.slice(0, step + 1).join(''),
}))
