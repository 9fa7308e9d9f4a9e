/**
 * Compares the replay after a restart with what this server had computed before it. Comparing the
 * servers with each other shows nothing if all of them have got a changed program.
 */
import { LocalFailure } from '../state-machine/index.ts'
import type { MachineDigest } from './replay-digests.ts'
import type { ReplayRecord } from './replay-records.ts'

/** Stops a server whose program computes another state from the log than before the restart. */
export class ReplayChanged extends LocalFailure {
  static override readonly brand: string = 'kontiki.ReplayChanged'
  override readonly code: string = 'REPLAY_CHANGED'
  override readonly name: string = 'ReplayChanged'
}

/**
 * Throws {@link ReplayChanged} if the server must stop. Otherwise returns a warning, or null if the
 * replay is unchanged. `acceptsChanges` is the setting `acceptChangedReplay`.
 */
export function checkReplay(
  before: ReplayRecord,
  results: number,
  digests: readonly (MachineDigest | null)[],
  acceptsChanges: boolean | undefined,
): string | null {
  const comparable = digests.filter((one): one is MachineDigest =>
    before.states.has(one?.key ?? -1),
  )
  const changed = comparable.filter(({ key, digest }) => before.states.get(key) !== digest)
  const hasOtherResults = results !== before.results
  if (changed.length === 0 && (!hasOtherResults || comparable.length === digests.length))
    return null
  const isCertain = changed.some(({ isOfSnapshot }) => hasOtherResults || !isOfSnapshot)
  const names = changed.map(({ name }) => name).join(', ')
  const difference =
    changed.length === 0 ? 'other results' : `another state${names && ` of ${names}`}`
  const harmless = changed.length === 0 ? 'results have' : 'snapshot() has'
  const problem =
    `the commands through entry ${before.index} give ${difference} ` +
    'than before the restart: the program has changed the rule of an old command, or is not ' +
    `deterministic${isCertain ? '' : `, unless only its ${harmless} a new format`}`
  const remedy = 'start the previous program, and give the new rule a new command or version'
  const undo = 'start the previous program, once with snapshots.acceptChangedReplay set to true'
  // Members can agree on a rounded time, which not even the previous program would reproduce.
  const isReproducible = before.isAgreed && changed.some(({ hasReadClock }) => !hasReadClock)
  if (acceptsChanges ?? !(isCertain && isReproducible)) {
    return `${problem}; the next snapshot makes the change final; if it is a mistake, ${undo}`
  }
  throw new ReplayChanged(
    `${problem}; the data is intact, so ${remedy}; to serve the changed state instead, set ` +
      'snapshots.acceptChangedReplay to true',
  )
}
