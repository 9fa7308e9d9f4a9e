/** Compares the replay records of the servers, and decides whether the members agree on one. */
import { hasQuorum, type LogIndex, type RaftState, type ServerId, votersOf } from '../raft/index.ts'
import type { ReplayRecord } from './replay-records.ts'
import { setBounded } from './state-digests.ts'

/**
 * If this server has ever been outvoted, an agreement counts only after this many in a row. States
 * that contain a time are sometimes equal by chance, but no replay reproduces them.
 */
const agreementsInRowMin = 16

const programCause = 'a rule differs, or is not deterministic'
const runtimeCause = 'their runtimes, such as two versions of Node.js, compute different results'

export class ReplayAgreement {
  /** The records of all servers, also of this one, by index. */
  readonly reports: Map<LogIndex, Map<ServerId, ReplayRecord>> = new Map()
  /** The last index at which a majority has reported this server's record. */
  lastIndex: LogIndex = 0
  /** The last record that a replay or many agreements have confirmed. It stays agreed for good. */
  provenIndex: LogIndex = 0
  readonly #state: RaftState
  readonly #onStatesDiffer: (key: number, difference: string) => void
  #wasOutvoted = false
  #agreementsInRow = 0

  constructor(state: RaftState, onStatesDiffer: (key: number, difference: string) => void) {
    this.#state = state
    this.#onStatesDiffer = onStatesDiffer
  }

  get isPossible(): boolean {
    return votersOf(this.#state.configuration).length > 1
  }

  get isSoleVoter(): boolean {
    return !this.isPossible && votersOf(this.#state.configuration).includes(this.#state.id)
  }

  /**
   * Returns the voters whose binding records rule out a majority for this server's state of one
   * state machine; none if a majority may have that state. Of two voters that differ, neither has
   * a majority. That counts only if both records are binding, so that no older difference does.
   */
  votersAgainst(index: LogIndex, key: number): ServerId[] {
    const { id, configuration } = this.#state
    const all = this.reports.get(index)
    const own = all?.get(id)?.states.get(key)
    if (own === undefined) return []
    const voters = votersOf(configuration)
    const against = voters.filter((voter) => {
      const record = all?.get(voter)
      return record?.isBinding === true && (record.states.get(key) ?? own) !== own
    })
    const isBindingPair = voters.length === 2 && all?.get(id)?.isBinding === true
    if (against.length === 1 && voters.includes(id) && !isBindingPair) return []
    const rest = new Set(voters.filter((voter) => !against.includes(voter)))
    return hasQuorum(configuration, rest) ? [] : against
  }

  /**
   * Adds a server's record. Returns this server's record if a majority now agrees on it, and
   * `outvoted` if too many voters differ for that. A mere minority may run a changed program.
   */
  add(record: ReplayRecord, from: ServerId): ReplayRecord | 'outvoted' | null {
    const { id, configuration } = this.#state
    const { index } = record
    const all = (this.reports.get(index) ?? new Map<ServerId, ReplayRecord>()).set(from, record)
    setBounded(this.reports, index, all)
    const own = all.get(id)
    if (own === undefined) return null
    const agreeing = new Set<ServerId>()
    const mayAgree = new Set(votersOf(configuration))
    for (const [server, { results, states, runtime }] of all) {
      const common = [...own.states.keys()].filter((key) => states.has(key))
      const differing = common.filter((key) => states.get(key) !== own.states.get(key))
      for (const key of differing) {
        const cause = runtime === own.runtime ? programCause : `${runtimeCause}, or ${programCause}`
        this.#onStatesDiffer(key, `on ${id} and ${server} differ after entry ${index}: ${cause}`)
      }
      if (results === own.results && differing.length === 0) {
        if (common.length === own.states.size) agreeing.add(server)
      } else {
        mayAgree.delete(server)
        this.#agreementsInRow = 0
      }
    }
    if (this.isPossible && !hasQuorum(configuration, mayAgree)) {
      this.#wasOutvoted = true
      return 'outvoted'
    }
    if (index <= this.lastIndex || !this.isPossible) return null
    if (!hasQuorum(configuration, agreeing)) return null
    this.lastIndex = index
    if (++this.#agreementsInRow >= agreementsInRowMin) this.provenIndex = index
    else if (this.#wasOutvoted) return null
    const agreed = { ...own, isAgreed: true }
    all.set(id, agreed)
    return agreed
  }
}
