/** Runs a server in a worker thread. The thread defines the same on-disk state machine again. */

import type { Sharing } from '../../cluster/worker-link/index.ts'
import { onAbort, withAnySignal } from '../calls/index.ts'
import { diskCodecs, realTime } from '../machines/index.ts'
import {
  checkTelemetry,
  closeOnError,
  type KontikiServer,
  reportOperations,
  reportServer,
} from '../runtime/index.ts'
import { parseSettings } from '../settings/index.ts'
import { type MemberThread, openOrAttach, openThread, type RemoteServer } from '../sharing/index.ts'
import { openGuardedServer } from './open-server.ts'
import type { DiskServerSettings } from './options.ts'

/** Starts the worker thread from the main thread. The worker receives `definition` and settings. */
export async function openDiskThread(
  file: URL,
  given: DiskServerSettings,
  definition: object,
): Promise<RemoteServer<Uint8Array, { readonly server: MemberThread }>> {
  const { machine, telemetry, signal, ...plain } = parseSettings('openServer', given, ['machine'])
  checkTelemetry(telemetry)
  const server = await withAnySignal([signal], (opening) => {
    const settings = { ...plain, signal: opening }
    return openOrAttach(
      'machine',
      { ...settings, codecs: diskCodecs },
      (attempt, sharing) => openThread(file, { ...settings, ...definition, ...attempt }, sharing),
      () => machine.create(),
    )
  })
  await closeOnError(server, () => {
    reportOperations(server, telemetry)
    reportServer(server, telemetry)
  })
  server.on(
    'closed',
    onAbort(signal, () => void server.close()),
  )
  return Object.assign(server, machine.rawCallsOf(server, realTime(plain.timeoutMs))) as never
}

/** Starts the server in the worker thread. Rejects with `LOCKED` if the directory is in use. */
export async function openDiskServer(
  { machine, ...settings }: DiskServerSettings,
  sharing: Sharing,
): Promise<KontikiServer<Uint8Array, Uint8Array, Uint8Array>> {
  const all = { ...settings, codecs: diskCodecs, stateMachine: machine.create() }
  const server = await openGuardedServer(all, undefined, sharing)
  return Object.assign(server, machine.rawCallsOf(server, realTime(settings.timeoutMs))) as never
}
