/** Readiness and health of an instance: the checks behind `ready()` and `health()`. */
import { checkNumber } from '../../base/options.ts'
import { whyReplayIsPending, whyWritesLackSpace } from '../../cluster/host/index.ts'
import { leaderGraceMs, noLeaderText, type ServerStatus } from '../../consensus/replica/index.ts'
import type { Deadline, OperationSettings } from '../calls/index.ts'
import type { RecentPause } from './event-loop.ts'

/** Settings of a member's `ready`. */
export interface ReadySettings extends OperationSettings {
  /** How long to wait before the call fails with the code `TIMEOUT`. Default: no limit. */
  readonly timeoutMs?: number | undefined
  /**
   * With `discover`: how long a voter that has caught up waits for a voter that is down. After
   * that time, a majority is enough, and it may not be safe to stop another instance. Choose more
   * time than your platform needs to notice a failed instance, such as 60,000. Default: no limit.
   */
  readonly missingVoterMs?: number | undefined
}

/** The names in {@link ReadySettings}. */
export const readyOptions = ['timeoutMs', 'signal', 'missingVoterMs'] as const

/** Checks and returns `missingVoterMs`. No limit is undefined, because JSON has no Infinity. */
export function missingVoterMsOf(settings: ReadySettings | null): number | undefined {
  const missingVoterMs = settings?.missingVoterMs ?? Infinity
  if (missingVoterMs === Infinity) return undefined
  checkNumber('missingVoterMs', missingVoterMs, 0)
  return missingVoterMs
}

/** The result of `store.health()`. */
export interface Health {
  /** Whether this instance can serve requests. */
  readonly ok: boolean
  /** Why it cannot; null if it can. */
  readonly reason: string | null
}

/** A step of `store.ready()`, such as the migrations of a database. */
export interface Preparation {
  /** Runs the step, unless its state machine is not active yet. Rejects if the step fails. */
  finish(deadline: Deadline): Promise<void>
  /** Returns why calls cannot succeed; null if this step does not prevent them. */
  problem(): string | null
}

/** The `ready()` step of each object in `store.machines` that has one. */
export const readySteps: WeakMap<object, Preparation> = new WeakMap()

/** Runs just before a store disconnects. Returns null if it has nothing to do. Never rejects. */
export type CloseStep = () => Promise<void> | null

/** The `close()` step of each object in `store.machines` that has one. */
export const closeSteps: WeakMap<object, CloseStep> = new WeakMap()

/**
 * Returns why a member cannot serve; null if it can. Metrics and `explain` ask here too. Probes
 * show the reason to any caller, so it must contain no path and no data.
 */
export function whyUnhealthy(status: ServerStatus): string | null {
  const whyItRefuses = status.dispute ?? whyDatabaseRefuses(status)
  return whyOutOfService(status) ?? whyReplayIsPending(status) ?? whyItRefuses
}

function whyDatabaseRefuses({ machine }: ServerStatus): string | null {
  const key = Object.keys(machine).find((name) => /(^|\.)dispute$/.test(name))
  if (key === undefined || machine.onDisk !== true) return null
  return `a database refuses all statements, because its members differ: ${machine[key]}`
}

function whyOutOfService(status: ServerStatus): string | null {
  const { id, role, cluster, leaderContactMs, electionTimeoutMs } = status
  if (role === 'stopped') return `server ${id} has stopped`
  // Discount a recent event loop pause: its messages and disk results are not processed yet.
  const pausedMs = (status.eventLoop as RecentPause | null)?.recentPauseMs ?? 0
  const disk = status.disk === 'silent' && pausedMs > 0 ? 'well' : status.disk
  const lackOfSpace = whyWritesLackSpace(status)
  if (lackOfSpace !== null) return lackOfSpace
  const notCurrent = status.notCurrent ?? null
  if (role === 'leader') {
    const hangs = disk === 'silent' && status.peers?.length === 0
    return hangs ? `the disk of server ${id} hangs` : notCurrent
  }
  if (notCurrent !== null && disk !== 'full') return notCurrent
  if (cluster?.repairs?.pending) return `server ${id} is being repaired`
  if (cluster?.leaderUnreachable) {
    return `server ${id} cannot connect to its leader: ${cluster.leaderUnreachable}`
  }
  // Database queries read this member's own files, so a member with outdated files is unhealthy.
  const { machine } = status
  if (machine.onDisk === true && disk !== 'well') {
    const why = disk === 'full' ? 'its disk is full' : 'its disk hangs'
    return `the files of server ${id} are out of date: ${why}`
  }
  // The watches of a store's member read its own copy too.
  const needsRoom = 'quotaBytes' in machine || notCurrent !== null
  if (disk === 'full' && needsRoom) return `the disk of server ${id} is full`
  const silentMs = (leaderContactMs ?? Infinity) - pausedMs
  return silentMs <= leaderGraceMs(electionTimeoutMs[1]) ? null : noLeaderText(id, status.voters)
}
