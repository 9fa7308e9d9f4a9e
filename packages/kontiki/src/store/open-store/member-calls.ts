/** The direct calls from a `LinkedConnection` to a member in its process, in any thread. */
import { Pace } from '../../base/steps.ts'
import type { LogIndex } from '../../consensus/raft/index.ts'
import {
  clusterMember,
  encodeInSteps,
  type ListedResult,
  type StoreQuery,
} from '../machine/index.ts'
import type { RunningStore } from './open-store.ts'

export type StoreCall = 'nextRevision' | 'knownNextRevision' | 'largeResult' | 'read' | 'extend'

type Call = (signal: AbortSignal, ...given: never[]) => unknown

/** Returns the calls of a member. Their results are plain data, without a limit for their size. */
export function callsOf(member: RunningStore): Record<StoreCall, Call> {
  const encode = (result: ListedResult) => member.timeSlice(encodeInSteps(result, new Pace()))
  return {
    nextRevision: (signal) => member.nextRevision(signal),
    // Returns null if the member would have to ask the cluster for the revision.
    knownNextRevision: (_, seenRevision: number) => {
      member.answered(seenRevision)
      const next = member.nextRevision(AbortSignal.abort())
      return typeof next === 'number' ? next : null
    },
    largeResult: async (_, index: LogIndex) => encode(await member.largeResult(index)),
    read: async (_, query: StoreQuery) => encode(await member.read(query, clusterMember)),
    extend: (_, moduleUrl: string, given: unknown) => member.extend(moduleUrl, given),
  }
}
