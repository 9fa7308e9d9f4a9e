/**
 * Coverage marks: the situations that a run has reached. The summary shows how many of all marks
 * were hit. This reveals when the simulator no longer reaches a situation, instead of passing
 * because it tests less.
 */

/** All marks. */
export const markNames = [
  // Elections.
  'leader elected',
  'election timed out',
  'candidate gave way to a leader',
  'leader deposed by a later term',
  'leader gave up without a quorum',
  'vote refused',
  'vote granted again',
  // The log.
  'log cut',
  'several entries in one message',
  'several messages on their way to one peer',
  'window full',
  'append refused',
  'conflicting term skipped',
  'entry of an earlier term committed by a later one',
  'entry committed before its leader had saved it',
  'save completed whose entries were cut meanwhile',
  'several saves at once',
  'log moved on to another segment',
  // Snapshots.
  'snapshot taken',
  'log trimmed but for a window',
  'restart from a snapshot',
  'snapshot sent in several chunks',
  'chunk sent again',
  'snapshot installed',
  'snapshot made unnecessary by entries',
  'log with a tail replaced by a snapshot',
  'snapshot file damaged while it was read',
  // Proposals.
  'proposal committed',
  'proposal cut off',
  'proposal lost',
  'proposal refused by a follower',
  'proposal refused as too large',
  'proposal refused by an overloaded leader',
  'proposal refused because a disk is full',
  // Clients with sessions.
  'session opened',
  'session closed',
  'session kept alive',
  'session had expired',
  'session lost with a command in it',
  'session had too much unanswered',
  'retry answered from the stored response',
  'retry after its response was discarded',
  'command sent several times and carried out once',
  'command without effect',
  'state machine threw at a command',
  'outcome stayed unknown',
  'answer came too late',
  'request lost with its leader',
  'request refused by a busy service',
  'another entry took the place of a request',
  'read answered by the leader',
  'read answered by a lease',
  'read answered by a follower',
  'read everywhere after a follower answered first',
  'read waited for the no-op',
  'waiting read cancelled',
  'stale read was fresh',
  'stale read was stale',
  'lease renewed',
  'lease ended after its time',
  'watch continued on a server',
  'watch overtaken by a compaction',
  'connection broke',
  'connection hung half-open',
  'history too hard to check',
  'leadership transferred',
  'transfer refused',
  // Membership.
  'change begun',
  'change refused',
  'change refused before the new leader had committed anything',
  'change refused while another is under way',
  'change refused since a new voter is not caught up',
  'change refused since it would lose the quorum',
  'joint configuration committed',
  'configuration rolled back',
  'joint configuration left by another leader',
  'learner caught up',
  'leader left its cluster',
  'removed server informed',
  'message rejected for its incarnation',
  'answer of an emptied server ignored',
  'emptied server votes again',
  // Hosts.
  'history of the store checked on hosts',
  'batches on disk lost',
  'results on disk replayed',
  'files on disk installed from a snapshot',
  'batch on disk found no space',
  'new version activated after a rolling upgrade',
  'command on disk executed by a new version',
  // Hosts with an operator.
  'server without its data joined again',
  'member removed and its directory emptied',
  'damaged log rebuilt by the cluster',
  'damaged file written again from memory',
  'damaged majority changed nothing',
  'files on disk replaced after damage',
  'server restarted while its log was rebuilt',
  'older copy of a data directory put back',
  'two copies of a data directory ran at once',
  'server moved to another address',
  'invented answer about a snapshot',
  'impossible member refused',
  'stranger refused',
  'stranger accepted while the cluster was created',
  // Discovery.
  'worker took over a member',
  'closing worker took over a seat',
  'instance restarted at another address',
  'instance replaced by one with an empty disk',
  'instance returned under its name with an empty disk',
  'voter replaced by its leader',
  'all instances replaced in a deploy',
  'size changed in a deploy',
  'image with a data directory deployed',
  'copy of a directory gave way to its twin',
  'instance started with a wrong guess of its address',
  'lost voter blocked an address through a moved member',
  // Programs that use the store.
  'lock acquired',
  'transactions shared an entry',
  'request without permission refused',
  'token accepted by another member',
  'SQL transaction committed',
  'SQL write sent in pieces',
  'wrong clock outvoted',
  'SQL transaction repeated after a conflict',
  'file of a database damaged',
  'damaged database replaced',
  'member repaired beside programs',
  'key of a holder deleted by the operator',
  'key of a waiter deleted by the operator',
  'holder was paused when its key ended',
  'holder closed its store',
  'job done',
  'result of a job refused',
  'job of a lost worker recovered',
  'job returned by a worker that stops',
  'call refused by a full store',
  'interval ran',
  'interval reported an error',
  'watch of a program ended by a compaction',
  'list of locks acquired',
  'loss of a lock reported to its caller',
  'key of a program expired',
  'all servers restarted',
  'backup restored',
  'cluster recovered from one directory',
  'state with shared objects restored',
  // Slow links and stalled leaders.
  'large write committed over slow links',
  'leader kept through a pause that closed its connections',
  'leader with a stalled state machine replaced',
  // Restarts.
  'restart truncated an unfinished write',
  'restart failed on a full disk',
  'restart failed',
  'process ended during its restart',
  'storage stopped the server',
  'disk found full',
  'space found on a disk that was full',
  'leader with a full disk handed over',
  'damaged log discarded',
  'damage found at restart',
  'damage removed acknowledged entries',
  'damage did no harm',
  // Network and disk faults.
  'message lost',
  'message repeated',
  'message took a detour',
  'message met a cut link',
  'message held back',
  'request carried fewer entries',
  'message met a paused server',
  'message met a server that was down',
  'foreign server taken for a forgetful one',
  'sectors lost',
  'sector torn',
] as const

export type Mark = (typeof markNames)[number]

export class Marks {
  readonly #counts = new Map<Mark, number>()

  hit(mark: Mark): void {
    this.#counts.set(mark, (this.#counts.get(mark) ?? 0) + 1)
  }

  count(mark: Mark): number {
    return this.#counts.get(mark) ?? 0
  }

  /** Adds the marks of another run. */
  add(other: Marks): void {
    for (const mark of markNames) {
      const count = other.count(mark)
      if (count > 0) this.#counts.set(mark, this.count(mark) + count)
    }
  }

  get hitNames(): Mark[] {
    return markNames.filter((mark) => this.count(mark) > 0)
  }

  get missedNames(): Mark[] {
    return markNames.filter((mark) => this.count(mark) === 0)
  }
}
