/** The program of the worker thread that runs a member for `openDatabase` with `thread: true`. */
import { openDiskServer, serveThread } from 'kontiki/internal/library'
import type { OwnCopy } from '../client/route.ts'
import { decodeQuery } from '../engine/commands.ts'
import { SqlError } from '../engine/errors.ts'
import { encode, encodeError } from '../engine/values.ts'
import { type MemberSettings, openMember } from './member.ts'

export type DatabaseCall = 'read' | 'reaching' | 'backup' | 'announced' | 'migrated'

serveThread<MemberSettings, DatabaseCall>(async (settings, sharing) => {
  const { server, route } = await openMember(settings, (all) => openDiskServer(all, sharing))
  const own = () => route.copy as OwnCopy
  return {
    server,
    calls: {
      read: (signal, query: Uint8Array) => answer(() => own().read(decodeQuery(query), signal)),
      reaching: (_, index: number) => answer(() => own().reaching(index)),
      backup: (signal, path: string) => answer(() => own().backup(path, signal)),
      migrated: () => answer(() => own().migrated),
      announced: () => answer(() => own().announced()),
    },
  }
})

/** Encodes a result as for a client. A structured clone would change blobs and errors. */
async function answer(run: () => unknown): Promise<Uint8Array> {
  try {
    return encode([(await run()) ?? null])
  } catch (error) {
    if (error instanceof SqlError) return encodeError(error)
    throw error
  }
}
