/**
 * The exchange of digests by which the members find out whether their states are equal. A digest is
 * *agreed* once a majority of the voters has had it at the same index.
 *
 * - After each batch of commands, a follower sends its running digests to the leader.
 * - A server that needs an agreement asks the others, which reply when they have reached its index.
 * - A server stops if another digest is *proven*: a majority has it, where copies of one server's
 *   state count once. So a wrong state that was sent in a snapshot outvotes no correct one.
 * - If voters differ, and this server's digest stays without a majority, its state is *disputed*.
 */
import {
  hasQuorum,
  type LogIndex,
  leaderIdOf,
  type Milliseconds,
  type RaftState,
  type ServerId,
  serversOf,
  votersOf,
} from '../raft/index.ts'
import type { DigestMark, MarksReport } from '../wire/index.ts'
import { DigestTrack, type Subject } from './digest-track.ts'

interface AgreementParts {
  readonly state: RaftState
  readonly now: () => Milliseconds
  readonly soon: (callback: () => void) => void
  readonly send: (to: ServerId, report: MarksReport) => void
  /** Whether this server's digests must not count yet, because its replay is not checked. */
  readonly isHeld: () => boolean
  /** Called when a track has a new agreement or a new difference, and when a dispute begins. */
  readonly changed: () => void
  /** Called when another server has sent a digest that this one may lack. */
  readonly awaited: () => void
  readonly differs: (subject: Subject, index: LogIndex, other: ServerId) => void
  readonly outvoted: (subject: Subject, index: LogIndex, other: ServerId) => void
}

/** The interval at which a server repeats its question, while a digest is not agreed. */
const repeatEveryMs = 1000

/** It gives up after this many repeats, unless answers wait for the digest, or it has differed. */
const repeatsMax = 4

/** A difference becomes a dispute after this time, in which the other voters can decide it. */
const disputeAfterMs = 2000

export class Agreement {
  /** For each disputed state machine, the voters that differ from this server. */
  disputes: ReadonlyMap<string, readonly ServerId[]> = new Map()
  readonly #parts: AgreementParts
  readonly #tracks = new Map<number, DigestTrack>()
  /** For each server, also this one, whose state is an unconfirmed copy: the origin of that. */
  readonly #origins = new Map<ServerId, ServerId>()
  /** The running tracks with a value that the leader does not have. */
  readonly #unsent = new Set<DigestTrack>()
  /** The servers that wait for a reply. */
  readonly #askers = new Set<ServerId>()
  /** The tracks that have differed since their last agreement. */
  readonly #doubted = new Set<DigestTrack>()
  #wantsToAsk = false
  #isSendScheduled = false
  #repeatAt: Milliseconds = 0
  #repeatsLeft = 0

  constructor(parts: AgreementParts) {
    this.#parts = parts
  }

  /** Returns the track of a kind of digest. It is replaced when a snapshot is restored. */
  track(key: number): DigestTrack {
    let track = this.#tracks.get(key)
    if (track === undefined) {
      track = new DigestTrack()
      this.#tracks.set(key, track)
    }
    return track
  }

  /** Adds this server's digest. Any but a running one is sent to all servers. */
  add(subject: Subject, index: LogIndex, digest: number, basis = 0): void {
    const track = this.track(subject.key)
    if (index <= track.lastIndex) return
    track.subject = subject
    track.basis = basis
    track.add(index, digest >>> 0)
    for (const [id, { pending }] of track.peers) {
      while ((pending[0]?.index ?? Infinity) <= index) {
        this.#compare(track, pending.shift() as DigestMark, id)
      }
    }
    const { configuration, role } = this.#parts.state
    if (configuration.voters.length === 1) this.#count(track)
    if (subject.kind !== 'running') {
      this.#repeatsLeft = repeatsMax
      this.ask()
    } else if (role.kind !== 'leader' || this.#askers.size > 0) {
      this.#unsent.add(track)
      this.#sendSoon()
    }
  }

  /** Sends all digests to all servers, and asks for theirs. */
  ask(): void {
    this.#wantsToAsk = true
    this.#sendSoon()
  }

