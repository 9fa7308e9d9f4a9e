/**
 * Checks that the state machines of all servers agree. At the same log indexes, each server sends
 * the leader a digest of everything that it has applied. The digest of a majority of the voters is
 * correct, and a server with another digest stops, even if it is the leader.
 *
 * A server may have sent a wrong state to others in a snapshot. So all servers whose state was
 * copied from the same server (its origin) count as one vote.
 *
 * Until its next report, a server answers from a wrong state. If no digest has a majority, no
 * server stops, because the states may be equal although a result differed. Of an exception, the
 * digest covers only that it was thrown, because messages differ between versions of Node.
 */
import { KontikiError } from '../../base/errors.ts'
import { defineLimit, type Limit } from '../../base/limits.ts'
import {
  type Configuration,
  hasQuorum,
  type LogIndex,
  leaderIdOf,
  type Milliseconds,
  type RaftState,
  type ServerId,
  votersOf,
} from '../raft/index.ts'
import type { ResultsReport } from '../wire/index.ts'
import { digestText } from './status.ts'

/** Number of indexes whose reports are kept. A server that is further behind is not checked. */
const reportedIndexesMax = 64

/** The origin of a state that combines data from two servers. Its digest is not a vote. */
export const mixedOrigin = '*'

/** The default number of entries between two digest comparisons: often enough, and cheap. */
export const defaultDigestEveryEntries: Limit = defineLimit('digests.everyEntries', 1024, 16)

/**
 * The interval of comparisons for state machines with versions. A new program that changes the
 * results of old commands must stop before a rolling deploy gives it the majority.
 */
export const versionedDigestEveryMs = 1000

/**
 * Thrown when a server's state differs from that of the majority. Neither the server nor its
 * directory can be used any more.
 */
export class DivergenceError extends KontikiError<'DIVERGED'> {
  static override readonly brand: string = 'kontiki.DivergenceError'
  override readonly name = 'DivergenceError'
  declare readonly code: 'DIVERGED'
  readonly index: LogIndex
  /** @internal The mismatch without the message's advice, for a server that repairs itself. */
  readonly problem: string

  constructor(id: ServerId, index: LogIndex, own: string, others: string) {
    const problem =
      `its state differs from that of the majority: after entry ${index} its digest is ${own}, ` +
      `not ${others}`
    super(
      'DIVERGED',
      'unknown',
      `server ${id} has stopped, because ${problem}; the state machine is not ` +
        'deterministic, a new version gives old commands other results, or the hardware damages ' +
        'data; move the directory away, and let the server join again as a new one',
    )
    this.index = index
    this.problem = problem
  }
}

interface DigestsParts {
  readonly state: RaftState
  readonly everyEntries: number
  /** Digests are also compared at the first entry of each period of this length. */
  readonly everyMs: Milliseconds
  readonly send: (to: ServerId, report: ResultsReport) => void
  readonly diverged: (error: DivergenceError) => void
  /** Called if the digests differ and none has a majority; once for each grouping of servers. */
  readonly undecided: (text: string) => void
  /**
   * Whether the digest at this index covers the whole state. Files on disk can have damage that no
   * result has revealed yet.
   */
  readonly coversState: (index: LogIndex) => boolean
}

/** A server's digest at one index, and the server from which its state originates. */
interface DigestVote {
  readonly digest: number
  readonly origin: ServerId
}

export class Digests {
  readonly #parts: DigestsParts
  /** This server's digests by index, the oldest first. */
  readonly #ownDigests = new Map<LogIndex, number>()
  /** The digests that other servers sent to this one as their leader, by index. */
  readonly #reportsByIndex = new Map<LogIndex, Map<ServerId, DigestVote>>()
  #origin: ServerId
  #lastDigestPeriod = 0
  #due: [index: LogIndex, digest: number] | null = null
  /** The last reported grouping of servers by digest, so that it is not reported again. */
  #undecidedSplit = ''

  constructor(parts: DigestsParts) {
    this.#parts = parts
    this.#origin = parts.state.id
  }

  /**
   * The server from which this server's state originates. After a restore it is the snapshot's
   * origin, until a comparison shows that this server's state is correct.
   */
  get origin(): ServerId {
    return this.#origin
  }

  /** Whether this server leads, and has last found that no digest has a majority. */
  get isUndecided(): boolean {
    return this.#undecidedSplit !== '' && this.#parts.state.role.kind === 'leader'
  }

  /** Forgets the digests of the former state, which a snapshot has replaced. */
  restored(origin: ServerId): void {
    this.#ownDigests.clear()
    this.#due = null
    this.#origin = origin
  }

