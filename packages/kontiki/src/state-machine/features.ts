/**
 * The features of a state machine: its commands, its queries, and the version of its rules. While a
 * new program is rolled out, the servers have different features. Each server uses only those that
 * the log has activated, so all servers compute the same. The leader activates new features as soon
 * as all members have them.
 */
import type { Steps } from '../base/steps.ts'
import { LocalFailure } from './state-machine.ts'

export interface Features {
  /** The version of the rules, from 1. */
  readonly version: number
  /** The names of the commands and queries, for example `commands.take`. */
  readonly names: readonly string[]
}

/** Encoded initial states: that of a machine by the name '', and those of its guests by theirs. */
export type InitialStates = Readonly<Record<string, string>>

/** The content of an entry that activates features. */
export interface Activation extends Features {
  readonly initialStates?: InitialStates
}

/** The part that a machine takes in its activations. */
export interface ActivationHooks {
  /** Returns the initial states of the machines whose programs have inactive features. */
  initialStates(): InitialStates
  /** Returns a trial for each machine that the activation would migrate. */
  trials(activation: Activation): readonly MigrationTrial[]
  /** Called at an entry that has activated new features. An exception stops the server. */
  activated(previous: Features | null, states: InitialStates): void
}

/** A test of the migrations that an activation would run on one machine. */
export interface MigrationTrial {
  /** The machine's name beside the store, or ''. */
  readonly machine: string
  /** Migrates a copy of the present state. Returns the problem; null if there is none. */
  run(): Steps<string | null>
  /** Returns the activation without this machine; null if nothing is left. */
  withhold(activation: Activation): Activation | null
  /** Reports that the leader withholds the machine because of a problem. */
  report(problem: string): void
}

/** The features of one server. */
export interface FeatureStatus {
  /** Those of the server's program. */
  readonly known: Features
  /** Those that the cluster uses, as far as this server has applied the log; null at first. */
  readonly active: Features | null
  /** During a deploy: the initial states of the server's program, which the leader may need. */
  readonly initialStates?: InitialStates
  /**
   * Present while the program has inactive migrations: those that fail on the server's state, or
   * null until the server has tried them. `machine` is the name beside the store, or ''.
   */
  readonly failedMigrations?:
    | readonly { readonly machine: string; readonly problem: string }[]
    | null
}

/**
 * Thrown by a server whose program lacks active features. It stops the server, which continues when
 * it is started with a newer program.
 */
export class ProgramOutdated extends LocalFailure {
  static override readonly brand: string = 'kontiki.ProgramOutdated'
  override readonly code: string = 'PROGRAM_OUTDATED'
  override readonly name: string = 'ProgramOutdated'
}

/** The features of a state machine, and which of them are active. */
export class ActiveFeatures implements FeatureStatus {
  known: Features
  #active: Features | null = null
  #names: ReadonlySet<string> = new Set()
  readonly #unwanted: Set<string>
  /** Called when a feature is first wanted. */
  onWanted: () => void = () => {}
  /** Called when the server should take a snapshot, so that it never replays its log so far. */
  onSnapshotWanted: () => void = () => {}
  hooks: ActivationHooks | null = null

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

