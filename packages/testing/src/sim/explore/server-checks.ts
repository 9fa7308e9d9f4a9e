/**
 * The rules that one server must keep, whatever the others do. They report a mistake where it is
 * made, so a scope does not need the crashes and elections that would turn it into a lost write.
 */
import {
  type Configuration,
  decodeConfiguration,
  describeConfiguration,
  describeNotice,
  isSameConfiguration,
  type LogIndex,
  votersOf,
} from 'kontiki/internal/consensus/raft/index.js'
import { type Action, describePacket } from './actions.ts'
import {
  agreedIndex,
  configurationsIn,
  endOf,
  isUpToDate,
  newestConfiguration,
} from './definitions.ts'
import { entriesIn } from './model-disk.ts'
import type { ModelDriver, Output, SentPacket } from './model-driver.ts'
import type { ServerView } from './server-view.ts'
import { Violation } from './violation.ts'

/** Checks that the core's state agrees with its disk, its log and its state machine. */
export function checkServerState(driver: ModelDriver, view: ServerView): void {
  checkDisk(driver, view)
  checkConfigurations(driver, view)
  const { applied, raft, inputsUntilEffects } = driver
  const { lastApplied, log } = raft.state
  const isInOrder = applied.length === lastApplied && agreedIndex(applied, view.log) === lastApplied
  if (inputsUntilEffects === 0 && !isInOrder) {
    const detail = `server ${view.id} has not applied exactly the first ${lastApplied} entries`
    throw new Violation('State Machine Safety', detail)
  }
  for (let index = Math.max(1, log.baseIndex); index <= log.lastIndex; index++) {
    const entry = view.log[index - 1]
    if (entry?.index === index && entry.term === log.termAt(index)) continue
    throw new Violation('Log Matching', `server ${view.id} has a wrong term for entry ${index}`)
  }
}

function checkDisk({ raft, inputsUntilEffects }: ModelDriver, view: ServerView): void {
  const { id, disk, log } = view
  const { durableIndex, durableTerm } = raft.state
  const savedIndex = agreedIndex(disk.log, log)
  if (durableIndex > savedIndex || durableTerm > disk.currentTerm) {
    const detail = `server ${id} takes term ${durableTerm} and entry ${durableIndex} as saved`
    throw new Violation('Persistent state is saved', detail)
  }
  if (view.isSaving || inputsUntilEffects > 0) return
  const hasVote = disk.currentTerm === view.currentTerm && disk.votedFor === view.votedFor
  const hasLog = savedIndex === log.length && savedIndex === disk.log.length
  if (hasVote && hasLog) return
  const detail = `the disk of server ${id} has a different ${hasVote ? 'log' : 'term or vote'}`
  throw new Violation('Persistent state is saved', `${detail}, and no save is pending`)
}

function checkConfigurations({ raft }: ModelDriver, view: ServerView): void {
  const { id, log, initialConfiguration } = view
  const { configuration, snapshot } = raft.state
  if (!isSameConfiguration(configuration, newestConfiguration(log, initialConfiguration))) {
    const detail = `server ${id} uses ${describeConfiguration(configuration)}`
    throw new Violation('The newest configuration applies', detail)
  }
  const previous = [initialConfiguration, ...configurationsIn(log)].at(-2)
  if (previous !== undefined && replacesVoterData(previous, configuration)) {
    const detail = `server ${id} accepts a new data directory for a voter`
    throw new Violation('Voters keep their data', detail)
  }
  if (snapshot === null) return
  const stored = decodeConfiguration(snapshot.configuration)
  const covered = entriesIn(snapshot)
  const expected = newestConfiguration(covered, initialConfiguration)
  const hasConfiguration = stored !== null && isSameConfiguration(stored, expected)
  if (!hasConfiguration || snapshot.lastIndex !== covered.length) {
    const detail = `the snapshot of server ${id} has a wrong configuration or last index`
    throw new Violation('Snapshots are complete', detail)
  }
}

function replacesVoterData(before: Configuration, after: Configuration): boolean {
  return votersOf(before).some((id) => {
    const incarnation = before.incarnations?.get(id)
    if (incarnation === undefined || !votersOf(after).includes(id)) return false
    return after.incarnations?.get(id) !== incarnation
  })
}

/** One action of a server, with its result. */
interface ServerStep {
  readonly before: ServerView
  readonly action: Action
  readonly after: ServerView
  readonly output: Output
}

