/** The program of the worker thread that runs a member for `openStore` with `thread: true`. */
import { serveThread } from '../library/index.ts'
import { callsOf, type StoreCall } from './member-calls.ts'
import { openStoreMember, type StoreMemberSettings } from './open-store.ts'

serveThread<StoreMemberSettings, StoreCall>(async (settings, sharing) => {
  const member = await openStoreMember(settings, {}, sharing)
  return { server: member.server, calls: callsOf(member) }
})
