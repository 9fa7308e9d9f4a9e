/**
 * The features of a state machine: its commands, its queries, and the version of its rules. During
 * a rolling deploy, the servers have different features. Each server uses only those that the log
 * has activated, so all servers compute the same results. The leader activates new features once
 * all members have them. A program's new command or procedure is marked as unused until its first
 * use, so that a rollback to a program without it stays possible.
 */
import type { Steps } from '../../base/steps.ts'
import { LocalFailure } from './state-machine.ts'

export interface Features {
  /** The version of the rules, from 1. */
  readonly version: number
  /** The names of the commands and queries, for example `commands.take`. */
  readonly names: readonly string[]
}

/** Encoded initial states: the main state machine's under '', additional ones under their names. */
export type InitialStates = Readonly<Record<string, string>>

/** The content of an entry that activates features. */
export interface Activation extends Features {
  readonly initialStates?: InitialStates
}

/** The callbacks through which a state machine participates in its activations. */
export interface ActivationHooks {
  /** Returns the initial state of each state machine that has features that are not active yet. */
  initialStates(): InitialStates
  /** Returns a dry run for each state machine that the activation would migrate. */
  trials(activation: Activation): readonly MigrationTrial[]
  /** Called at an entry that has changed the active features. An exception stops the server. */
  activated(previous: Features | null, states: InitialStates): void
  /** Returns the long work before each activation entry. */
  beforeActivation(activation: Activation): Steps<void>
  /** Returns the long work after each activation entry. */
  afterActivation(index: number): Steps<void>
}

/** A dry run of the migrations that an activation would run on one state machine. */
export interface MigrationTrial {
  /** The name of an additional state machine, or ''. */
  readonly machine: string
  /** Migrates a copy of the current state. Returns the problem; null if there is none. */
  run(): Steps<string | null>
  /** Removes this state machine's features from the activation; null if nothing is left. */
  withhold(activation: Activation): Activation | null
  /** Reports that the leader does not activate this state machine, because its dry run failed. */
  report(problem: string): void
}

/** Describes the features of a program that are activated only when a request first uses them. */
export interface FeatureUse {
  /** Features, such as commands, that the log marks as unused until a request first uses them. */
  readonly additions: readonly string[]
  /** Returns the features that a client's request uses. Must be quick, and accept any bytes. */
  usedBy(request: Uint8Array, kind: 'command' | 'query'): readonly string[]
}

/** The name prefix of a feature that all members have, but that no request has used yet. */
export const unusedPrefix = 'unused.'

/** The features of one server. */
export interface FeatureStatus {
  /** The features that the server's program has. */
  readonly known: Features
  /** The features that the cluster uses, as of this server's last applied entry; null at first. */
  readonly active: Features | null
  /**
   * The names in `active` that no request has used, so that a rollback may remove them. May be
   * absent if there are none.
   */
  readonly unused?: readonly string[]
  /** During a deploy: the initial states of the server's program, which the leader may need. */
  readonly initialStates?: InitialStates
  /**
   * The migrations whose dry run has failed on this server; null before the dry run. Present only
   * while migrations are inactive. `machine` is the name of an additional state machine, or ''.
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
  #unusedNames: readonly string[] = []
  #areAllActive = false
  #lacking: readonly string[] | null = null
  readonly #unwanted: Set<string>
  /** Called when a setting asks for its feature. */
  onWanted: () => void = () => {}
  /** Requests a snapshot, because later programs could not replay the log up to this entry. */
  onSnapshotWanted: () => void = () => {}
  hooks: ActivationHooks | null = null
  use: FeatureUse | null = null
  /**
   * Returns Kontiki's own features that the previous release has too, for each active machine.
   * Every member that may participate has them, so the leader activates them without asking all.
   */
  established: (active: Features) => readonly string[] = () => []

  /** The features in `ofSettings` are activated only after a call of `want`. */
  constructor(known: Features, ofSettings: readonly string[] = []) {
    this.known = known
    this.#unwanted = new Set(ofSettings)
  }