  /**
   * Reports the digest if one is due. `timeMs` is the cluster's time, the same on all servers.
   * While `isHeld` is true, the latest due digest waits.
   */
  applied(index: LogIndex, digest: number, timeMs: Milliseconds, isHeld = false): void {
    const period = Math.floor(timeMs / this.#parts.everyMs)
    if (index % this.#parts.everyEntries === 0 || period !== this.#lastDigestPeriod) {
      this.#due = [index, digest]
    }
    this.#lastDigestPeriod = period
    if (this.#due !== null && !isHeld) this.#report(...this.#due)
  }

  #report(index: LogIndex, digest: number): void {
    this.#due = null
    const { state, send } = this.#parts
    setBounded(this.#ownDigests, index, digest)
    const leaderId = leaderIdOf(state)
    const origin = this.#origin === state.id ? null : this.#origin
    if (leaderId === state.id) this.#compareAsLeader(index)
    else if (leaderId !== null) send(leaderId, { index, digest, isVerdict: false, origin })
  }

  received({ index, digest, isVerdict, origin }: ResultsReport, from: ServerId): void {
    const { state } = this.#parts
    const leaderId = leaderIdOf(state)
    if (isVerdict) {
      if (from === leaderId) this.#compare(index, digest)
    } else if (leaderId === state.id) {
      const told = this.#reportsByIndex.get(index) ?? new Map<ServerId, DigestVote>()
      told.set(from, { digest, origin: origin ?? from })
      setBounded(this.#reportsByIndex, index, told)
      this.#compareAsLeader(index)
    }
  }

  /**
   * As the leader, compares the digests at `index`. Sends the correct digest to servers whose
   * digest differs, and to servers whose state originates from another server.
   */
  #compareAsLeader(index: LogIndex): void {
    const { state, send } = this.#parts
    const all = new Map(this.#reportsByIndex.get(index))
    const own = this.#ownDigests.get(index)
    if (own !== undefined) all.set(state.id, { digest: own, origin: this.#origin })
    const right = correctDigestOf(state.configuration, all)
    if (right === null) {
      this.#reportUndecided(index, all)
      return
    }
    if (all.size >= votersOf(state.configuration).length) this.#undecidedSplit = ''
    for (const [id, { digest, origin }] of all) {
      if (id === state.id || (digest === right && origin === id)) continue
      send(id, { index, digest: right, isVerdict: true, origin: null })
    }
    this.#compare(index, right)
  }

  #reportUndecided(index: LogIndex, all: ReadonlyMap<ServerId, DigestVote>): void {
    const { configuration } = this.#parts.state
    const groups = new Map<number, Set<ServerId>>()
    for (const [id, { digest }] of all) groups.set(digest, new Set(groups.get(digest)).add(id))
    if (groups.size < 2 || !votersOf(configuration).every((id) => all.has(id))) return
    const names = [...groups.values()].map((ids) => [...ids].sort().join(', '))
    const division = names.sort().join(' against ')
    if (division === this.#undecidedSplit) return
    this.#undecidedSplit = division
    this.#parts.undecided(
      `the members have different results by entry ${index}: ${division}; no side has a majority ` +
        'without counting copies of one state, so nothing is discarded; compare their data, and ' +
        'let the members with the wrong data join again; with a database, see "Choose the ' +
        'right data" in docs/operations/data-directories.md instead',
    )
  }

  #compare(index: LogIndex, right: number): void {
    const own = this.#ownDigests.get(index)
    const { state, diverged, coversState } = this.#parts
    if (own === right) {
      if (coversState(index)) this.#origin = state.id
    } else if (own !== undefined) {
      diverged(new DivergenceError(state.id, index, digestText(own), digestText(right)))
    }
  }
}

/**
 * Returns the correct digest, or null if it is not decided yet. A digest is correct if a majority
 * of the voters has it, counting copies of one server's state only once. It is also correct if all
 * voters have reported and every report has the same digest.
 */
function correctDigestOf(
  configuration: Configuration,
  all: ReadonlyMap<ServerId, DigestVote>,
): number | null {
  const digests = new Set([...all.values()].map(({ digest }) => digest))
  for (const digest of digests) {
    if (hasQuorum(configuration, independentVotersOf(configuration, all, digest))) return digest
  }
  const [only = null] = digests
  const voters = votersOf(configuration)
  return digests.size === 1 && voters.every((id) => all.has(id)) ? only : null
}

/** Returns the voters with this digest. Voters whose state came from one server count once. */
function independentVotersOf(
  configuration: Configuration,
  all: ReadonlyMap<ServerId, DigestVote>,
  digest: number,
): Set<ServerId> {
  const byOrigin = new Map<ServerId, ServerId>()
  for (const id of votersOf(configuration)) {
    const voice = all.get(id)
    if (voice?.digest === digest) byOrigin.set(voice.origin, id)
  }
  byOrigin.delete(mixedOrigin)
  return new Set(byOrigin.values())
}

/** Stores `value` under `index`, and drops the oldest index if the map has too many. */
function setBounded<Value>(map: Map<LogIndex, Value>, index: LogIndex, value: Value): void {
  map.set(index, value)
  for (const oldest of map.keys()) {
    if (map.size <= reportedIndexesMax) return
    map.delete(oldest)
  }
}
