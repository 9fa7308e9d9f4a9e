/** Decides when a server is ready. */
import { type Cancel, type ClientCore, KontikiError } from '../client/index.ts'
import type { Discovery } from '../discovery/index.ts'
import type { ClusterMember } from '../member/index.ts'
import type { LogIndex, Milliseconds } from '../raft/index.ts'
import { missingMembersText } from './missing-members.ts'
import type { HostParts } from './parts.ts'

export type ReadyCallback = (result: { readonly error: KontikiError | null }) => void

interface ReadyHost {
  readonly client: ClientCore
  readonly discovery: Discovery | null
  readonly member: ClusterMember
}

/** The longest delay of a timer in Node. */
const timerMaxMs = 2 ** 31 - 1

/**
 * Calls `done` once and later: when the cluster has executed a command and, with discovery, would
 * survive the loss of any member. After `cancel`, `done` gets an error with the code `ABORTED`.
 */
export function whenReady(
  { client, discovery, member }: ReadyHost,
  { clock, dialer, defer }: HostParts,
  timeoutMs: Milliseconds,
  done: ReadyCallback,
): Cancel {
  const deadline = clock.now() + timeoutMs
  const untilSafe = (discovery: Discovery, index: LogIndex): Cancel => {
    let isOver = false
    const stops: (() => void)[] = []
    const end = (code: 'CLOSED' | 'TIMEOUT' | 'ABORTED' | null): void => {
      if (isOver) return
      isOver = true
      defer(() => {
        for (const stop of stops) stop()
        const problem = 'the cluster works, but it is not safe yet to stop another instance'
        const cause = code === 'TIMEOUT' ? missingMembersText(member.status()) : ''
        done({ error: code && new KontikiError(code, 'notApplied', problem + cause) })
      })
    }
    const leftMs = Math.min(Math.max(0, deadline - clock.now()), timerMaxMs)
    if (deadline !== Infinity) stops.push(dialer.later(leftMs, () => end('TIMEOUT')))
    stops.push(discovery.whenSafe(index, (isSafe) => end(isSafe ? null : 'CLOSED')))
    return { cancel: () => end('ABORTED') }
  }
  let step = client.call('register', {}, { timeoutMs }, (session) => {
    if (session.error !== null) return done(session)
    const { clientId } = session
    const left = { timeoutMs: Math.max(1, deadline - clock.now()) }
    step = client.call('closeSession', { clientId }, left, (closed) => {
      if (closed.error !== null || discovery === null) return done(closed)
      // The session's id is the index of a fresh entry, so members that store it are running now.
      step = untilSafe(discovery, clientId)
    })
  })
  return { cancel: () => step.cancel() }
}
