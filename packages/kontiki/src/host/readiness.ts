/** Decides when a server is ready. */
import { type Cancel, type ClientCore, KontikiError } from '../client/index.ts'
import type { Discovery } from '../discovery/index.ts'
import type { ClusterMember } from '../member/index.ts'
import type { LogIndex, Milliseconds } from '../raft/index.ts'
import { missingMembersText } from './missing-members.ts'
import type { HostParts } from './parts.ts'

export type ReadyCallback = (result: { readonly error: KontikiError | null }) => void

interface ReadyLimits {
  readonly timeoutMs: Milliseconds
  /** How long a voter that has caught up waits for voters that are down. Default: no limit. */
  readonly missingVoterMs?: Milliseconds | undefined
}

interface ReadyHost {
  readonly client: ClientCore
  readonly discovery: Discovery | null
  readonly member: ClusterMember
  readonly state: 'new' | 'running' | 'closing' | 'closed'
  readonly failure: Error | null
}

/** The longest delay of a timer in Node. */
const timerMaxMs = 2 ** 31 - 1

const replayPollMs = 20

/**
 * Calls `done` once and later: when the cluster has executed a command, this server has checked its
 * replay and, with discovery, the cluster would survive the loss of any member. After `cancel`,
 * `done` gets an error with the code `ABORTED`.
 */
export function whenReady(
  host: ReadyHost,
  { clock, dialer, defer }: HostParts,
  { timeoutMs, missingVoterMs = Infinity }: ReadyLimits,
  done: ReadyCallback,
): Cancel {
  const { client, discovery, member } = host
  const deadline = clock.now() + timeoutMs
  let isCancelled = false
  const afterReplayCheck = (then: () => void): void => {
    const problem = 'the server has not checked the replay of its log yet'
    const fail = (code: 'SERVER_FAILED' | 'CLOSED' | 'TIMEOUT' | 'ABORTED', text: string): void =>
      done({ error: new KontikiError(code, 'notApplied', text) })
    if (host.failure !== null)
      fail('SERVER_FAILED', `the server has failed: ${host.failure.message}`)
    else if (isCancelled) fail('ABORTED', problem)
    else if (member.replica?.replay?.isPending !== true) then()
    else if (host.state !== 'running') fail('CLOSED', problem)
    else if (clock.now() >= deadline) fail('TIMEOUT', problem)
    else dialer.later(replayPollMs, () => afterReplayCheck(then))
  }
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
    stops.push(discovery.whenSafe(index, missingVoterMs, (isSafe) => end(isSafe ? null : 'CLOSED')))
    return { cancel: () => end('ABORTED') }
  }
  let step = client.call('register', {}, { timeoutMs }, (session) => {
    if (session.error !== null) return done(session)
    const { clientId } = session
    const left = { timeoutMs: Math.max(1, deadline - clock.now()) }
    step = client.call('closeSession', { clientId }, left, (closed) => {
      if (closed.error !== null) return done(closed)
      afterReplayCheck(() => {
        if (discovery === null) return done(closed)
        // The session's id is the index of a fresh entry, so members that store it are running now.
        step = untilSafe(discovery, clientId)
      })
    })
  })
  return {
    cancel() {
      isCancelled = true
      step.cancel()
    },
  }
}
