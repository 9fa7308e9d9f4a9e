/** The program of the worker thread that runs a member for `openStore` with `thread`. */

import { onAbort } from '../../api/calls/index.ts'
import { closeOnError } from '../../api/runtime/index.ts'
import { serveThread } from '../../api/sharing/index.ts'
import { offersOf } from './machines.ts'
import { callsOf, type StoreCall } from './member-calls.ts'
import { openStoreMember, type StoreMemberSettings } from './open-store.ts'
import { loadMachines, type MachineSource } from './thread-machines.ts'

type Settings = StoreMemberSettings & { readonly source?: MachineSource }

serveThread<Settings, StoreCall>(async ({ source = [], ...settings }, sharing) => {
  // A module with a top-level await may never finish loading.
  const aborted = new Promise<never>((_, reject) => onAbort(settings.signal, reject))
  const machines = await Promise.race([loadMachines(source), aborted])
  const member = await openStoreMember({ ...settings, machines }, {}, sharing)
  return closeOnError(member, () => {
    const { calls, initial } = offersOf(member, machines, settings.timeoutMs)
    return { server: member.server, calls: { ...calls, ...callsOf(member) }, initial }
  })
})
