/**
 * Checks ALPO servers with the same checkers as Raft: the guarantees of Figure 3.2, and one vote
 * per term in the messages. What ALPO does not promise at all is not checked, such as a saved term
 * or a matchIndex. A violation is reported instead of thrown, so that a scenario can go on and show
 * the consequences.
 */
import {
  CheckedState,
  CommittedLedger,
  checkLeaderAppendOnly,
  checkLogMatching,
  ElectionSafety,
  InvariantError,
  KnownEntries,
  LeaderCompleteness,
  StateMachineSafety,
  VoteLedger,
} from '@kontiki/testing/internal/sim/portable.js'
import type { Entry, ServerId } from 'kontiki/internal/consensus/raft/index.js'
import type { AlpoState, Message } from '../alpo/index.ts'

/** The checkers' view of a server. */
export interface AlpoView {
  readonly id: ServerId
  /** Null while the server is down. Each restart creates a new state. */
  readonly state: AlpoState | null
  /** The entries on its disk. */
  readonly saved: readonly Entry[]
}

/** What was last seen of a server's process. */
interface Watched {
  readonly view: AlpoView
  readonly state: AlpoState | null
  readonly seen: CheckedState
  role: AlpoState['role'] | null
  currentTerm: number
  fullyReplicated: number
}

function beginOf(view: AlpoView): Watched {
  const { id, state } = view
  return { view, state, seen: new CheckedState(id), role: null, currentTerm: 0, fullyReplicated: 0 }
}

export class AlpoCheckers {
  readonly #servers = new Map<ServerId, Watched>()
  readonly #report: (error: InvariantError) => void
  readonly #votes = new VoteLedger()
  readonly #known = new KnownEntries()
  readonly #stateMachines = new StateMachineSafety()
  /** Ids of the entries that any server has applied. */
  readonly #applied = new Set<number>()
  /** Ids of the entries that a server has counted as committed in a later term than their own. */
  readonly #countedLate = new Set<number>()
  /** The first id at which two servers have applied different entries. */
  #conflictAt: number | null = null
  readonly ledger: CommittedLedger = new CommittedLedger()
  readonly elections: ElectionSafety = new ElectionSafety()
  readonly #completeness = new LeaderCompleteness(this.#known, this.ledger, this.elections)

  constructor(views: readonly AlpoView[], report: (error: InvariantError) => void) {
    this.#report = report
    for (const view of views) this.#servers.set(view.id, beginOf(view))
  }

  /** Checks a message when it is sent, whether or not it arrives. */
  sent(message: Message): void {
    const { kind, from, to, senderTerm } = message
    if (kind === 'requestVote') {
      this.#check(() => this.#votes.vote(from, senderTerm, from))
    } else if (kind === 'requestVoteAnswer' && message.granted) {
      this.#check(() => this.#votes.vote(from, senderTerm, to))
    }
  }

  /** Checks an entry that the server applies to its state machine. */
  applied(id: ServerId, entry: Entry): void {
    const { seen, state: counter } = this.#watched(id)
    const { index } = entry
    const isSame = this.#check(() => this.#stateMachines.applied(id, seen.applied, entry))
    if (!isSame) this.#conflictAt ??= index
    if (counter !== null && entry.term < counter.currentTerm) this.#countedLate.add(index)
    if (!this.#applied.has(index)) this.#check(() => this.#requireMajority(id, entry))
    this.#applied.add(index)
  }

  /** Checks a server after an event that changed only this server. */
  afterEvent(id: ServerId): void {
    const watched = this.#watched(id)
    const { state } = watched
    if (state === null) return
    this.#check(() => neverBackwards(watched, state))
    this.#look(watched, state)
    if (state.role.kind === 'leader' && state.role !== watched.role) this.#elected(state)
    watched.role = state.role
    this.#committed(watched, state)
  }

  /** Whether the lost committed entry was counted in a later term than its own. */
  get hasLostOldEntry(): boolean {
    if (this.#conflictAt !== null) return this.#countedLate.has(this.#conflictAt)
    // Otherwise it is the first committed entry that the newest leader lacks.
    const last = this.elections.all.at(-1)
    if (last === undefined) return false
    for (let index = 1; index <= this.ledger.lastIndex; index++) {
      const { entry, commitTerm } = this.ledger.at(index)
      if (commitTerm >= last.term) continue
      if (this.#known.isIn(index, entry.term, last.lastIndex, last.lastTerm)) continue
      return entry.term < commitTerm
    }
    return false
  }

  #look(watched: Watched, state: AlpoState): void {
    const { seen, role } = watched
    const { log } = state
    const change = seen.diffLog(log)
    if (change === null) return
    const leader = state.role.kind === 'leader' && state.role === role ? role : null
    const { id } = seen
    const { currentTerm } = state
    this.#check(() => checkLeaderAppendOnly({ id, currentTerm }, leader, change))
    for (const entry of change.removed)
      this.#check(() => this.ledger.removed(id, entry, log, change.from))
    this.#check(() => checkLogMatching(this.#known, seen, log, change))
  }

  #elected({ serverId, currentTerm, log }: AlpoState): void {
    const { lastIndex, lastTerm } = log
    const election = { term: currentTerm, leaderId: serverId, lastIndex, lastTerm }
    this.#check(() => this.elections.elected(election))
    this.#check(() => this.#completeness.elected(election))
  }

  #committed(watched: Watched, state: AlpoState): void {
    const { id } = watched.seen
    const { log } = state
    for (let index = watched.fullyReplicated + 1; index <= state.fullyReplicated; index++) {
      // A committed entry may have been removed again within the same event.
      if (!log.has(index)) break
      const entry = log.entryAt(index)
      this.#check(() => {
        if (this.ledger.commit(id, entry, state.currentTerm)) {
          this.#completeness.committed(state.currentTerm)
        }
      })
    }
    watched.fullyReplicated = state.fullyReplicated
  }

  /**
   * Checks that a majority has the entry on disk. This is done when it is first applied, because a
   * later leader may remove it from some servers.
   */
  #requireMajority(id: ServerId, { index, term }: Entry): void {
    const holders: ServerId[] = []
    for (const [server, { view }] of this.#servers) {
      if (view.saved[index - 1]?.term === term) holders.push(server)
    }
    if (2 * holders.length > this.#servers.size) return
    const where = holders.length === 0 ? 'on no disk' : `on disk only on ${holders.join(', ')}`
    throw new InvariantError(
      'committed on a majority',
      `${id} regards ${index}@${term} as committed, but it is ${where}`,
    )
  }

  /** Runs a check and reports a violation. Returns whether the check passed. */
  #check(check: () => void): boolean {
    try {
      check()
      return true
    } catch (error) {
      if (!(error instanceof InvariantError)) throw error
      this.#report(error)
      return false
    }
  }

  #watched(id: ServerId): Watched {
    const watched = this.#servers.get(id)
    if (watched === undefined) throw new Error(`${id} is not a server of this cluster`)
    const { view } = watched
    if (watched.state === view.state) return watched
    const begun = beginOf(view)
    this.#servers.set(id, begun)
    return begun
  }
}

/**
 * Checks that term and fullyReplicated never go back while a server runs. In ALPO, a restart may
 * set the term back by design.
 */
function neverBackwards(watched: Watched, state: AlpoState): void {
  for (const what of ['currentTerm', 'fullyReplicated'] as const) {
    if (state[what] >= watched[what]) continue
    throw new InvariantError(
      'never backwards',
      `${what} of ${watched.seen.id} went from ${watched[what]} to ${state[what]}`,
    )
  }
  watched.currentTerm = state.currentTerm
}
