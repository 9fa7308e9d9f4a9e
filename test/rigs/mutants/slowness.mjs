// Mutants of the rules for slow links, silent connections, and leaders that cannot serve.

const core = 'packages/kontiki/src/consensus/raft'
const members = { members: true }

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfSlowness = [
  {
    name: 'arriving-data-is-silence',
    file: `${core}/slow-link.ts`,
    replace: '    resetElectionTimer(raft)\n    raft.leaderContactAt = now\n',
    by: '    if (now < 0) resetElectionTimer(raft)\n',
    bug: 'followers start an election while a large entry of their leader is arriving',
    overrides: members,
  },
  {
    name: 'receipts-are-no-contact',
    file: `${core}/slow-link.ts`,
    replace: '    peer.contact.at = now\n',
    by: '',
    bug: 'a leader steps down while its followers are receiving a large entry',
    overrides: members,
  },
  {
    name: 'pings-wait-behind-entries',
    file: `${core}/slow-link.ts`,
    replace: 'peer.install === null && hasBacklog(raft, peer)',
    by: 'peer.install !== null && hasBacklog(raft, peer)',
    bug: 'reads wait until a large entry has reached the followers',
    overrides: members,
  },
  {
    name: 'large-probe-is-repeated',
    file: `${core}/replication.ts`,
    replace: '!hasBacklog(raft, peer)',
    by: '(hasBacklog(raft, peer) || true)',
    bug: 'each heartbeat repeats a large entry that is still on its way',
    tests: ['packages/kontiki/test/raft/slow-link.test.ts'],
  },
  {
    name: 'client-repeats-large-request',
    file: 'packages/kontiki/src/consensus/client/sending.ts',
    replace: '    if (now >= until) return false\n',
    by: '    if (now >= Math.min(until, sentAt + timeoutMs)) return false\n',
    bug: 'a client gives up a server to which its large request is still on its way',
    tests: ['packages/kontiki/test/client/slow-links.test.ts'],
  },
  {
    name: 'own-close-is-a-death',
    file: 'packages/kontiki/src/cluster/member/peer-transport.ts',
    replace: "error.code === 'CONNECTION_LOST'",
    by: "error.code !== ''",
    bug: 'a follower closes a silent connection, and starts an election before its timeout',
    overrides: members,
  },
  {
    name: 'stalled-leader-stays',
    file: `${core}/leadership.ts`,
    replace: '{ applies: hasSlowStateMachine, leave: handOverTo(hasAppliedBacklog) },',
    by: '',
    bug: 'a leader whose state machine is full or hangs keeps all clients waiting',
    overrides: { onDisk: true },
  },
  {
    name: 'slow-command-moves-leadership',
    file: `${core}/impairment.ts`,
    replace: '>= 2 * successorMs',
    by: '>= successorMs',
    bug: 'a command that is slow on all servers causes an election',
    tests: ['packages/kontiki/test/raft/impairment.test.ts'],
  },
]
