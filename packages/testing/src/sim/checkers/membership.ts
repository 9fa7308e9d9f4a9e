/**
 * Checks membership changes (§4.1). A leader may append a configuration only after the previous
 * configuration and an entry of the leader's own term are committed. Every quorum of the old
 * configuration must overlap every quorum of the new one.
 */
import {
  type Configuration,
  decodeConfiguration,
  describeConfiguration,
  type Entry,
  type Leader,
  type LogIndex,
  type ServerId,
} from 'kontiki/internal/consensus/raft/index.js'
import type { CommittedLedger, LogView } from './figure-3-2.ts'
import { checking, InvariantError } from './invariant-error.ts'

/** All configurations that any leader has appended, whether or not they were committed. */
export class AppendedConfigurations {
  readonly #entries: Map<string, Entry> = new Map()

  /** Adds a configuration that was found in a log, unless it is already known. */
  add(entry: Entry): void {
    this.#entries.set(`${entry.index}@${entry.term}`, entry)
  }

  /** The newest committed configuration; null if there is none. */
  committed(ledger: CommittedLedger): Configuration | null {
    const entry = this.#newestCommitted(ledger)
    return entry === null ? null : configurationIn(entry)
  }

  /** Returns the configurations after the newest committed one, which may still be committed. */
  open(ledger: CommittedLedger): Configuration[] {
    const index = this.#newestCommitted(ledger)?.index ?? 0
    return [...this.#entries.values()].filter((entry) => entry.index > index).map(configurationIn)
  }

  #newestCommitted(ledger: CommittedLedger): Entry | null {
    const committed = [...this.#entries.values()].filter((entry) => isCommitted(entry, ledger))
    return committed.sort((a, b) => b.index - a.index)[0] ?? null
  }
}

function configurationIn({ command }: Entry): Configuration {
  return decodeConfiguration(command) as Configuration
}

export class ConfigurationTracker {
  readonly #id: ServerId
  /** The cluster's initial configuration. */
  readonly #bootstrap: Configuration
  #logged: { readonly entry: Entry; readonly configuration: Configuration }[] = []

  constructor(id: ServerId, bootstrap: Configuration) {
    this.#id = id
    this.#bootstrap = bootstrap
  }

  /** The configuration in effect if the log ends at `index`. */
  asOf(index: LogIndex): Configuration {
    return (
      this.#logged.findLast((one) => one.entry.index <= index)?.configuration ?? this.#bootstrap
    )
  }

  get newest(): Configuration {
    return this.asOf(Infinity)
  }

  /**
   * Updates the list after the log has changed from `from` on. Returns the new configuration
   * entries.
   */
  logChanged(log: LogView, from: LogIndex): readonly Entry[] {
    this.#logged = this.#logged.filter(({ entry }) => entry.index < from)
    const added: Entry[] = []
    for (let index = from; index <= log.lastIndex; index++) {
      const entry = log.entryAt(index)
      if (entry.kind !== 'configuration') continue
      const configuration = decodeConfiguration(entry.command)
      if (configuration === null) this.#fail(`holds no configuration at ${index}`)
      this.#logged.push({ entry, configuration })
      added.push(entry)
    }
    return added
  }

  /**
   * Checks a configuration that the leader has appended. `ledger` has the entries committed so far.
   */
  appended(entry: Entry, leader: Leader, ledger: CommittedLedger): void {
    const [old, configuration] = [this.asOf(entry.index - 1), this.asOf(entry.index)]
    const before = this.#logged.findLast((one) => one.entry.index < entry.index)?.entry
    const place = `at ${entry.index}@${entry.term}`
    if (
      checking('configurations overlap') &&
      before !== undefined &&
      !isCommitted(before, ledger)
    ) {
      this.#fail(`appends a configuration ${place} before the one at ${before.index} is committed`)
    }
    if (ledger.lastIndex < leader.firstIndexOfTerm) {
      this.#fail(`appends a configuration ${place} before it has committed an entry of its term`)
    }
    const apart = disjointQuorums(old, configuration)
    if (apart === null) return
    const [some, others] = apart.map((ids) => ids.join(' '))
    this.#fail(
      `goes from ${describeConfiguration(old)} to ` +
        `${describeConfiguration(configuration)} ${place}, so that ${some} and ${others} ` +
        'are majorities without a common server',
    )
  }

  #fail(what: string): never {
    throw new InvariantError('configurations overlap', `${this.#id} ${what}`)
  }
}

function isCommitted(entry: Entry, ledger: CommittedLedger): boolean {
  return entry.index <= ledger.lastIndex && ledger.at(entry.index).entry.term === entry.term
}

// Computes quorums without the core's code, so that it can find bugs there. Slow but simple.

/** Whether the servers include more than half of each group of voters. */
export function isQuorum(
  { voters, votersOld }: Configuration,
  servers: ReadonlySet<ServerId>,
): boolean {
  return [voters, votersOld ?? voters].every((group) => {
    const there = group.filter((id) => servers.has(id))
    return 2 * there.length > group.length
  })
}

/**
 * Finds one quorum of each configuration such that the two have no server in common; null if there
 * are none (§4.3).
 */
export function disjointQuorums(
  a: Configuration,
  b: Configuration,
): readonly [readonly ServerId[], readonly ServerId[]] | null {
  const groups = [a.voters, a.votersOld ?? [], b.voters, b.votersOld ?? []]
  const all = [...new Set(groups.flat())]
  for (let chosen = 0; chosen < 2 ** all.length; chosen++) {
    const some = all.filter((_, i) => (chosen & (1 << i)) !== 0)
    const others = all.filter((_, i) => (chosen & (1 << i)) === 0)
    if (isQuorum(a, new Set(some)) && isQuorum(b, new Set(others))) return [some, others]
  }
  return null
}