/** Checks what a server has changed and emitted in one action. */
export function checkServerStep(step: ServerStep): void {
  const { after, output } = step
  checkVote(step)
  checkLeaderLog(step)
  for (const sent of output.sent) checkSentPacket(sent, after)
  for (const answer of output.answers) {
    // Within one batch, a later leader may already have replaced the accepted entry.
    if (answer.kind !== 'accepted' || answer.term < after.currentTerm) continue
    checkReceipt(after, answer.proposalId, answer.index)
  }
  const contradiction = output.notices.find(({ kind }) => kind === 'contradiction')
  if (contradiction !== undefined) {
    throw new Violation('No contradictions', `server ${describeNotice(contradiction)}`)
  }
}

/** Checks the rules of voting, on which `checkNextElection` in guarantees.ts relies. */
function checkVote({ before, action, after }: ServerStep): void {
  const { id, votedFor, currentTerm, disk } = after
  const oldVote = before.disk.currentTerm === disk.currentTerm ? before.disk.votedFor : null
  if (oldVote !== null && disk.votedFor !== oldVote) {
    const detail = `server ${id} has withdrawn its vote for ${oldVote} in term ${disk.currentTerm}`
    throw new Violation('One vote per term', detail)
  }
  const isNewVote = votedFor !== before.votedFor || currentTerm !== before.currentTerm
  if (votedFor === null || !isNewVote || action.kind === 'restart') return
  if (endOf(before.log).term < disk.rebuildTerm) {
    const detail = `server ${id} votes for ${votedFor} before its lost log is rebuilt`
    throw new Violation('Election restriction', detail)
  }
  if (action.kind !== 'receive' || action.packet.kind !== 'requestVoteRequest') return
  const { lastLogIndex: index, lastLogTerm: term } = action.packet
  if (!isUpToDate({ index, term }, endOf(before.log))) {
    const detail = `server ${id} votes for ${votedFor}, whose log is less up to date`
    throw new Violation('Election restriction', detail)
  }
}

function checkLeaderLog({ before, after }: ServerStep): void {
  if (before.role !== 'leader' || after.role !== 'leader') return
  const { id, log, commitIndex, currentTerm } = after
  if (agreedIndex(before.log, log) < before.log.length) {
    throw new Violation('Leader Append-Only', `leader ${id} has changed its log`)
  }
  if (configurationsIn(log.slice(before.log.length)).length === 0) return
  const hasCommittedInTerm = log[commitIndex - 1]?.term === currentTerm
  if (!hasCommittedInTerm || configurationsIn(log.slice(commitIndex)).length > 1) {
    const detail = `leader ${id} appends a configuration before it has committed the previous one`
    throw new Violation('One change at a time', detail)
  }
}

function checkSentPacket(sent: SentPacket, sender: ServerView): void {
  const { packet } = sent
  if (!isBackedByDisk(sent, sender)) {
    const detail = `the disk of server ${sender.id} does not back its ${describePacket(packet)}`
    throw new Violation('Nothing is sent before it is durable', detail)
  }
  if (packet.kind !== 'appendEntriesRequest') return
  for (const { ticket, index } of packet.offer ?? []) checkReceipt(sender, ticket, index)
}

/** Whether everything that the packet promises would survive a crash of its sender (§3.8). */
function isBackedByDisk({ packet, disk }: SentPacket, sender: ServerView): boolean {
  // A later durable term rules out any further vote or acknowledgement in the packet's term.
  if (disk.currentTerm > packet.term) return true
  const hasTerm = disk.currentTerm === packet.term
  switch (packet.kind) {
    case 'requestVoteRequest': {
      const claimed = { index: packet.lastLogIndex, term: packet.lastLogTerm }
      return hasTerm && disk.votedFor === packet.from && isUpToDate(endOf(disk.log), claimed)
    }
    case 'requestVoteResponse':
      return hasTerm && (!packet.voteGranted || disk.votedFor === packet.to)
    case 'appendEntriesResponse':
    case 'installSnapshotResponse': {
      // In a later term, the log in memory may already differ from the acknowledged one.
      const log = sender.currentTerm === packet.term ? sender.log : disk.log
      return hasTerm && agreedIndex(disk.log, log) >= packet.matchIndex
    }
    case 'appendEntriesRequest':
    case 'installSnapshotRequest':
      return hasTerm
    default:
      return true
  }
}

/** Checks that a command is at the index at which its client will wait for the result. */
function checkReceipt({ id, log }: ServerView, ticket: number, index: LogIndex): void {
  if (log[index - 1]?.command[0] === ticket) return
  const detail = `server ${id} reports "${String.fromCharCode(ticket)}" at index ${index}`
  throw new Violation('Commands are where they are reported', detail)
}
