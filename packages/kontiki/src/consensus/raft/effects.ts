/**
 * The effects of the core: everything that the driver has to do. One batch may result from many
 * inputs. The core does not wait for any of it. There is one ordering rule, which the nesting
 * expresses: the messages in `save.thenSend` are sent only after that save, and every save before
 * it, is durable.
 */
import type { Configuration } from './configuration.ts'
import type { ChangeId, ProposalId, ReadId, SaveId, TransferId } from './input.ts'
import type { Message } from './message.ts'
import type { Snapshot } from './snapshot.ts'
import type { ReadEntries } from './stored-entries.ts'
import type { Entry, LogIndex, ServerId, Term } from './types.ts'

export interface Effects {
  /**
   * Messages to send at once. They depend on nothing unsaved. A leader's AppendEntries are among
   * them, and may leave before its own disk has the entries (§10.2.1).
   */
  readonly send: readonly Message[]
  /** State to make durable next, after all earlier saves; null if there is none. */
  readonly save: Save | null
  /**
   * The received snapshot from which to restore the state machine, before `apply`. This does not
   * wait for the save that puts the snapshot in place of the log on disk.
   */
  readonly restore: Snapshot | null
  /** Newly committed entries to apply, in log order. Each is returned once (§3.5). */
  readonly apply: readonly Entry[]
  /**
   * One answer for each proposal and membership change in the batch, and for each read and
   * leadership transfer that has ended.
   */
  readonly answers: readonly Answer[]
  /** Snapshot chunks to read, store or discard. `chunkRead` and `chunkStored` report results. */
  readonly chunks: readonly ChunkEffect[]
  /** Entries to read from the disk. Always empty without `recovered.stored` in the setup. */
  readonly reads?: readonly ReadEntries[]
  /** The disk may drop the entries through this index, since a durable snapshot covers them. */
  readonly discardPrefix: LogIndex | null
  /** Events for operators and tests. */
  readonly notices: readonly Notice[]
}

/** Work on chunks of snapshots. */
export type ChunkEffect =
  /** Read up to `bytesMax` bytes from `offset` on. Answered by `chunkRead`. */
  | {
      readonly kind: 'readChunk'
      readonly peer: ServerId
      readonly snapshot: Snapshot
      readonly offset: number
      readonly bytesMax: number
    }
  /**
   * Store the chunk after those that are already there; at offset 0, start from the beginning.
   * Answered by `chunkStored`, even if the checksum of all bytes so far is wrong.
   */
  | {
      readonly kind: 'storeChunk'
      readonly snapshot: Snapshot
      readonly offset: number
      readonly data: Uint8Array
      readonly checksum: number
    }
  /** Delete the chunks stored so far. */
  | { readonly kind: 'discardChunks' }

/** The changes to Figure 3.1's persistent state since the last save. */
export interface Save {
  readonly saveId: SaveId
  readonly currentTerm: Term
  readonly votedFor: ServerId | null
  /**
   * The received snapshot, which becomes durable and replaces the whole log before the rest of this
   * save is written; null if there is none.
   */
  readonly snapshot: Snapshot | null
  /** Delete the entries from here on before appending `entries`; null if none are deleted. */
  readonly truncateFrom: LogIndex | null
  readonly entries: readonly Entry[]
  /** The last entry of the log after this save, and its epoch: see {@link Saved}. */
  readonly lastIndex: LogIndex
  readonly lastTerm: Term
  readonly epoch: number
  /**
   * Messages to send once this save is durable: vote requests, votes and acknowledgements. They
   * depend on state that must survive a crash (§3.8).
   */
  readonly thenSend: readonly Message[]
}

/**
 * Why a proposal was refused. It is not in the log, and will have no effect.
 * - `notLeader`: this server does not lead.
 * - `tooLarge`: the command exceeds `commandBytesMax`.
 * - `overloaded`: the log has too many uncommitted bytes.
 * - `transferring`: the leader is transferring its leadership. The successor will accept the
 *   proposal, or this server if the transfer fails.
 * - `diskFull`: the leader's disk is full and it has found no successor; or so many other disks are
 *   full that no majority could store the proposal.
 */
export type Refusal = 'notLeader' | 'tooLarge' | 'overloaded' | 'transferring' | 'diskFull'

