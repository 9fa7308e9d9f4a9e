/**
 * Collects the effects of steps until the driver takes them. It also records what earlier saves
 * contain, because the next save contains everything that is new since then.
 */
import { assert } from '../../base/assert.ts'
import type { Answer, ChunkEffect, Effects, Notice, Save } from './effects.ts'
import type { SaveId } from './input.ts'
import type { Message } from './message.ts'
import type { Snapshot } from './snapshot.ts'
import type { RaftState } from './state.ts'
import type { ReadEntries } from './stored-entries.ts'
import type { LogIndex, Milliseconds, ServerId, Term } from './types.ts'

export class Outbox {
  send: Message[] = []
  thenSend: Message[] = []
  answers: Answer[] = []
  notices: Notice[] = []
  chunks: ChunkEffect[] = []
  reads: ReadEntries[] = []
  discardPrefix: LogIndex | null = null
  /** The snapshot from which to restore the state machine. */
  restore: Snapshot | null = null

  // The term, vote and last index as of the latest save that was handed to the driver.
  savedTerm: Term
  savedVote: ServerId | null
  savedIndex: LogIndex
  /** The lowest index truncated since the last save; null if none. */
  truncatedFrom: LogIndex | null = null
  /** The snapshot that has replaced the log since the last save. */
  replacedBy: Snapshot | null = null
  /** The id of the latest save. */
  lastSaveId: SaveId = 0
  /** The id of the latest durable save. */
  lastSavedId: SaveId = 0
  /** When the disk last acknowledged a save, or received one while it was idle. */
  diskHeardAt: Milliseconds = 0

  constructor(savedTerm: Term, savedVote: ServerId | null, savedIndex: LogIndex) {
    this.savedTerm = savedTerm
    this.savedVote = savedVote
    this.savedIndex = savedIndex
  }

  /** Records that the entries from `from` on were deleted. The next save deletes them on disk. */
  truncated(from: LogIndex): void {
    if (from > this.savedIndex) return
    this.truncatedFrom = from
    this.savedIndex = from - 1
  }

  /** Records that a snapshot has replaced the log. */
  replaced(snapshot: Snapshot): void {
    this.replacedBy = snapshot
    this.restore = snapshot
    this.truncatedFrom = null
    this.savedIndex = snapshot.lastIndex
  }
}

/** Sends a message at once. It must not promise anything that a crash could undo. */
export function sendNow(raft: RaftState, message: Message): void {
  raft.outbox.send.push(message)
}

/** Sends a message after everything that this server has decided so far is durable (§3.8). */
export function sendAfterSave(raft: RaftState, message: Message): void {
  raft.outbox.thenSend.push(message)
}

export function notice(raft: RaftState, notice: Notice): void {
  raft.outbox.notices.push(notice)
}

/** Empties the outbox into one batch of effects. `apply` has the newly committed entries. */
export function takeOutbox(raft: RaftState, apply: Effects['apply']): Effects {
  const { outbox } = raft
  const save = nextSave(raft)
  // If there is nothing to save and no save is pending, messages need not wait.
  if (save === null) for (const message of outbox.thenSend) outbox.send.push(message)
  const { send, answers, notices, chunks, reads, restore, discardPrefix } = outbox
  const effects = { send, save, restore, apply, answers, chunks, reads, discardPrefix, notices }
  outbox.send = []
  outbox.thenSend = []
  outbox.answers = []
  outbox.notices = []
  outbox.chunks = []
  outbox.reads = []
  outbox.restore = null
  outbox.discardPrefix = null
  return effects
}

/**
 * Returns the next save; null if there is nothing new and no message has to wait. While earlier
 * saves are pending, a waiting message gets a save of its own, even an empty one, and so is sent
 * after them.
 */
function nextSave(raft: RaftState): Save | null {
  const { outbox, log } = raft
  const isNew =
    raft.currentTerm !== outbox.savedTerm ||
    raft.votedFor !== outbox.savedVote ||
    log.lastIndex !== outbox.savedIndex ||
    outbox.truncatedFrom !== null ||
    outbox.replacedBy !== null
  const mustWait = outbox.thenSend.length > 0 && outbox.lastSavedId < outbox.lastSaveId
  if (!isNew && !mustWait) return null
  assert(log.lastIndex >= outbox.savedIndex, 'the log is shorter only after a truncation')
  if (outbox.lastSavedId === outbox.lastSaveId) outbox.diskHeardAt = raft.now
  outbox.lastSaveId += 1
  const save: Save = {
    saveId: outbox.lastSaveId,
    currentTerm: raft.currentTerm,
    votedFor: raft.votedFor,
    snapshot: outbox.replacedBy,
    truncateFrom: outbox.truncatedFrom,
    entries: log.slice(outbox.savedIndex + 1, log.lastIndex + 1),
    lastIndex: log.lastIndex,
    lastTerm: log.lastTerm,
    epoch: log.epoch,
    thenSend: outbox.thenSend,
  }
  outbox.savedTerm = raft.currentTerm
  outbox.savedVote = raft.votedFor
  outbox.savedIndex = log.lastIndex
  outbox.truncatedFrom = null
  outbox.replacedBy = null
  return save
}