  /** The features that this server offers as leader: all, except those of unset settings. */
  get offered(): FeatureStatus {
    const names = this.known.names.filter((name) => !this.#unwanted.has(name))
    return { known: { ...this.known, names }, active: this.#active && markAllUsed(this.#active) }
  }

  /** The `established` features that the log has not activated. Commands wait for them. */
  get lacking(): readonly string[] {
    if (this.#active === null) return []
    this.#lacking ??= this.established(this.#active).filter((name) => !this.has(name))
    return this.#lacking
  }

  /** Returns the features as plain data, for the status of the server. */
  get status(): FeatureStatus {
    const initialStates = this.hooks?.initialStates() ?? {}
    // During a deploy, report even an empty `unused`: without it, a leader marks nothing as unused.
    const showsUnused = this.#unusedNames.length > 0 || (this.use !== null && !this.#areAllActive)
    const active = this.#active && markAllUsed(this.#active)
    const status = { known: this.known, active, ...(showsUnused && { unused: this.#unusedNames }) }
    return Object.keys(initialStates).length === 0 ? status : { ...status, initialStates }
  }

  /** Returns the activation that this server should propose as leader; null if there is none. */
  nextActivation(others: readonly (FeatureStatus | null)[]): Activation | null {
    const found = featuresToActivate(this.offered, others)
    if (found === null || this.hooks === null) return found
    const initialStates = oldestInitialStates([
      this.status,
      ...others.filter((one) => one !== null),
    ])
    return { ...found, initialStates }
  }

  /** Adds features of the program. Call it before the first entry. */
  add(names: readonly string[]): void {
    this.#areAllActive = false
    this.known = unionOf(this.known, { version: 1, names })
  }

  want(name: string): void {
    if (this.#unwanted.delete(name)) this.onWanted()
  }

  /** Returns the features that a request needs, and that are not in use yet. */
  lackedBy(request: Uint8Array, kind: 'command' | 'query'): readonly string[] {
    if (this.use === null || this.#areAllActive) return []
    return this.use.usedBy(request, kind).filter((name) => !this.has(name))
  }

  get unused(): readonly string[] {
    return this.#unusedNames
  }

  /** The active features as snapshots store them: unused ones have `unusedPrefix`. */
  get active(): Features | null {
    return this.#active
  }

  has(name: string): boolean {
    return this.#names.has(name)
  }

  isChangedBy(features: Features): boolean {
    const next = mergeActivated(this.#active, features)
    return !includesFeatures(this.#active, next) || !includesFeatures(next, this.#active ?? next)
  }

  /** Activates features. The activation's list of unused features replaces the current one. */
  activate({ initialStates = {}, ...features }: Activation): void {
    const previous = this.#active
    const isChanged = this.isChangedBy(features)
    this.restore(mergeActivated(previous, features))
    if (isChanged) this.hooks?.activated(previous, initialStates)
  }

  /** Replaces the active features by those of a snapshot. */
  restore(active: Features | null): void {
    const missing = active === null ? [] : neededFeatures(this.known, active)
    if (missing.length > 0) throw outdatedError(missing)
    this.#active = active
    this.#names = new Set(active?.names)
    this.#lacking = null
    this.#unusedNames = namesAfterPrefix(unusedPrefix, active?.names ?? [])
    this.#areAllActive = includesFeatures(active, this.known)
  }
}

function mergeActivated(previous: Features | null, { version, names }: Features): Features {
  if (previous === null) return { version, names }
  // A feature that was used once stays used, even if this entry still lists it as unused.
  const fresh = names.filter((name) => !hasName(previous, withoutUnusedPrefix(name)))
  const used = previous.names.filter((name) => !name.startsWith(unusedPrefix))
  return unionOf({ ...previous, names: used }, { version, names: fresh })
}

/** Returns the features with `unusedPrefix` removed from their names, as clients see them. */
export function markAllUsed({ version, names }: Features): Features {
  return { version, names: names.map(withoutUnusedPrefix).sort() }
}

function withoutUnusedPrefix(name: string): string {
  return name.startsWith(unusedPrefix) ? name.slice(unusedPrefix.length) : name
}

/** Returns the rest of each name that begins with `prefix`. */
function namesAfterPrefix(prefix: string, names: readonly string[]): string[] {
  return names.filter((name) => name.startsWith(prefix)).map((name) => name.slice(prefix.length))
}

const optionalFeaturePattern = /^(unused|(machines\.[\w-]+\.)?queries)\./

/**
 * Returns the active features that a program lacks, and without which it cannot run. Queries and
 * unused features do not count, because neither the log nor the state depends on them.
 */
export function neededFeatures(known: Features, active: Features): string[] {
  const missing = active.names.filter(
    (name) => !hasName(known, name) && !optionalFeaturePattern.test(name),
  )
  return known.version < active.version ? [`version ${active.version}`, ...missing] : missing
}

/** Whether a program can run on the data of the server with this status. */
export function canRun(known: Features, { active, unused = [] }: FeatureStatus): boolean {
  return active === null || neededFeatures(known, active).every((name) => unused.includes(name))
}

function outdatedError(missing: readonly string[]): ProgramOutdated {
  return new ProgramOutdated(
    `this program does not have ${missing.join(', ')}, which the cluster uses: start this server ` +
      'with a newer program',
  )
}

/**
 * Returns the features that all members have, for the leader to activate. Returns null if none of
 * them is new, or if a member has not answered.
 *
 * The cluster's first activation does not wait for all answers, because no command was executed
 * before it.
 */
export function featuresToActivate(
  leader: FeatureStatus,
  others: readonly (FeatureStatus | null)[],
): Features | null {
  const { active } = leader
  const answers = others.filter((one) => one !== null)
  if (active !== null && answers.length < others.length) return null
  const common = answers.map(({ known }) => known).reduce(intersectionOf, leader.known)
  return includesFeatures(active, common) ? null : common
}

/**
 * For each state machine, returns the initial state of the oldest program among the members, since
 * that version becomes active. Omits a state machine if a member reports no state for it: that
 * member has no new features for it.
 */
function oldestInitialStates(members: readonly FeatureStatus[]): InitialStates {
  const states = Object.keys(members[0]?.initialStates ?? {}).flatMap((name) => {
    const programs = members.flatMap(({ known, initialStates }) => {
      const features = name === '' ? known : featuresOfMachine(name, known)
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
  const known = others.map((one) => one.known).reduce(intersectionOf, first.known)
  const initialStates = oldestInitialStates([first, ...others])
  const { active, unused } = first
  const showsUnused = unused && (unused.length > 0 || others.every((one) => one.unused))
  const status = { known, active, ...(showsUnused && { unused }) }
  return Object.keys(initialStates).length === 0 ? status : { ...status, initialStates }
}

/** Whether `features` has all of `others`. */
export function includesFeatures(features: Features | null, others: Features): boolean {
  if (features === null) return false
  return features.version >= others.version && others.names.every((name) => hasName(features, name))
}

function intersectionOf(one: Features, other: Features): Features {
  const all = [...new Set([...one.names, ...other.names])]
  const names = all.filter((name) => hasName(one, name) && hasName(other, name))
  return { version: Math.min(one.version, other.version), names }
}

export function unionOf(one: Features, other: Features): Features {
  const all = [...new Set([...one.names, ...other.names])].sort()
  const names = all.filter((name) => !isSuperseded(name, all))
  return { version: Math.max(one.version, other.version), names }
}

/*
 * The features of an additional state machine, as names of the store: `machines.seats@2` for
 * its version, and `machines.seats.commands.take` for each of its own names.
 */

const versionPattern = /^(machines\.[\w-]+)@(\d+)$/

interface NameIndex {
  readonly names: ReadonlySet<string>
  /** The highest version of each additional state machine, under `machines.NAME`. */
  readonly versions: ReadonlyMap<string, number>
}

/** Lists of names are compared with each other every second, and can have thousands of commands. */
const nameIndexes = new WeakMap<readonly string[], NameIndex>()

function nameIndexOf(names: readonly string[]): NameIndex {
  const known = nameIndexes.get(names)
  if (known !== undefined) return known
  const versions = new Map<string, number>()
  for (const name of names) {
    const [, machine, version] = versionPattern.exec(name) ?? []
    if (machine) versions.set(machine, Math.max(Number(version), versions.get(machine) ?? 0))
  }
  const index = { names: new Set(names), versions }
  nameIndexes.set(names, index)
  return index
}

export function hasName({ names }: Features, name: string): boolean {
  return nameIndexOf(names).names.has(name) || isSuperseded(name, names)
}

/** Whether the features of a store include an additional state machine. */
export function hasMachine({ names }: Features, machine: string): boolean {
  return nameIndexOf(names).versions.has(`machines.${machine}`)
}

/** Whether `name` is the version of a state machine, and `names` has a higher one. */
function isSuperseded(name: string, names: readonly string[]): boolean {
  const [, machine, version] = versionPattern.exec(name) ?? []
  return machine !== undefined && (nameIndexOf(names).versions.get(machine) ?? 0) > Number(version)
}

/** Returns the names under which the store lists the features of an additional state machine. */
export function qualifiedFeatures(machine: string, { version, names }: Features): string[] {
  return [`machines.${machine}@${version}`, ...names.map((name) => `machines.${machine}.${name}`)]
}

/** Returns an additional state machine's features among those of the store; null if it has none. */
export function featuresOfMachine(machine: string, host: Features): Features | null {
  const [version] = namesAfterPrefix(`machines.${machine}@`, host.names)
  if (version === undefined) return null
  const names = ['', unusedPrefix].flatMap((mark) => {
    return namesAfterPrefix(`${mark}machines.${machine}.`, host.names).map((name) => mark + name)
  })
  return { version: Number(version), names }
}
