/** The program of the worker thread that runs a member for `openStore` with `thread: true`. */
import { Pace } from '../base/steps.ts'
import { serveThread } from '../library/index.ts'
import type { LogIndex } from '../raft/index.ts'
import { encodeInSteps, type StoreQuery } from '../store/index.ts'
import { readEncoded } from './linked-connection.ts'
import { openStoreMember, type StoreMemberSettings } from './open-store.ts'

export type StoreCall = 'nextRevision' | 'knownNextRevision' | 'largeResult' | 'read' | 'extend'

serveThread<StoreMemberSettings, StoreCall>(async (settings, sharing) => {
  const member = await openStoreMember(settings, {}, sharing)
  return {
    server: member.server,
    calls: {
      nextRevision: (signal) => member.nextRevision(signal),
      // Returns null if only the cluster has the next revision.
      knownNextRevision: (_, seenRevision: number) => {
        member.answered(seenRevision)
        const next = member.nextRevision(AbortSignal.abort())
        return typeof next === 'number' ? next : null
      },
      largeResult: async (_, index: LogIndex) => {
        return member.inTurns(encodeInSteps(await member.largeResult(index), new Pace()))
      },
      read: (_, query: StoreQuery) => readEncoded(member, query),
      extend: (_, moduleUrl: string, given: unknown) => member.extend(moduleUrl, given),
    },
  }
})
