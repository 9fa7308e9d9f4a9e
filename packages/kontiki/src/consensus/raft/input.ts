/** The inputs of the core: everything that can happen to a server. */
import type { Message } from './message.ts'
import type { Snapshot } from './snapshot.ts'
import type { EntriesRead } from './stored-entries.ts'
import type { LogIndex, Milliseconds, ServerId, Term } from './types.ts'

/** Identifies a client's proposal until it is answered. Chosen by the driver. */
export type ProposalId = number

/** Identifies a read until it is answered. Chosen by the driver. */
export type ReadId = number

/** Identifies a membership change until it is answered. Chosen by the driver. */
export type ChangeId = number

/**
 * The guarantee that a read needs. `linearizable`: the leader proves that it still leads after the
 * read has arrived (§6.4). `lease`: the leader may use a lease instead (§6.4.1). If it has none,
 * the read is served as `linearizable`.
 */
export type ReadConsistency = 'linearizable' | 'lease'

/** Identifies a leadership transfer until it is answered. Chosen by the driver. */
export type TransferId = number

/** Identifies a save. Each id is higher than the one before. */
export type SaveId = number

/** Time has passed. The server checks its deadlines. */
export interface Tick {
  readonly kind: 'tick'
}

/** A message has arrived from another server. */
export interface Receive {
  readonly kind: 'receive'
  readonly message: Message
}

/** A client proposes a command. Answered by a {@link ProposalAnswer} in the same batch. */
export interface Propose {
  readonly kind: 'propose'
  readonly proposalId: ProposalId
  /** The kind of the new entry. The core does not interpret the kind or the command. */
  readonly entryKind: ProposedKind
  readonly command: Uint8Array
  /** The follower that has forwarded the proposal. It receives a commit offer: see offers.ts. */
  readonly origin?: ProposalOrigin | undefined
}

/** A follower that has forwarded a proposal, and its number (`ticket`) for the proposal. */
export interface ProposalOrigin {
  readonly id: ServerId
  readonly ticket: number
}

/** The kinds of entries that can be proposed. The core creates the others itself. */
export type ProposedKind = 'command' | 'session'

/**
 * A client wants to read the state machine. Answered once by a {@link ReadAnswer}, now or later.
 */
export interface Read {
  readonly kind: 'read'
  readonly readId: ReadId
  readonly consistency: ReadConsistency
  /** The follower that has forwarded the read. Its request counts as a heartbeat response. */
  readonly origin?: ReadOrigin | undefined
}

/** The follower that forwarded a read, and that follower's term when it forwarded the read. */
export interface ReadOrigin {
  readonly id: ServerId
  readonly term: Term
}

/**
 * An operator requests another configuration: the complete one, not the difference. Answered in the
 * same batch by a {@link ChangeAnswer}. Further progress is visible in the log and in notices.
 */
export interface ChangeMembership {
  readonly kind: 'changeMembership'
  readonly changeId: ChangeId
  readonly voters: readonly ServerId[]
  readonly learners: readonly ServerId[]
  readonly addresses: ReadonlyMap<ServerId, string>
  /** The incarnations of new servers, if known: see {@link Configuration.incarnations}. */
  readonly incarnations?: ReadonlyMap<ServerId, number>
  /** Begin the change even if disks are full, or if the new voters that answer are no majority. */
  readonly force: boolean
}

/**
 * A save is durable, and so are all before it. The leader's own disk acknowledges entries as a
 * follower does (§10.2.1). The input includes the log's epoch, so that a save of entries that were
 * truncated since is not mistaken for a save of their replacements.
 */
export interface Saved {
  readonly kind: 'saved'
  readonly saveId: SaveId
  readonly currentTerm: Term
  /** The last entry of the log as of this save. */
  readonly lastIndex: LogIndex
  readonly lastTerm: Term
  /** The epoch of the log as of this save: how often it had been truncated. */
  readonly epoch: number
}

