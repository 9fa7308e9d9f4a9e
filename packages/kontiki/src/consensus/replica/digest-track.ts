/** One kind of digest: this server's values, and how the others compare. */
import { partitionPoint } from '../../base/partition-point.ts'
import {
  type Configuration,
  hasQuorum,
  type LogIndex,
  type Milliseconds,
  reachedByQuorum,
  type ServerId,
  votersOf,
} from '../raft/index.ts'
import type { DigestMark } from '../wire/index.ts'

/** What a digest is of. */
export interface Subject {
  /** Identifies the kind of digest on all servers. */
  readonly key: number
  /** The name of the state machine; '' for the main one. */
  readonly name: string
  /**
   * `running`: it covers all earlier entries, and answers wait for it. `state`: it is equal exactly
   * for equal states. `snapshot`: it may differ for equal states, so a difference only warns.
   * `record`: it serves only the replay record.
   */
  readonly kind: 'running' | 'state' | 'snapshot' | 'record'
}

/** How another server compares. */
interface PeerDigests {
  /** The last index at which its digest was compared, and the last at which it was equal. */
  comparedIndex: LogIndex
  matchedIndex: LogIndex
  /** The first index at which its digest has differed since the last match; 0 if there is none. */
  differsAt: LogIndex
  differsSince: Milliseconds
  matchedBasis: number | null
  /** Its digests at indexes that this server has not reached, in order. */
  readonly pending: DigestMark[]
}

/** This many own values before the last agreed one are kept, for servers that lag behind. */
const agreedValuesKept = 512

/** The most own values, which are kept while the others lag behind or differ. */
const valuesMax = 64 * 1024

/** The most pending digests of one server. A further one replaces the last. */
const pendingMax = 64

export class DigestTrack {
  /** Null until this server has a digest of this kind. */
  subject: Subject | null = null
  /** The last index at which a majority of the voters has had this server's digest. */
  agreedIndex: LogIndex = 0
  /** See {@link DigestMark.basis}. */
  basis = 0
  readonly peers: Map<ServerId, PeerDigests> = new Map()
  readonly #indexes: LogIndex[] = []
  readonly #digests: number[] = []

  get lastIndex(): LogIndex {
    return this.#indexes.at(-1) ?? 0
  }

  add(index: LogIndex, digest: number): void {
    const count = this.#indexes.push(index)
    this.#digests.push(digest)
    if (count % (2 * agreedValuesKept) !== 0) return
    const agreedCount = partitionPoint(this.#indexes, (one) => one <= this.agreedIndex)
    const dropped = Math.max(0, agreedCount - agreedValuesKept, count - valuesMax)
    this.#indexes.splice(0, dropped)
    this.#digests.splice(0, dropped)
  }

  /** Returns this server's digest at an index; undefined if it has none. */
  digestAt(index: LogIndex): number | undefined {
    const at = partitionPoint(this.#indexes, (one) => one < index)
    return this.#indexes[at] === index ? this.#digests[at] : undefined
  }

  peer(id: ServerId): PeerDigests {
    let peer = this.peers.get(id)
    if (peer === undefined) {
      const indexes = { comparedIndex: 0, matchedIndex: 0, differsAt: 0 }
      peer = { ...indexes, differsSince: 0, matchedBasis: null, pending: [] }
      this.peers.set(id, peer)
    }
    return peer
  }

  /** Keeps the digest of a server that is ahead, until this one has reached its index. */
  postpone(mark: DigestMark, from: ServerId): void {
    const { pending } = this.peer(from)
    const at = partitionPoint(pending, ({ index }) => index < mark.index)
    if (pending[at]?.index === mark.index) {
      if (mark.isProven) pending[at] = mark
      return
    }
    pending.splice(at, 0, mark)
    if (pending.length > pendingMax) pending.splice(-2, 1)
  }

  /** Whether another server has sent a digest for an index that this one has none for yet. */
  isAwaited(index: LogIndex): boolean {
    for (const { pending } of this.peers.values()) {
      if (pending.some((mark) => mark.index === index)) return true
    }
    return false
  }

  /** Returns the last index that a majority has matched. */
  matchedByQuorum(configuration: Configuration, ownId: ServerId): LogIndex {
    if (configuration.voters.length === 0) return 0
    return reachedByQuorum(configuration, (id) => {
      return id === ownId ? this.lastIndex : (this.peers.get(id)?.matchedIndex ?? 0)
    })
  }

  /** Returns the voters that have differed since the last agreement. */
  votersAgainst(configuration: Configuration): ServerId[] {
    return votersOf(configuration).filter((id) => {
      return (this.peers.get(id)?.differsAt ?? 0) > this.agreedIndex
    })
  }

  /** Whether too many voters differ for an agreement. */
  isOutnumbered(configuration: Configuration): boolean {
    const against = this.votersAgainst(configuration)
    const rest = votersOf(configuration).filter((id) => !against.includes(id))
    return against.length > 0 && !hasQuorum(configuration, new Set(rest))
  }
}
