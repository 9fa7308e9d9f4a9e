/** Decides when a server is ready. */

import { KontikiError } from '../../base/errors.ts'
import type { Cancel, ClientCore } from '../../consensus/client/index.ts'
import type { LogIndex, Milliseconds } from '../../consensus/raft/index.ts'
import { leaderGraceMs, type ServerStatus } from '../../consensus/replica/index.ts'
import type { Discovery } from '../discovery/index.ts'
import type { ClusterMember } from '../member/index.ts'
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

const pollEveryMs = 20

const fullDiskPauseMs = 200

/** Describes a member whose replay may still stop it; null after the check of that replay. */
export function whyReplayIsPending({ id, checksReplay }: ServerStatus): string | null {
  return checksReplay ? `server ${id} has not checked the replay of its log yet` : null
}

/**
 * Returns what a member's `ready` still waits for after the cluster has answered; null if nothing.
 * It does not wait for a member that cannot become current by itself, because the program may be
 * the one that frees its disk, or that adds it to the cluster. `health` reports such a member.
 */
export function whyNotReady(status: ServerStatus): string | null {
  const { notCurrent = null, part, cluster, disk, leaderContactMs, electionTimeoutMs } = status
  const hasLeader = (leaderContactMs ?? Infinity) <= leaderGraceMs(electionTimeoutMs[1])
  // A member that was removed while it was down learns that only from the refusals of its peers.
  const isRefused = part === 'joining' || Boolean(cluster?.refusals.length)
  const isOutside = (part === 'removed' || (isRefused && !hasLeader)) && !cluster?.repairs?.pending
  const lacksSpace = disk === 'full' || status.snapshotFailure !== undefined
  const whyItMayStop = whyReplayIsPending(status) ?? status.releaseDoubt
  return whyItMayStop ?? (isOutside || lacksSpace ? null : notCurrent)
}

/**
 * Calls `done` once and later: when the cluster has executed a command, this server has caught up
 * and, with discovery, the cluster would survive the loss of any member. After `cancel`, `done`
 * gets an error with the code `ABORTED`.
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
  const afterCatchUp = (then: () => void): void => {
    const problem = whyNotReady(member.status())
    const fail = (code: 'SERVER_FAILED' | 'CLOSED' | 'TIMEOUT' | 'ABORTED', text: string): void =>
      done({ error: new KontikiError(code, 'notApplied', text) })
    if (host.failure !== null)
      fail('SERVER_FAILED', `the server has failed: ${host.failure.message}`)
    else if (isCancelled) fail('ABORTED', problem ?? 'the wait was cancelled')
    else if (problem === null) then()
    else if (host.state !== 'running') fail('CLOSED', problem)
    else if (clock.now() >= deadline) fail('TIMEOUT', problem)
    else dialer.later(pollEveryMs, () => afterCatchUp(then))
  }
  const untilSafe = (discovery: Discovery, index: LogIndex): Cancel => {
    let isOver = false
    const stops: (() => void)[] = []
    const end = (code: 'CLOSED' | 'TIMEOUT' | 'ABORTED' | null): void => {
      if (isOver) return
      isOver = true
      defer(() => {
        for (const stop of stops) stop()
        // A new instance becomes a member only during this wait.
        if (code === null) return afterCatchUp(() => done({ error: null }))
        const problem = 'the cluster works, but it is not safe yet to stop another instance'
        const cause = code === 'TIMEOUT' ? missingMembersText(member.status()) : ''
        done({ error: new KontikiError(code, 'notApplied', problem + cause) })
      })
    }
    const leftMs = Math.min(Math.max(0, deadline - clock.now()), timerMaxMs)
    if (deadline !== Infinity) stops.push(dialer.later(leftMs, () => end('TIMEOUT')))
    stops.push(discovery.whenSafe(index, missingVoterMs, (isSafe) => end(isSafe ? null : 'CLOSED')))
    return { cancel: () => end('ABORTED') }
  }
  let step = executeCommand(client, { clock, dialer }, timeoutMs, done, (index) =>
    afterCatchUp(() => {
      if (discovery === null) return done({ error: null })
      // The entry is fresh, so members that store it are running now.
      step = untilSafe(discovery, index)
    }),
  )
  return {
    cancel() {
      isCancelled = true
      step.cancel()
    },
  }
}

/** Registers and closes a session, and passes on the index of its entry. Waits for disk space. */
function executeCommand(
  client: ClientCore,
  { clock, dialer }: Pick<HostParts, 'clock' | 'dialer'>,
  timeoutMs: Milliseconds,
  failed: ReadyCallback,
  executed: (index: LogIndex) => void,
): Cancel {
  const deadline = clock.now() + timeoutMs
  const left = () => ({ timeoutMs: Math.max(1, deadline - clock.now()) })
  let isCancelled = false
  let step: Cancel
  const failOrRepeat = (error: KontikiError, repeat: () => void): void => {
    const hasTime = clock.now() + fullDiskPauseMs < deadline
    const aborted = () => new KontikiError('ABORTED', 'notApplied', error.message)
    if (error.code !== 'DISK_FULL' || !hasTime) failed({ error })
    else
      dialer.later(fullDiskPauseMs, () => (isCancelled ? failed({ error: aborted() }) : repeat()))
  }
  const close = (clientId: LogIndex): void => {
    step = client.call('closeSession', { clientId }, left(), ({ error }) => {
      if (error === null) executed(clientId)
      else failOrRepeat(error, () => close(clientId))
    })
  }
  const register = (limits = left()): void => {
    step = client.call('register', {}, limits, (session) => {
      if (session.error === null) close(session.clientId)
      else failOrRepeat(session.error, register)
    })
  }
  register({ timeoutMs })
  return {
    cancel() {
      isCancelled = true
      step.cancel()
    },
  }
}