  received({ marks, isQuestion, isComplete, origin }: MarksReport, from: ServerId): void {
    if (origin === null) this.#origins.delete(from)
    else this.#origins.set(from, origin)
    // A server without a digest has been restarted or repaired since it differed.
    for (const [key, track] of isComplete ? this.#tracks : []) {
      if (!marks.some((mark) => mark.key === key)) track.peers.delete(from)
    }
    let isAwaited = false
    for (const mark of marks) {
      const track = this.track(mark.key)
      if (mark.index <= track.lastIndex) this.#compare(track, mark, from)
      else track.postpone(mark, from)
      isAwaited ||= mark.index > track.lastIndex && track.subject?.kind !== 'running'
    }
    if (isAwaited) this.#parts.awaited()
    if (isQuestion) this.#replyTo(from)
  }

  /** Returns a difference from another server that no majority has decided yet. */
  openDifference(): { subject: Subject; index: LogIndex; other: ServerId } | null {
    for (const { subject, peers } of [...this.#doubted].filter(isExact)) {
      for (const [other, { differsAt: index }] of peers) {
        if (index > 0) return { subject: subject as Subject, index, other }
      }
    }
    return null
  }

  /** Forgets all digests, because a snapshot has replaced the state. */
  restored(origin: ServerId): void {
    const { id } = this.#parts.state
    if (origin === id) this.#origins.delete(id)
    else this.#origins.set(id, origin)
    this.#tracks.clear()
    this.#unsent.clear()
    this.#doubted.clear()
    this.disputes = new Map()
  }

  /** Must be called often. Repeats lost questions, and notices disputes. */
  tick(): void {
    const now = this.#parts.now()
    if (now < this.#repeatAt) return
    this.#repeatAt = now + repeatEveryMs
    const own = [...this.#tracks.values()].filter(({ subject }) => subject !== null)
    // The voters may have changed.
    for (const track of own) this.#count(track)
    this.#updateDisputes()
    this.#confirmCopy(own)
    const open = own.filter((track) => track.agreedIndex < track.lastIndex)
    const isUrgent = (track: DigestTrack): boolean =>
      track.subject?.kind === 'running' || (this.#doubted.has(track) && isExact(track))
    this.#repeatsLeft = Math.max(-1, this.#repeatsLeft - 1)
    if (open.some((track) => isUrgent(track) || this.#repeatsLeft >= 0)) this.ask()
  }

  #compare(track: DigestTrack, mark: DigestMark, from: ServerId): void {
    const { index, basis, isProven } = mark
    const own = track.digestAt(index)
    if (own === undefined) return
    const peer = track.peer(from)
    if (own === mark.digest) {
      peer.comparedIndex = Math.max(peer.comparedIndex, index)
      peer.matchedIndex = Math.max(peer.matchedIndex, index)
      peer.matchedBasis = basis
      if (index >= peer.differsAt) peer.differsAt = 0
      this.#count(track, isProven ? index : 0)
    } else if (basis === track.basis || basis === peer.matchedBasis) this.#differ(track, mark, from)
  }

  #differ(track: DigestTrack, { index, isProven }: DigestMark, from: ServerId): void {
    const { isHeld, now, differs, outvoted, changed } = this.#parts
    if (isHeld()) return
    const [subject, peer] = [track.subject as Subject, track.peer(from)]
    // The states have become equal again since then.
    if (index < peer.matchedIndex && subject.kind !== 'running') return
    const isNew = peer.differsAt === 0
    peer.comparedIndex = index
    peer.matchedIndex = Math.min(peer.matchedIndex, index - 1)
    if (isNew) peer.differsAt = index
    if (isNew) peer.differsSince = now()
    if (index > track.agreedIndex) this.#doubted.add(track)
    if (isProven && index > track.agreedIndex && isExact(track)) outvoted(subject, index, from)
    // The other server may need this one's proof.
    if (isNew || (!isProven && index <= track.agreedIndex)) this.#replyTo(from)
    if (!isNew) return
    differs(subject, index, from)
    changed()
    this.ask()
  }

  /** Advances the agreement of a track, to at least `provenIndex`. */
  #count(track: DigestTrack, provenIndex: LogIndex = 0): void {
    const { id, configuration } = this.#parts.state
    const index = Math.max(provenIndex, track.matchedByQuorum(configuration, id))
    if (index <= track.agreedIndex) return
    track.agreedIndex = index
    if (this.#doubted.delete(track)) {
      for (const [peer, { differsAt }] of track.peers) if (differsAt > 0) this.#replyTo(peer)
      this.#updateDisputes()
    }
    this.#parts.changed()
  }

  #updateDisputes(): void {
    const { state, now, changed } = this.#parts
    const disputes = new Map<string, readonly ServerId[]>()
    for (const track of [...this.#tracks.values()].filter(isExact)) {
      const against = track.votersAgainst(state.configuration)
      const isOld = (id: ServerId): boolean => now() >= track.peer(id).differsSince + disputeAfterMs
      if (against.some(isOld)) disputes.set((track.subject as Subject).name, against)
    }
    const hasChanged = [...disputes.keys()].join('/') !== [...this.disputes.keys()].join('/')
    const wasEmpty = this.disputes.size === 0
    this.disputes = disputes
    if (hasChanged || wasEmpty !== (disputes.size === 0)) changed()
  }

  /** A copy becomes a state of its own when all voters have matched it. */
  #confirmCopy(own: readonly DigestTrack[]): void {
    const { id, configuration } = this.#parts.state
    const exact = own.filter(isExact)
    const matches = (voter: ServerId): boolean =>
      voter === id ||
      (exact.some(({ peers }) => peers.get(voter)?.matchedIndex) &&
        !exact.some(({ peers }) => peers.get(voter)?.differsAt))
    if (this.#origins.has(id) && votersOf(configuration).every(matches)) this.#origins.delete(id)
  }

  #replyTo(id: ServerId): void {
    this.#askers.add(id)
    this.#sendSoon()
  }

  #sendSoon(): void {
    if (this.#isSendScheduled) return
    this.#isSendScheduled = true
    this.#parts.soon(() => {
      this.#isSendScheduled = false
      if (!this.#parts.isHeld()) this.#send()
    })
  }

  #send(): void {
    const { state, send } = this.#parts
    const origin = this.#origins.get(state.id) ?? null
    const isQuestion = this.#wantsToAsk
    const receivers = isQuestion ? serversOf(state.configuration) : [...this.#askers]
    for (const id of receivers) {
      if (id === state.id) continue
      send(id, { marks: this.#marksFor(id), isQuestion, isComplete: true, origin })
      if (!this.#isBehind(id)) this.#askers.delete(id)
    }
    const leaderId = leaderIdOf(state)
    const lacksMarks = leaderId !== null && leaderId !== state.id && !receivers.includes(leaderId)
    if (lacksMarks && this.#unsent.size > 0) {
      const marks = [...this.#unsent].flatMap((track) => markOf(track, track.lastIndex, false))
      send(leaderId, { marks, isQuestion: false, isComplete: false, origin })
    }
    this.#wantsToAsk = false
    this.#unsent.clear()
  }

  /** Whether a server has sent a running digest that this one has not reached. */
  #isBehind(id: ServerId): boolean {
    return [...this.#tracks.values()].some(({ subject, peers }) => {
      return subject?.kind === 'running' && (peers.get(id)?.pending.length ?? 0) > 0
    })
  }

  /** Returns, for each track: the proven digest, the one that the server has sent, and the last. */
  #marksFor(id: ServerId): DigestMark[] {
    return [...this.#tracks.values()].flatMap((track) => {
      const proven = this.#isProven(track) ? track.agreedIndex : 0
      const indexes = new Set([proven, track.peers.get(id)?.comparedIndex ?? 0, track.lastIndex])
      return [...indexes].flatMap((index) => markOf(track, index, index === proven))
    })
  }

  #isProven({ agreedIndex, peers }: DigestTrack): boolean {
    const { id, configuration } = this.#parts.state
    const byOrigin = new Map<ServerId, ServerId>()
    for (const voter of votersOf(configuration)) {
      const hasMatched = voter === id || (peers.get(voter)?.matchedIndex ?? 0) >= agreedIndex
      if (hasMatched) byOrigin.set(this.#origins.get(voter) ?? voter, voter)
    }
    return agreedIndex > 0 && hasQuorum(configuration, new Set(byOrigin.values()))
  }
}

function isExact({ subject }: DigestTrack): boolean {
  return subject?.kind === 'running' || subject?.kind === 'state'
}

function markOf(track: DigestTrack, index: LogIndex, isProven: boolean): DigestMark[] {
  const { subject, basis } = track
  const digest = track.digestAt(index)
  if (subject === null || digest === undefined) return []
  return [{ key: subject.key, index, digest, basis, isProven }]
}
