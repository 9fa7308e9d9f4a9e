/** A database whose member runs in a worker thread. thread-main.ts is the thread's side. */
import type { KontikiServer, OperationSettings } from 'kontiki'
import { OptionError } from 'kontiki/internal/base/options.js'
import { openDiskThread, packageFile } from 'kontiki/internal/library'
import { type Route, within } from '../client/route.ts'
import { decodeResponse, encode, type PackedTable } from '../engine/values.ts'
import { type MemberSettings, openMember } from './member.ts'
import type { DatabaseCall } from './thread-main.ts'

/** Writes and transactions take the route of a client. Queries read the copy in the thread. */
export async function openInThread(
  settings: MemberSettings,
): Promise<{ readonly server: Omit<KontikiServer, 'propose' | 'query'>; readonly route: Route }> {
  const { procedures, skipEntry, driver, trialTimeoutMs } = settings
  if (Object.keys(procedures ?? {}).length > 0) {
    const reason = 'their functions cannot be sent to another thread; use db.transaction instead'
    throw new OptionError('thread', `must not be true with procedures: ${reason}`)
  }
  const file = packageFile(import.meta.url, './thread-main.js', 'thread: true')
  const { server, route } = await openMember(settings, (all) => {
    return openDiskThread(file, all, { skipEntry, driver, trialTimeoutMs })
  })
  let migrated: Promise<Route['migrated'] | null> | undefined
  server.whenOwn(({ server: thread }) => {
    const call = async (
      name: DatabaseCall,
      signal?: AbortSignal,
      given?: unknown,
    ): Promise<never> => {
      const answer = thread.call<Uint8Array>(name, signal, given)
      return decodeResponse(
        await within(route, answer, Infinity, signal, 'the call was aborted'),
      ) as never
    }
    Object.assign(route, {
      read: (query, signal): Promise<PackedTable> => call('read', signal, encode(query)),
      reaching: (index) => call('reaching', undefined, index),
      backup: (path, signal) => call('backup', signal, path),
      ready: ({ timeoutMs, signal }: OperationSettings) => call('ready', signal, timeoutMs),
    } satisfies Partial<Route>)
    // If this call fails, the first statement reports a changed migration.
    migrated = call('migrated').catch(() => null)
  })
  Object.assign(route, { migrated: (await migrated) ?? undefined })
  return { server, route }
}
