/**
 * The rules of Raft to which the story refers, with the section of the dissertation and the
 * function that applies each of them. The page shows the function's source.
 */

export interface Rule {
  readonly title: string
  readonly text: string
  /** The section of the dissertation; for ALPO, the number of the rule in course/rules.md. */
  readonly section: string
  readonly file: string
  /** The name of the function that implements the rule. */
  readonly name: string
}

const raft = 'packages/kontiki/src/consensus/raft'
const alpo = 'course/src/alpo'

export const rules: Readonly<Record<string, Rule>> = {
  campaign: {
    title: 'Starting an election',
    text:
      'A server that hears no leader for an election timeout enters the next term, votes for ' +
      'itself, and asks all others for their votes.',
    section: '3.4',
    file: `${raft}/role.ts`,
    name: 'becomeCandidate',
  },
  vote: {
    title: 'One vote in each term',
    text:
      'A server votes for one candidate in a term: the first that asks, if its log is at least ' +
      'as up to date. The vote is on disk before the answer leaves.',
    section: '3.4',
    file: `${raft}/election.ts`,
    name: 'handleRequestVoteRequest',
  },
  restriction: {
    title: 'The election restriction',
    text:
      'The later last term makes a log newer, and with equal terms the length. So a winner has ' +
      'every committed entry.',
    section: '3.6.1',
    file: `${raft}/log.ts`,
    name: 'isNoNewerThan',
  },
  leader: {
    title: 'Winning an election',
    text:
      'A candidate with the votes of a majority leads. It begins its term with an empty entry, ' +
      'which commits everything before it.',
    section: '3.4',
    file: `${raft}/role.ts`,
    name: 'becomeLeader',
  },
  terms: {
    title: 'The later term wins',
    text:
      'Every message carries a term. A server that hears of a later one enters it as a follower, ' +
      'and rejects requests of earlier ones.',
    section: '3.3',
    file: `${raft}/raft.ts`,
    name: 'updateTerm',
  },
  follow: {
    title: 'Accepting a leader',
    text: 'A message from the leader of the current term ends the election of all others.',
    section: '3.4',
    file: `${raft}/append-entries.ts`,
    name: 'followLeader',
  },
  quorum: {
    title: 'A leader without a majority',
    text:
      'A leader that hears from no majority for an election timeout steps down, so that clients ' +
      'look for another one.',
    section: '6.2',
    file: `${raft}/leadership.ts`,
    name: 'quorumDeadline',
  },
  append: {
    title: 'Taking a command',
    text: 'The leader appends the command to its log, and sends it to the others at the same time.',
    section: '3.5',
    file: `${raft}/replication.ts`,
    name: 'clientRequest',
  },
  store: {
    title: 'Storing entries',
    text:
      'A follower appends what is new to its log, and answers once that is on its disk. The ' +
      'leader counts only these answers.',
    section: '3.5',
    file: `${raft}/append-entries.ts`,
    name: 'handleAppendEntriesRequest',
  },
  consistency: {
    title: 'The consistency check',
    text:
      'A follower takes entries only if its log has the one before them, with the same index and ' +
      'term. So equal ends mean equal logs.',
    section: '3.5',
    file: `${raft}/replication.ts`,
    name: 'backUp',
  },
  conflict: {
    title: 'The log of the leader prevails',
    text:
      'Where an entry has another term than the one of the leader, the follower deletes it and ' +
      'all that follow it. They were never committed.',
    section: '3.5',
    file: `${raft}/append-entries.ts`,
    name: 'storeEntries',
  },
  commit: {
    title: 'Committing',
    text:
      'An entry of the current term is committed once a majority has it on disk, and all entries ' +
      'before it are, too.',
    section: '3.6.2',
    file: `${raft}/replication.ts`,
    name: 'advanceCommitIndex',
  },
  learn: {
    title: 'Learning what is committed',
    text:
      'Every message of the leader contains how far the log is committed. Followers apply up to ' +
      'there.',
    section: '3.5',
    file: `${raft}/append-entries.ts`,
    name: 'learnCommitIndex',
  },
  persist: {
    title: 'What survives a crash',
    text:
      'The term, the vote and the log are on disk before any message relies on them. Everything ' +
      'else can be found out again.',
    section: '3.8',
    file: `${raft}/outbox.ts`,
    name: 'nextSave',
  },
  transfer: {
    title: 'Handing over',
    text:
      'The leader brings its successor up to date, and then asks it to start an election at ' +
      'once, without waiting for a timeout.',
    section: '3.10',
    file: `${raft}/transfer.ts`,
    name: 'advanceTransfer',
  },

  // ALPO's versions of these rules.

  'alpo-campaign': {
    title: 'ALPO: starting an election',
    text: 'A server that hears no leader in time enters the next term and asks for votes.',
    section: 'A4',
    file: `${alpo}/state.ts`,
    name: 'becomeCandidate',
  },
  'alpo-vote': {
    title: 'ALPO: one vote in each term',
    text: 'A server votes once in a term, as far as it remembers. The vote is not on disk.',
    section: 'A5',
    file: `${alpo}/election.ts`,
    name: 'handleRequestVote',
  },
  'alpo-restriction': {
    title: 'ALPO: which logs may win',
    text:
      'A server refuses its vote if its own log is longer, or if its last term is later. So two ' +
      'servers can refuse each other.',
    section: 'A5',
    file: `${alpo}/election.ts`,
    name: 'isCompleteEnough',
  },
  'alpo-leader': {
    title: 'ALPO: winning an election',
    text: 'A candidate with the votes of a majority leads. It adds no entry of its own.',
    section: 'A4',
    file: `${alpo}/election.ts`,
    name: 'countVotes',
  },
  'alpo-terms': {
    title: 'ALPO: the later term wins',
    text: 'A request of an earlier term is rejected, and its sender becomes passive.',
    section: 'A3',
    file: `${alpo}/message.ts`,
    name: 'checkSenderTerm',
  },
  'alpo-follow': {
    title: 'ALPO: accepting a leader',
    text: 'A request of a leader ends the election of the others in its term.',
    section: 'A5',
    file: `${alpo}/replication.ts`,
    name: 'followLeader',
  },
  'alpo-append': {
    title: 'ALPO: taking a command',
    text: 'The leader adds the command to its log, and sends it to servers that have the rest.',
    section: 'A5',
    file: `${alpo}/replication.ts`,
    name: 'addCommand',
  },
  'alpo-store': {
    title: 'ALPO: accepting an entry',
    text: 'A server accepts one entry at a time, if it properly follows the last one.',
    section: 'A5',
    file: `${alpo}/replication.ts`,
    name: 'accept',
  },
  'alpo-conflict': {
    title: 'ALPO: the log of the leader prevails',
    text: 'A server deletes its own entries where the leader has others, committed or not.',
    section: 'A7',
    file: `${alpo}/replication.ts`,
    name: 'giveUp',
  },
  'alpo-commit': {
    title: 'ALPO: committing',
    text: 'An entry is committed once a majority has accepted it, whatever its term.',
    section: 'A7',
    file: `${alpo}/replication.ts`,
    name: 'commitByMajority',
  },
  'alpo-persist': {
    title: 'ALPO: what survives a crash',
    text: 'Only the log is on disk. A server begins in the term of its last entry, without a vote.',
    section: 'A2',
    file: `${alpo}/state.ts`,
    name: 'initialState',
  },
}
