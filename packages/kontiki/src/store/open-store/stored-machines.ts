/** Finds additional state machines in the stored data of a store. */
import { readMachineSection } from '../../api/open-server/index.ts'
import type { Entry } from '../../consensus/raft/index.ts'
import { decodeSessionCommand } from '../../consensus/state-machine/index.ts'
import { readStoreSnapshot } from '../machine/index.ts'

/** Whether a store's data has additional state machines, which only their program can apply. */
export function hasAdditionalMachines(
  snapshot: Iterable<Uint8Array> | null,
  log: readonly Entry[],
): boolean {
  const stored = snapshot && readMachineSection(snapshot, readStoreSnapshot)
  const activated = log.map(({ kind, command }) => {
    const session = kind === 'session' ? decodeSessionCommand(command) : null
    return session?.kind === 'activate' ? session.features : undefined
  })
  return [stored?.header.features, ...activated].some((features) => {
    return features?.names.some((name) => name.startsWith('machines.'))
  })
}
