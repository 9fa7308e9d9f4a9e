/** The part of a server's state that the guarantees are about, as an immutable value. */
import {
  type Configuration,
  describeEntry,
  type Entry,
  type LogIndex,
  type Role,
  readIndexOf,
  type ServerId,
  type Term,
} from 'kontiki/internal/consensus/raft/index.js'
import { type Disk, entriesIn } from './model-disk.ts'
import type { ModelDriver } from './model-driver.ts'
import type { ModelServer } from './model-server.ts'

export interface ServerView {
  readonly id: ServerId
  readonly role: Role['kind']
  readonly currentTerm: Term
  readonly votedFor: ServerId | null
  /** All entries from index 1 on, including those that a snapshot covers. */
  readonly log: readonly Entry[]
  readonly commitIndex: LogIndex
  /** The configuration that applies before the log contains one. */
  readonly initialConfiguration: Configuration
  readonly disk: Disk
  readonly isSaving: boolean
  readonly isStoringChunk: boolean
  /** On a leader: the last entry that it counts as stored on each peer. */
  readonly heldIndexes: ReadonlyMap<ServerId, LogIndex>
  /** The peers of which this server knows that they have lost entries. */
  readonly forgetfulPeers: readonly ServerId[]
  /** On a leader: the index for which a new read would wait. */
  readonly readIndex: LogIndex | null
}

export function viewOf(server: ModelServer): ServerView {
  const { driver } = server
  const { state } = driver.raft
  const { id, role, currentTerm, votedFor, commitIndex } = state
  const peers = role.kind === 'leader' ? [...role.peers.values()] : []
  return {
    id,
    role: role.kind,
    currentTerm,
    votedFor,
    log: completeLog(driver),
    commitIndex,
    initialConfiguration: server.initialConfiguration(driver.disk),
    disk: driver.disk,
    isSaving: driver.saves.length > 0,
    isStoringChunk: driver.chunks.length > 0,
    heldIndexes: new Map(peers.map((peer) => [peer.id, peer.heldIndex])),
    forgetfulPeers: [...driver.forgetfulPeers].sort(),
    readIndex: role.kind === 'leader' ? readIndexOf(state, role) : null,
  }
}

/** Joins the entries in the snapshot, those that are only on disk, and those in memory. */
function completeLog({ raft, disk }: ModelDriver): Entry[] {
  const { log, snapshot } = raft.state
  return [
    ...entriesIn(snapshot).slice(0, log.baseIndex),
    ...disk.log.slice(log.baseIndex, log.tailIndex - 1),
    ...log.slice(log.tailIndex, log.lastIndex + 1),
  ]
}

/** Describes a server in one line of a trace. */
export function describeView(view: ServerView): string {
  const { id, role, currentTerm, votedFor, log, commitIndex, disk } = view
  const parts = [`server ${id}: ${role} in term ${currentTerm}`]
  if (votedFor !== null) parts.push(`voted for ${votedFor}`)
  parts.push(`log [${log.map(describeEntry).join(' | ')}]`, `commitIndex ${commitIndex}`)
  if (disk.snapshot !== null) parts.push(`snapshot through ${disk.snapshot.lastIndex}`)
  if (view.isSaving) {
    const last = `${disk.log.length}@${disk.log.at(-1)?.term ?? 0}`
    parts.push(`durable only through term ${disk.currentTerm} and entry ${last}`)
  }
  return parts.join(', ')
}