/**
 * The server continues after a time in which it neither received nor sent messages (`suspend` in
 * the course project). It becomes a follower with a new election timer, so that it does not depose
 * a leader.
 */
export interface Resume {
  readonly kind: 'resume'
  /** After a lost log: the server may not vote until it has an entry of this term or later. */
  readonly rebuildTerm?: Term
}

/** A snapshot of this server's own state is durable (§5.1). */
export interface SnapshotTaken {
  readonly kind: 'snapshotTaken'
  readonly snapshot: Snapshot
}

/**
 * The entries through `index` were committed before this server restarted, as the files of its
 * state machine show. Only a leader uses this, because its log certainly has the same entries.
 */
export interface Committed {
  readonly kind: 'committed'
  readonly index: LogIndex
}

/** The result of a `readChunk`. */
export interface ChunkRead {
  readonly kind: 'chunkRead'
  readonly peer: ServerId
  readonly snapshot: Snapshot
  readonly offset: number
  /** Null if the snapshot no longer exists, because a later one has replaced it. */
  readonly data: Uint8Array | null
  /** CRC-32 of the content from its beginning to the chunk's end. */
  readonly checksum: number
}

/** The result of a `storeChunk`. */
export interface ChunkStored {
  readonly kind: 'chunkStored'
  readonly snapshot: Snapshot
  /** The size of the part of the snapshot that is stored now. */
  readonly bytesStored: number
  /** The snapshot is complete, and its checksum is correct. */
  readonly isWhole: boolean
}

/**
 * An operator wants to transfer leadership to `to`, or to the most up-to-date voter if `to` is null
 * (§3.10). Answered once by a {@link TransferAnswer}, at the latest after an election timeout.
 */
export interface Transfer {
  readonly kind: 'transfer'
  readonly transferId: TransferId
  readonly to: ServerId | null
}

/**
 * The process may have been paused for too long. Leases from before are no longer valid (§6.4.1).
 * The driver measures this.
 */
export interface Paused {
  readonly kind: 'paused'
  /** The minimum length of the pause, if that is known. */
  readonly forMs?: Milliseconds
}

/**
 * The disk is full, or has space again. While it is full, the driver repeats this input now and
 * then, with the remaining room.
 */
export interface DiskSpace {
  readonly kind: 'diskSpace'
  readonly isFull: boolean
  /** Bytes of entries that still fit, if the disk is full. */
  readonly roomBytes: number
}

/**
 * Another server has closed the connection over which this server receives its messages. That
 * server's process may have ended. A driver need not report this; it only shortens elections and
 * transfers. A connection that this server has closed, for example after a silence, does not count.
 */
export interface Disconnected {
  readonly kind: 'disconnected'
  readonly from: ServerId
}

/**
 * A slow transfer between this server and `peer` is progressing: a part of the peer's message has
 * arrived, or the peer's transport has confirmed a part of this server's messages. A driver need
 * not report this; it only prevents elections on slow links.
 */
export interface Arriving {
  readonly kind: 'arriving'
  readonly peer: ServerId
}

export type Input =
  | Tick
  | Receive
  | Propose
  | Read
  | ChangeMembership
  | Transfer
  | Saved
  | SnapshotTaken
  | Committed
  | ChunkRead
  | ChunkStored
  | EntriesRead
  | Paused
  | DiskSpace
  | Disconnected
  | Arriving
  | Resume

/**
 * Creates the input that reports `save` as durable.
 *
 * @example
 * ```ts
 * const { save } = raft.takeEffects()
 * if (save !== null) {
 *   await writeToDisk(save)
 *   raft.step(saved(save), now)
 * }
 * ```
 */
export function saved(save: Omit<Saved, 'kind'>): Saved {
  const { saveId, currentTerm, lastIndex, lastTerm, epoch } = save
  return { kind: 'saved', saveId, currentTerm, lastIndex, lastTerm, epoch }
}
