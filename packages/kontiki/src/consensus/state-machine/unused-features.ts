/**
 * Decides which new features stay marked as unused until a request needs them, to allow a rollback.
 *
 * When all members have a new command, the log records it with the prefix `unused.`. A program may
 * lack such a feature, because no data depends on it. The first request that uses it activates it,
 * which then works even while a member is down. That member is assumed to have kept its program,
 * and cannot return with an older one.
 */
import {
  type Activation,
  type ActiveFeatures,
  commonStatus,
  type FeatureStatus,
  type Features,
  hasMachine,
  hasName,
  unionOf,
  unusedPrefix,
} from './features.ts'

interface ActivationRound {
  /** The features of the members that have answered. */
  readonly answers: readonly FeatureStatus[]
  /** The features that all members have; null if all of those are active already. */
  readonly agreed: Activation | null
  /** The features that waiting requests use. */
  readonly used: readonly string[]
  /** Whether the leader's program bootstrapped the cluster, leaving nothing to roll back to. */
  readonly isFirstProgram: boolean
}

/** Returns the activation that a leader should propose; null if it would change nothing. */
export function activationOf(features: ActiveFeatures, round: ActivationRound): Activation | null {
  const { active, lacking, unused, use } = features
  const { answers, agreed, used, isFirstProgram } = round
  if (active === null) return agreed
  const { known, initialStates = {} } = commonStatus(features.status, answers)
  const knownNames = new Set(known.names)
  // A member that does not answer is assumed to have kept its program.
  const kept = { version: active.version, names: unused.filter((one) => knownNames.has(one)) }
  // A new store has executed no command, so its own features do not wait for a silent member.
  const isNewStore = isFirstProgram && active.names.length === 0
  const isOfStore = (name: string) => knownNames.has(name) && machineNameOf(name) === undefined
  const own = isNewStore ? features.offered.known.names.filter(isOfStore) : []
  const all = [kept, { ...kept, names: [...lacking, ...own] }, agreed ?? kept].reduce(
    unionOf,
    active,
  )
  const names = all.names.filter(
    (name) => !name.startsWith(unusedPrefix) && !lacksMachine(name, all),
  )
  const added = names.filter((name) => !hasName(active, name))
  const deferrable = new Set(use?.additions)
  const additions = added.filter((name) => lacksMachine(name, active) || deferrable.has(name))
  const raisesVersion =
    all.version > active.version ||
    added.some((name) => /@\d+$/.test(name) && !additions.includes(name))
  const mayWait = !isFirstProgram && !raisesVersion && answers.every((one) => one.unused)
  const waiting = mayWait ? additions.filter((name) => !isFeatureListed(name, used)) : []
  const activation = { version: all.version, names: markUnused(names, waiting), initialStates }
  return features.isChangedBy(activation) ? activation : null
}

function markUnused(names: readonly string[], unused: readonly string[]): string[] {
  const unusedNames = new Set(unused)
  return names.map((name) => (unusedNames.has(name) ? unusedPrefix + name : name))
}

/** Whether a feature belongs to an additional state machine that `host` does not have. */
function lacksMachine(name: string, host: Features): boolean {
  const machine = machineNameOf(name)
  return machine !== undefined && !hasMachine(host, machine)
}

/**
 * Whether a feature is in a list, where `machines.seats` stands for all features of that state
 * machine.
 */
export function isFeatureListed(name: string, used: readonly string[]): boolean {
  return used.includes(name) || used.includes(`machines.${machineNameOf(name) ?? ''}`)
}

function machineNameOf(name: string): string | undefined {
  return /^machines\.([\w-]+)/.exec(name)?.[1]
}
