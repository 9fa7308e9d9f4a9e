/** Simulated answers of servers, for tests of the command line. */
import { KontikiError, type ServerReport, type ServerStatus } from 'kontiki'

export const addresses: Readonly<Record<string, string>> = { a: 'h:1', b: 'h:2', c: 'h:3' }

/** A follower of `a` in term 5, in a cluster of three without any problem. */
export function status(id: string, given: Partial<ServerStatus> = {}): ServerStatus {
  return {
    ...{ id, role: 'follower', term: 5, votedFor: null, leaderId: 'a', leaderAddress: 'h:1' },
    ...{ commitIndex: 10, lastApplied: 10, lastLogIndex: 10, lastLogTerm: 5, durableIndex: 10 },
    ...{ voters: ['a', 'b', 'c'], votersOld: null, learners: [], part: 'voter', addresses },
    ...{ peers: null, sessions: 1, clusterTimeMs: 0, uptimeMs: 90_061_000, requestsWaiting: 0 },
    ...{ queriesWaiting: 0, savesPending: 0, digest: '', machine: {}, features: null },
    versions: { release: '0.2.0', protocol: 3 },
    ...{ electionTimeoutMs: [400, 800], recent: [], cluster: null, disk: 'well' },
    ...{ leaderContactMs: 10 },
    ...given,
  } as ServerStatus
}

/** A leader that the others answer. */
export function leads(id: string, given: Partial<ServerStatus> = {}): ServerStatus {
  const peers = ['a', 'b', 'c']
    .filter((peer) => peer !== id)
    .map((peer) => {
      return {
        ...{ id: peer, matchIndex: 10, nextIndex: 11, lag: 0 },
        ...{ contactMs: 20, install: null, diskIsFull: false },
      }
    })
  return status(id, { role: 'leader', leaderId: id, leaderContactMs: null, peers, ...given })
}

export function answering(
  of: ServerStatus,
  address: string = addresses[of.id] ?? 'h:9',
): ServerReport {
  return { id: null, address, status: of, error: null }
}

export function silent(id: string, code: 'TIMEOUT' | 'UNREACHABLE' | 'DENIED'): ServerReport {
  const error = new KontikiError(code, 'notApplied', `because of ${id}`)
  return { id, address: addresses[id] ?? 'h:9', status: null, error }
}
