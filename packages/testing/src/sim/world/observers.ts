/**
 * Records the servers' messages, saves and notices for the trace and the coverage marks. Observers
 * change nothing and detect no failures; the checkers do that.
 */
import type { SaveBatch } from 'kontiki/internal/consensus/ports/index.js'
import {
  type ChangeAnswer,
  type ChangeRefusal,
  type Entry,
  type InstallSnapshotRequest,
  isJoint,
  isVoter,
  type LogIndex,
  type Message,
  type Notice,
  type RaftState,
  type Snapshot,
  type Term,
  type TransferAnswer,
} from 'kontiki/internal/consensus/raft/index.js'
import type { SendOutcome } from '../network/messages.ts'
import type { Mark, Marks } from '../trace/coverage.ts'
import type { Trace } from '../trace/trace.ts'
import type { SimServer } from './machine.ts'

export class TrafficObserver {
  readonly #trace: Trace
  readonly #marks: Marks
  /** Servers whose last reported role was leader. */
  readonly #leaders = new Set<SimServer>()
  /** Granted votes by voter, candidate and term, to detect votes that are granted again. */
  readonly #grantedVotes = new Set<string>()
  /** The highest index that any server has applied. */
  #highestAppliedIndex: LogIndex = 0
  readonly #adoptedConfigurations = new Map<SimServer, AdoptedConfiguration>()
  readonly #snapshotProgress = new Map<SimServer, SnapshotProgress>()
  /** For each link, the offset of the last snapshot chunk sent over it. */
  readonly #lastChunkOffsets = new Map<string, number>()
  elections = 0
  messages = 0

  constructor(trace: Trace, marks: Marks) {
    this.#trace = trace
    this.#marks = marks
  }

  sent(owner: SimServer, message: Message, fate: SendOutcome): void {
    this.messages += 1
    this.#trace.add('send', owner.place, message, fate)
    if (fate === 'lost') this.#marks.hit('message lost')
    else if (fate === 'cut') this.#marks.hit('message met a cut link')
    else if (fate === 'held') this.#marks.hit('message held back')
    const { state } = owner
    if (state === null) return
    const { kind } = message
    if (kind === 'requestVoteResponse') this.#recordVoteCoverage(message.voteGranted, message)
    else if (kind === 'installSnapshotRequest') this.#chunkSent(message)
    else if (kind === 'appendEntriesRequest') {
      if (message.entries.length > 1) this.#marks.hit('several entries in one message')
      if (message.entries.length > 0) this.#recordInflightCoverage(state, message.to)
    } else if (kind === 'appendEntriesResponse' && !message.success) {
      this.#recordRejectionCoverage(state, message.hintIndex)
    }
  }

  noticed(owner: SimServer, notice: Notice): void {
    this.#trace.add('notice', owner.place, notice)
    this.#recordMembershipCoverage(owner, notice)
    if (notice.kind === 'diskSpace') {
      this.#marks.hit(notice.isFull ? 'disk found full' : 'space found on a disk that was full')
    }
    if (notice.kind !== 'roleChanged') return
    const wasLeader = this.#leaders.delete(owner)
    const { role, cause } = notice
    if (role === 'leader') {
      this.elections += 1
      this.#leaders.add(owner)
      this.#marks.hit('leader elected')
    } else if (role === 'candidate') {
      if (cause === 'electionTimedOut') this.#marks.hit('election timed out')
    } else if (cause === 'quorumLost') {
      this.#marks.hit('leader gave up without a quorum')
    } else if (cause === 'electionLost') {
      this.#marks.hit('candidate gave way to a leader')
    } else if (wasLeader) {
      this.#marks.hit('leader deposed by a later term')
      const { transfer, diskIsFull } = owner.state ?? { transfer: null, diskIsFull: false }
      if (diskIsFull && transfer?.transferId === null) {
        this.#marks.hit('leader with a full disk handed over')
      }
    }
  }

  saving(owner: SimServer, batches: readonly SaveBatch[]): void {
    this.#trace.add('save', owner.place, batches)
    if (batches.length > 1) this.#marks.hit('several saves at once')
  }

  saved(owner: SimServer, batches: readonly SaveBatch[]): void {
    this.#trace.add('saved', owner.place, batches)
    const { state } = owner
    const last = batches[batches.length - 1]?.entries.at(-1)
    if (state === null || last === undefined) return
    if (!state.log.matches(last.index, last.term)) {
      this.#marks.hit('save completed whose entries were cut meanwhile')
    }
    const segments = [...owner.disk.files.keys()].filter((name) => name.startsWith('segment-'))
    if (segments.length > 2) this.#marks.hit('log moved on to another segment')
  }

  applied(owner: SimServer, entry: Entry): void {
    this.#trace.add('apply', owner.place, entry)
    const isFirst = entry.index > this.#highestAppliedIndex
    this.#highestAppliedIndex = Math.max(this.#highestAppliedIndex, entry.index)
    const { state } = owner
    if (!isFirst || state === null) return
    if (entry.term < state.currentTerm) {
      this.#marks.hit('entry of an earlier term committed by a later one')
    }
    if (state.role.kind === 'leader' && entry.index > state.durableIndex) {
      this.#marks.hit('entry committed before its leader had saved it')
    }
  }

  #recordVoteCoverage(voteGranted: boolean, { from, to, term }: Message): void {
    if (!voteGranted) {
      this.#marks.hit('vote refused')
      return
    }
    const vote = `${from} ${to} ${term}`
    if (this.#grantedVotes.has(vote)) this.#marks.hit('vote granted again')
    this.#grantedVotes.add(vote)
  }

