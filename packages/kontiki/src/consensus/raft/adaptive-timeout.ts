/**
 * Election timeouts that adapt. A timeout must be well above the usual delays of messages (§9.2),
 * and these include the pauses of processes. So a server lengthens its timeouts while it measures
 * long delays, and returns to the configured ones when they have ended. Only liveness depends on
 * this, except under leases, where the timeouts therefore stay fixed.
 */
import type { RaftOptions } from './options.ts'
import type { RaftState } from './state.ts'
import type { Milliseconds } from './types.ts'

/**
 * - `pause`: a delay in which this process did not run.
 * - `heartbeat`: the leader's next message was late, because of either process or the network.
 * - `roundTrip`: an answer that the leader or a pre-candidate needed for a quorum was late.
 */
export type DelayKind = 'pause' | 'heartbeat' | 'roundTrip'

export interface Delay {
  readonly kind: DelayKind
  readonly ms: Milliseconds
  readonly endedAt: Milliseconds
}

/** How long a measured delay affects the election timeouts. */
const delayMemoryMs: Milliseconds = 60_000

/** The adapted minimum election timeout is this many times the measured delay. */
const timeoutToDelayRatio = 3

/** After the loss of the leader, the longest timeout is this share of the time since then. */
const timeoutToOutageRatio = 1 / 2

/** Whether the timeouts of a server with these options adapt. */
export function isAdaptive({ adaptiveTimeoutMaxMs, leaseClockDriftMax }: RaftOptions): boolean {
  return adaptiveTimeoutMaxMs !== null && leaseClockDriftMax === null
}

/** Whether a delay is long enough to be recorded: over half of the configured timeout. */
export function isLongDelay({ configured }: RaftState, ms: Milliseconds): boolean {
  return ms > configured.electionTimeoutMinMs / 2 && isAdaptive(configured)
}

/** Records a delay that ends now. Overlapping delays are merged into one. */
export function recordDelay(raft: RaftState, kind: DelayKind, ms: Milliseconds): void {
  if (!isLongDelay(raft, ms)) return
  const { delays, now } = raft
  const last = delays.at(-1)
  if (last === undefined || last.endedAt <= now - ms) delays.push({ kind, ms, endedAt: now })
  else if (ms > last.ms) delays[delays.length - 1] = { ...last, ms }
  else return
  updateTimeouts(raft)
}

/** Removes the delays older than `delayMemoryMs`, and recomputes the election timeouts. */
export function expireDelays(raft: RaftState): void {
  const { delays, now } = raft
  const count = delays.length
  while (delays[0] !== undefined && now >= delays[0].endedAt + delayMemoryMs) delays.shift()
  if (delays.length < count) updateTimeouts(raft)
}

/**
 * Returns the delay that determines the timeouts; null if none does. It is the second longest: a
 * single delay, such as a suspension of the host, does not predict the next.
 */
export function decisiveDelay({ delays }: Pick<RaftState, 'delays'>): Delay | null {
  return delays.toSorted((a, b) => b.ms - a.ms)[1] ?? null
}

/**
 * Returns how long the leader may be silent: the shortest election timeout, without the effect of
 * this server's own pauses. Those pauses say nothing about the leader.
 */
export function leaderSilenceMaxMs({ configured, delays }: RaftState): Milliseconds {
  return shortestTimeoutMs(
    configured,
    delays.filter(({ kind }) => kind !== 'pause'),
  )
}

/**
 * Returns the range of the election timer. Adapted timeouts protect a leader that is only slow, and
 * the delays behind them may be long past. So once the leader's connection has closed, the timer
 * starts again from the configured range, and grows only while the elections fail.
 */
export function electionTimerRange(
  raft: RaftState,
): Pick<RaftOptions, 'electionTimeoutMinMs' | 'electionTimeoutMaxMs'> {
  const { configured, options, now, leaderLostAt } = raft
  const { electionTimeoutMinMs: min, electionTimeoutMaxMs: max } = configured
  const grownMaxMs = Math.max(max, timeoutToOutageRatio * (now - leaderLostAt))
  if (grownMaxMs >= options.electionTimeoutMaxMs) return options
  return { electionTimeoutMinMs: (grownMaxMs * min) / max, electionTimeoutMaxMs: grownMaxMs }
}

/**
 * Returns when a non-leader needs an extra tick. A late tick reveals a pause of this process, which
 * would otherwise look like a late heartbeat.
 */
export function pauseCheckAt({ delays, now, options }: RaftState): Milliseconds {
  return delays.length === 0 ? Number.POSITIVE_INFINITY : now + options.heartbeatIntervalMs
}

function shortestTimeoutMs(configured: RaftOptions, delays: Delay[]): Milliseconds {
  const { electionTimeoutMinMs: min, adaptiveTimeoutMaxMs } = configured
  const wantedMs = Math.ceil(timeoutToDelayRatio * (decisiveDelay({ delays })?.ms ?? 0))
  return Math.max(min, Math.min(wantedMs, adaptiveTimeoutMaxMs ?? min))
}

function updateTimeouts(raft: RaftState): void {
  const { configured } = raft
  const { electionTimeoutMinMs: min, electionTimeoutMaxMs: max } = configured
  const electionTimeoutMinMs = shortestTimeoutMs(configured, raft.delays)
  const electionTimeoutMaxMs = Math.ceil((max * electionTimeoutMinMs) / min)
  const isLonger = electionTimeoutMinMs > min
  raft.options = isLonger
    ? { ...configured, electionTimeoutMinMs, electionTimeoutMaxMs }
    : configured
}