/**
 * Why a read was refused.
 * - `notLeader`: this server does not lead, and does not know the leader.
 * - `overloaded`: too many reads are waiting.
 * - `leaderLost`: the leader has changed, or has not confirmed the read in time.
 */
export type ReadRefusal = 'notLeader' | 'overloaded' | 'leaderLost'

/** The core's one answer to a proposal, read, membership change or leadership transfer. */
export type Answer = ProposalAnswer | ReadAnswer | ChangeAnswer | TransferAnswer

/**
 * Why leadership was not transferred.
 * - `notLeader`: this server does not lead.
 * - `notVoter`: the named server does not vote, or too few other voters are connected.
 * - `diskFull`: the disk of the named server is full.
 * - `transferring`: another transfer is under way.
 * - `timedOut`: an election timeout has passed. The successor may still take over.
 * - `otherLeader`: another server was elected.
 */
export type TransferRefusal =
  | 'notLeader'
  | 'notVoter'
  | 'diskFull'
  | 'transferring'
  | 'timedOut'
  | 'otherLeader'

/**
 * Why a transfer has not begun within an election timeout. The leader kept accepting proposals.
 * - `unreachable`: the successor does not answer.
 * - `behind`: the successor lacks committed entries.
 * - `failedRecently`: a transfer to the successor has just failed.
 */
export type TransferObstacle = 'unreachable' | 'behind' | 'failedRecently'

/** The result of a leadership transfer. */
export type TransferAnswer =
  | {
      readonly kind: 'transferred'
      readonly transferId: TransferId
      /** The current leader and its term. */
      readonly leaderId: ServerId
      readonly term: Term
    }
  | {
      readonly kind: 'transferRefused'
      readonly transferId: TransferId
      readonly refusal: TransferRefusal
      /** Why the transfer never began. Set only if `refusal` is `timedOut`. */
      readonly obstacle?: TransferObstacle
      readonly leaderId: ServerId | null
    }

/**
 * The result of a read. `readGranted`: the state machine may answer once it has applied the entry
 * at `index`. The answer is linearizable even if it is sent much later (§6.4).
 */
export type ReadAnswer =
  | { readonly kind: 'readGranted'; readonly readId: ReadId; readonly index: LogIndex }
  | {
      readonly kind: 'readRefused'
      readonly readId: ReadId
      readonly refusal: ReadRefusal
      /** The leader of the current term, if it is known. */
      readonly leaderId: ServerId | null
    }

/**
 * Why a membership change was refused. It has no effect.
 * - `notLeader`: this server does not lead.
 * - `notReady`: the leader is new and has committed nothing yet. Try again soon.
 * - `changeUnderWay`: another change is not complete, or the leader is transferring its leadership.
 * - `unchanged`: this is already the configuration.
 * - `noVoter`: no server would vote.
 * - `invalid`: a server has no name or is named twice, or an address belongs to no member.
 * - `tooLarge`: the configuration does not fit into an entry.
 * - `unknownServer`: a server is to vote that is not a learner yet.
 * - `notCaughtUp`: a server is to vote that does not hold enough of the log yet (§4.2.1).
 * - `diskFull`: as for a proposal.
 * - `wouldLoseQuorum`: some servers do not answer, and without them the new voters have no
 *   majority.
 */
export type ChangeRefusal =
  | 'notLeader'
  | 'notReady'
  | 'changeUnderWay'
  | 'unchanged'
  | 'noVoter'
  | 'invalid'
  | 'tooLarge'
  | 'unknownServer'
  | 'notCaughtUp'
  | 'diskFull'
  | 'wouldLoseQuorum'

/** The result of a membership change. */
export type ChangeAnswer =
  /** The change has begun with the entry at (index, term). The leader completes it by itself. */
  | {
      readonly kind: 'changeAccepted'
      readonly changeId: ChangeId
      readonly index: LogIndex
      readonly term: Term
    }
  | {
      readonly kind: 'changeRefused'
      readonly changeId: ChangeId
      readonly refusal: ChangeRefusal
      /** The servers that caused the refusal, if it concerns particular servers. */
      readonly servers: readonly ServerId[]
      readonly leaderId: ServerId | null
    }