  #recordInflightCoverage({ role, options }: RaftState, to: string): void {
    if (role.kind !== 'leader') return
    const inflight = role.peers.get(to)?.inflight.requests.length ?? 0
    if (inflight > 1) this.#marks.hit('several messages on their way to one peer')
    if (inflight >= options.inflightMessagesMax && inflight > 1) this.#marks.hit('window full')
  }

  #recordRejectionCoverage({ log }: RaftState, hintIndex: number): void {
    this.#marks.hit('append refused')
    if (hintIndex === 0 || hintIndex + 2 > log.lastIndex) return
    if (!log.knowsTerm(hintIndex + 1)) return
    if (log.termAt(hintIndex + 1) === log.termAt(hintIndex + 2)) {
      this.#marks.hit('conflicting term skipped')
    }
  }

  // Membership changes.

  answered(answer: ChangeAnswer | TransferAnswer): void {
    if ('transferId' in answer) {
      const isDone = answer.kind === 'transferred'
      this.#marks.hit(isDone ? 'leadership transferred' : 'transfer refused')
      return
    }
    if (answer.kind === 'changeAccepted') {
      this.#marks.hit('change begun')
      return
    }
    this.#marks.hit('change refused')
    const mark = refusalMarks.get(answer.refusal)
    if (mark !== undefined) this.#marks.hit(mark)
  }

  #recordMembershipCoverage(owner: SimServer, notice: Notice): void {
    const { kind } = notice
    if (kind === 'configurationAdopted') this.#recordConfigurationCoverage(owner, notice)
    else if (kind === 'learnerCaughtUp') this.#marks.hit('learner caught up')
    else if (kind === 'removed') this.#marks.hit('removed server informed')
    else if (kind === 'configurationCommitted' && isJoint(notice.configuration)) {
      this.#marks.hit('joint configuration committed')
    } else if (kind === 'roleChanged' && notice.cause === 'removed') {
      this.#marks.hit('leader left its cluster')
    }
  }

  #recordConfigurationCoverage(
    owner: SimServer,
    { index, configuration }: Extract<Notice, { kind: 'configurationAdopted' }>,
  ): void {
    const before = this.#adoptedConfigurations.get(owner)
    if (before !== undefined && index < before.index) this.#marks.hit('configuration rolled back')
    const { state } = owner
    // The configuration entry may have been truncated in the batch that appended it.
    const isThere = isJoint(configuration) && state?.log.has(index) === true
    const jointTerm = isThere ? state.log.termAt(index) : null
    this.#adoptedConfigurations.set(owner, { index, jointTerm })
    const began = before?.jointTerm ?? null
    const isLeft = began !== null && index > (before?.index ?? 0) && jointTerm === null
    if (!isLeft || state?.role.kind !== 'leader' || state.currentTerm <= began) return
    if (isVoter(configuration, owner.id))
      this.#marks.hit('joint configuration left by another leader')
  }

  // Snapshots.

  #chunkSent({ from, to, offset, snapshot }: InstallSnapshotRequest): void {
    const link = `${from} ${to} ${snapshot.lastIndex}`
    if (offset > 0) this.#marks.hit('snapshot sent in several chunks')
    if (this.#lastChunkOffsets.get(link) === offset) this.#marks.hit('chunk sent again')
    this.#lastChunkOffsets.set(link, offset)
  }

  /** Records that a state machine has loaded a snapshot, at its start or later. */
  restored(owner: SimServer, { lastIndex }: Snapshot): void {
    this.#trace.add('fault', owner.place, `restores the state after entry ${lastIndex}`)
    const seen = this.#snapshotProgress.get(owner)
    if (seen === undefined || seen.state !== owner.state) {
      this.#marks.hit('restart from a snapshot')
      return
    }
    this.#marks.hit('snapshot installed')
    if (seen.lastIndex >= lastIndex) this.#marks.hit('log with a tail replaced by a snapshot')
  }

  /** Sets the coverage marks for events that are visible only in the server's state. */
  afterEvent(owner: SimServer): void {
    const { state } = owner
    if (state === null) return
    const { baseIndex, lastIndex } = state.log
    const snapshotIndex = state.snapshot?.lastIndex ?? 0
    const isReceiving = state.receiving !== null
    const seen = this.#snapshotProgress.get(owner)
    this.#snapshotProgress.set(owner, { state, lastIndex, snapshotIndex, isReceiving })
    if (seen?.state !== state) return
    const isNew = snapshotIndex > seen.snapshotIndex
    if (isNew && baseIndex < snapshotIndex) this.#marks.hit('log trimmed but for a window')
    if (isNew) this.#marks.hit('snapshot taken')
    else if (seen.isReceiving && !isReceiving)
      this.#marks.hit('snapshot made unnecessary by entries')
  }
}

const refusalMarks: ReadonlyMap<ChangeRefusal, Mark> = new Map<ChangeRefusal, Mark>([
  ['notReady', 'change refused before the new leader had committed anything'],
  ['changeUnderWay', 'change refused while another is under way'],
  ['notCaughtUp', 'change refused since a new voter is not caught up'],
  ['wouldLoseQuorum', 'change refused since it would lose the quorum'],
])

interface AdoptedConfiguration {
  readonly index: LogIndex
  /** Term of the joint configuration in use; null if no change is in progress. */
  readonly jointTerm: Term | null
}

/** A server's log and snapshot positions at the last check. */
interface SnapshotProgress {
  state: RaftState
  lastIndex: LogIndex
  snapshotIndex: LogIndex
  isReceiving: boolean
}
