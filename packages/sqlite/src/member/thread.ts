/** A database whose member runs in a worker thread. thread-main.ts is the thread's side. */
import type { KontikiServer } from 'kontiki'
import { OptionError } from 'kontiki/internal/base/options.js'
import { Deadline, openDiskThread, packageFile } from 'kontiki/internal/library'
import type { OwnCopy, Route } from '../client/route.ts'
import { decodeResponse, encode, type PackedTable } from '../engine/values.ts'
import { type MemberSettings, openMember } from './member.ts'
import type { DatabaseCall } from './thread-main.ts'

/** Opens a member in a worker thread. Writes go through a client; queries read the local copy. */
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
  let migrated: Promise<unknown> | undefined
  server.whenOwn(({ server: thread }) => {
    const call = async (
      name: DatabaseCall,
      signal?: AbortSignal,
      given?: unknown,
    ): Promise<never> => {
      const answer = thread.call<Uint8Array>(name, signal, given)
      const untilAborted = Deadline.start({ signal }, route.runtime)
      return decodeResponse(await untilAborted.within(answer, 'the call was aborted')) as never
    }
    const copy: OwnCopy = {
      read: (query, signal): Promise<PackedTable> => call('read', signal, encode(query)),
      reaching: (index) => call('reaching', undefined, index),
      backup: (path, signal) => call('backup', signal, path),
      announced: () => call('announced'),
      migrated: [],
      requests: null,
    }
    const remember = (hashes: unknown[]): void => {
      copy.migrated = hashes
    }
    route.copy = copy
    // Ignore a failure here: the first statement checks for a changed migration too.
    migrated = call('migrated').then(remember, () => {})
  })
  await migrated
  return { server, route }
}