/**
 * The result of a proposal. `accepted`: it is in the leader's log at (index, term). It is committed
 * when that entry is applied, and lost when another entry is applied at its index.
 */
export type ProposalAnswer =
  | {
      readonly kind: 'accepted'
      readonly proposalId: ProposalId
      readonly index: LogIndex
      readonly term: Term
    }
  | {
      readonly kind: 'refused'
      readonly proposalId: ProposalId
      readonly refusal: Refusal
      /** The leader of the current term, if it is known. Send the proposal there. */
      readonly leaderId: ServerId | null
    }

/**
 * Why a server changed its role.
 * - `termAdvanced`: another server is in a later term.
 * - `leaderFound`: the leader of the term was heard for the first time.
 * - `electionLost`: another server won the election in which this one was a candidate.
 * - `quorumLost`: no majority answered the leader within an election timeout, or received its
 *   entries for much longer.
 * - `diskStalled`: the leader's own disk saved nothing for too long.
 * - `removed`: a committed configuration leaves the leader without a vote.
 * - `resumed`: the process continues after a suspension.
 * - `leaderSilent`: no leader was heard within the election timeout, or its connection closed.
 * - `electionTimedOut`: an election ended without a leader, and another one begins.
 * - `preVoted`: a majority would vote for this server.
 * - `transferred`: the leader transfers its leadership to this server.
 * - `elected`: a majority has voted for this server.
 */
export type RoleChangeCause =
  | 'termAdvanced'
  | 'leaderFound'
  | 'electionLost'
  | 'quorumLost'
  | 'diskStalled'
  | 'removed'
  | 'resumed'
  | 'leaderSilent'
  | 'electionTimedOut'
  | 'preVoted'
  | 'transferred'
  | 'elected'

/** The cause of a role change for programs, and as text for people. */
export type RoleChangeReason = readonly [cause: RoleChangeCause, why: string]

/**
 * An event, reported once when it happens. A `contradiction` is something that no correct server
 * can send, such as a second leader in one term, or a conflict with a committed entry. It is never
 * acted upon. Between Kontiki servers it is a bug, and the simulator fails on it. From another
 * implementation it is a bug of that implementation.
 */
export type Notice =
  | {
      readonly kind: 'roleChanged'
      readonly role: 'follower' | 'preCandidate' | 'candidate' | 'leader'
      readonly term: Term
      readonly leaderId: ServerId | null
      readonly cause: RoleChangeCause
      readonly why: string
    }
  /** This server has refused a vote or a pre-vote. */
  | {
      readonly kind: 'voteRefused'
      readonly candidate: ServerId
      readonly term: Term
      readonly isPreVote: boolean
      readonly why: string
    }
  | { readonly kind: 'contradiction'; readonly from: ServerId; readonly what: string }
  /** This server uses another configuration from now on. It may not be committed yet. */
  | {
      readonly kind: 'configurationAdopted'
      readonly index: LogIndex
      readonly configuration: Configuration
    }
  /** The configuration is committed, so that it can no longer be reverted. */
  | {
      readonly kind: 'configurationCommitted'
      readonly index: LogIndex
      readonly configuration: Configuration
    }
  /** A learner has caught up after this number of rounds (§4.2.1). It can become a voter. */
  | { readonly kind: 'learnerCaughtUp'; readonly learner: ServerId; readonly rounds: number }
  /** This server's disk has become full, or has space again. */
  | { readonly kind: 'diskSpace'; readonly isFull: boolean }
  /** This server is no longer a member. It stays quiet and can be shut down. */
  | { readonly kind: 'removed'; readonly index: LogIndex }
  /** This server has become a learner or a voter. Reported again after a restart. */
  | { readonly kind: 'added'; readonly index: LogIndex }
  /** The state machine has not applied committed entries for too long, or has caught up again. */
  | { readonly kind: 'machineStalled'; readonly isStalled: boolean }
  /** This server deletes entries that were committed, because its leader lacks them. */
  | {
      readonly kind: 'committedEntriesLost'
      readonly leaderId: ServerId | null
      readonly from: LogIndex
      readonly through: LogIndex
    }
  /** A peer has lost entries that it had acknowledged. */
  | { readonly kind: 'forgetfulPeer'; readonly peer: ServerId; readonly matchIndex: LogIndex }
