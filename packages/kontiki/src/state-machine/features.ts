/**
 * The features of a state machine: its commands, its queries, and the version of its rules. While a
 * new program is rolled out, the servers have different features. Each server uses only those that
 * the log has activated, so all servers compute the same. The leader activates new features as soon
 * as all members have them.
 */
import { LocalFailure } from './state-machine.ts'

export interface Features {
  /** The version of the rules, from 1. */
  readonly version: number
  /** The names of the commands and queries, for example `commands.take`. */
  readonly names: readonly string[]
}

/** The features of one server. */
export interface FeatureStatus {
  /** Those of the server's program. */
  readonly known: Features
  /** Those that the cluster uses, as far as this server has applied the log; null at first. */
  readonly active: Features | null
}

/**
 * Thrown by a server whose program lacks active features. It stops the server, which continues when
 * it is started with a newer program.
 */
export class ProgramOutdated extends LocalFailure {
  override readonly code: string = 'PROGRAM_OUTDATED'
  override readonly name: string = 'ProgramOutdated'
}

/** The features of a state machine, and which of them are active. */
export class ActiveFeatures implements FeatureStatus {
  readonly known: Features
  #active: Features | null = null
  #names: ReadonlySet<string> = new Set()
  readonly #unwanted: Set<string>
  /** Called when a feature is first wanted. */
  onWanted: () => void = () => {}

  /**
   * The features in `onDemand` are activated only when they are wanted. A cluster that does not use
   * them can return to an older program.
   */
  constructor(known: Features, onDemand: readonly string[] = []) {
    this.known = known
    this.#unwanted = new Set(onDemand)
  }

  /** The features that this server activates as leader. */
  get offered(): FeatureStatus {
    const names = this.known.names.filter((name) => !this.#unwanted.has(name))
    return { known: { ...this.known, names }, active: this.#active }
  }

  want(name: string): void {
    if (this.#unwanted.delete(name)) this.onWanted()
  }

  get active(): Features | null {
    return this.#active
  }

  has(name: string): boolean {
    return this.#names.has(name)
  }

  /** Activates features, in addition to those that are active already. */
  activate(features: Features): void {
    this.restore(this.#active === null ? features : unionOf(this.#active, features))
  }

  /** Replaces the active features by those of a snapshot. */
  restore(active: Features | null): void {
    if (active !== null && !includes(this.known, active)) throw outdated(this.known, active)
    this.#active = active
    this.#names = new Set(active?.names)
  }
}

function outdated(known: Features, active: Features): ProgramOutdated {
  const missing = active.names.filter((name) => !known.names.includes(name))
  if (known.version < active.version) missing.unshift(`version ${active.version}`)
  return new ProgramOutdated(
    `this program does not have ${missing.join(', ')}, which the cluster uses: start this server ` +
      'with a newer program',
  )
}

/**
 * Returns the features that the leader should activate: those of all members. Returns null if there
 * are no new ones, or if a member has not answered.
 *
 * A member that does not answer does not delay the first activation, because nothing was executed
 * before it.
 */
export function featuresToActivate(
  leader: FeatureStatus,
  others: readonly (FeatureStatus | null)[],
): Features | null {
  const { active } = leader
  const answers = others.filter((one) => one !== null)
  if (active !== null && answers.length < others.length) return null
  const common = answers.map(({ known }) => known).reduce(commonOf, leader.known)
  return active !== null && includes(active, common) ? null : common
}

function includes(features: Features, others: Features): boolean {
  const { version, names } = features
  return version >= others.version && others.names.every((name) => names.includes(name))
}

function commonOf(one: Features, other: Features): Features {
  const names = one.names.filter((name) => other.names.includes(name))
  return { version: Math.min(one.version, other.version), names }
}

function unionOf(one: Features, other: Features): Features {
  const names = [...new Set([...one.names, ...other.names])].sort()
  return { version: Math.max(one.version, other.version), names }
}
