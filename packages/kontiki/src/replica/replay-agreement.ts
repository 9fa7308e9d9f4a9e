/** Compares the replay records of the servers, and decides whether the members agree on one. */
import { hasQuorum, type LogIndex, type RaftState, type ServerId, votersOf } from '../raft/index.ts'
import type { ReplayRecord } from './replay-records.ts'
import { setBounded } from './state-digests.ts'

/**
 * If the members have ever disagreed, an agreement counts only after this many in a row. States
 * that contain `Date.now()` are sometimes equal by chance, but no replay reproduces them.
 */
const agreementsInRowMin = 16

export class ReplayAgreement {
  /** The records of all servers, also of this one, by index. */
  readonly reports: Map<LogIndex, Map<ServerId, ReplayRecord>> = new Map()
  /** The last index at which a majority has reported this server's record. */
  lastIndex: LogIndex = 0
  /** The last record that a replay or many agreements have confirmed. It outlasts a dissent. */
  provenIndex: LogIndex = 0
  readonly #state: RaftState
  readonly #onStatesDiffer: (key: number, where: string) => void
  /**
   * The servers whose disagreement casts doubt on an agreement; all before the first one. A later
   * member that has never agreed probably runs a changed program.
   */
  #trustedServers: Set<ServerId> | null = null
  #hasDisagreed = false
  #agreementsInRow = 0

  constructor(state: RaftState, onStatesDiffer: (key: number, where: string) => void) {
    this.#state = state
    this.#onStatesDiffer = onStatesDiffer
  }

  get isPossible(): boolean {
    return votersOf(this.#state.configuration).length > 1
  }

  /** Adds a server's record. Returns this server's record if the members now agree on it. */
  add(record: ReplayRecord, from: ServerId): ReplayRecord | 'dissent' | null {
    const { id, configuration } = this.#state
    const { index } = record
    const all = (this.reports.get(index) ?? new Map<ServerId, ReplayRecord>()).set(from, record)
    setBounded(this.reports, index, all)
    const own = all.get(id)
    if (own === undefined) return null
    const agreeing = new Set<ServerId>()
    for (const [server, { results, states }] of all) {
      const common = [...own.states.keys()].filter((key) => states.has(key))
      const differing = common.filter((key) => states.get(key) !== own.states.get(key))
      for (const key of differing) {
        this.#onStatesDiffer(key, `on ${id} and ${server} differ after entry ${index}`)
      }
      if (results === own.results && differing.length === 0) {
        if (common.length === own.states.size) agreeing.add(server)
        this.#trustedServers?.add(server)
      } else if (this.#trustedServers?.has(server) ?? true) {
        this.#hasDisagreed = true
        this.#agreementsInRow = 0
        return 'dissent'
      }
    }
    if (index <= this.lastIndex || !this.isPossible) return null
    if (!hasQuorum(configuration, agreeing)) return null
    this.lastIndex = index
    this.#trustedServers ??= new Set(votersOf(configuration))
    if (++this.#agreementsInRow >= agreementsInRowMin) this.provenIndex = index
    else if (this.#hasDisagreed) return null
    const agreed = { ...own, isAgreed: true }
    all.set(id, agreed)
    return agreed
  }
}