  /** As plain data. */
  get status(): FeatureStatus {
    const initialStates = this.hooks?.initialStates() ?? {}
    const status = { known: this.known, active: this.#active }
    return Object.keys(initialStates).length === 0 ? status : { ...status, initialStates }
  }

  /** Returns the entry that this server should add as leader; see {@link featuresToActivate}. */
  nextActivation(others: readonly (FeatureStatus | null)[]): Activation | null {
    const found = featuresToActivate(this.offered, others)
    if (found === null || this.hooks === null) return found
    const initialStates = oldestStates([this.status, ...others.filter((one) => one !== null)])
    return { ...found, initialStates }
  }

  /** Adds features of the program. Call it before the first entry. */
  add(names: readonly string[]): void {
    this.known = unionOf(this.known, { version: 1, names })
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
  activate({ initialStates = {}, ...features }: Activation): void {
    const previous = this.#active
    this.restore(previous === null ? features : unionOf(previous, features))
    if (!includesFeatures(previous, features)) this.hooks?.activated(previous, initialStates)
  }

  /** Replaces the active features by those of a snapshot. */
  restore(active: Features | null): void {
    const missing = active === null ? [] : neededFeatures(this.known, active)
    if (missing.length > 0) throw outdated(missing)
    this.#active = active
    this.#names = new Set(active?.names)
  }
}

const queryPattern = /^(machines\.[\w-]+\.)?queries\./

/**
 * Returns the active features for lack of which a program cannot run. Queries are not among them,
 * because neither the log nor the state depends on a query.
 */
export function neededFeatures(known: Features, active: Features): string[] {
  const missing = active.names.filter((name) => !hasName(known, name) && !queryPattern.test(name))
  return known.version < active.version ? [`version ${active.version}`, ...missing] : missing
}

function outdated(missing: readonly string[]): ProgramOutdated {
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
  return includesFeatures(active, common) ? null : common
}

/**
 * Returns the initial state of each machine in the oldest program, whose version is the one that
 * becomes active. A machine is left out if a member has no state for it: that member has nothing
 * new for this machine, or runs a release that cannot read initial states.
 */
function oldestStates(members: readonly FeatureStatus[]): InitialStates {
  const states = Object.keys(members[0]?.initialStates ?? {}).flatMap((name) => {
    const programs = members.flatMap(({ known, initialStates }) => {
      const features = name === '' ? known : featuresOfGuest(name, known)
      const state = initialStates?.[name]
      return features === null || typeof state !== 'string' ? [] : [{ ...features, state }]
    })
    programs.sort(
      (one, other) => one.version - other.version || one.names.length - other.names.length,
    )
    return programs.length < members.length ? [] : [[name, programs[0]?.state]]
  })
  return Object.fromEntries(states)
}

/** Returns the status of the first program, reduced to the features that all programs have. */
export function commonStatus(
  first: FeatureStatus,
  others: readonly FeatureStatus[],
): FeatureStatus {
  const known = others.map((one) => one.known).reduce(commonOf, first.known)
  const initialStates = oldestStates([first, ...others])
  const status = { known, active: first.active }
  return Object.keys(initialStates).length === 0 ? status : { ...status, initialStates }
}

/** Whether `features` has all of `others`. */
export function includesFeatures(features: Features | null, others: Features): boolean {
  if (features === null) return false
  return features.version >= others.version && others.names.every((name) => hasName(features, name))
}

function commonOf(one: Features, other: Features): Features {
  const all = [...new Set([...one.names, ...other.names])]
  const names = all.filter((name) => hasName(one, name) && hasName(other, name))
  return { version: Math.min(one.version, other.version), names }
}

function unionOf(one: Features, other: Features): Features {
  const all = [...new Set([...one.names, ...other.names])].sort()
  const names = all.filter((name) => !all.some((later) => supersedes(later, name)))
  return { version: Math.max(one.version, other.version), names }
}

/*
 * The features of a machine that runs beside another, as names of that one: `machines.seats@2` for
 * its version, and `machines.seats.commands.take` for each of its own names.
 */

const versionPattern = /^(machines\.[\w-]+)@(\d+)$/

function hasName({ names }: Features, name: string): boolean {
  return names.includes(name) || names.some((later) => supersedes(later, name))
}

/** Whether both name a version of the same guest, and the first is higher. */
function supersedes(later: string, name: string): boolean {
  const [one, other] = [versionPattern.exec(later), versionPattern.exec(name)]
  return one !== null && one[1] === other?.[1] && Number(one[2]) > Number(other?.[2])
}

/** Returns the names by which its host has the features of a guest. */
export function guestFeatures(guest: string, { version, names }: Features): string[] {
  return [`machines.${guest}@${version}`, ...names.map((name) => `machines.${guest}.${name}`)]
}

/** Returns the features of a guest among those of its host; null if it has none. */
export function featuresOfGuest(guest: string, host: Features): Features | null {
  const after = (prefix: string): string[] => {
    return host.names.filter((one) => one.startsWith(prefix)).map((one) => one.slice(prefix.length))
  }
  const [version] = after(`machines.${guest}@`)
  if (version === undefined) return null
  return { version: Number(version), names: after(`machines.${guest}.`) }
}
