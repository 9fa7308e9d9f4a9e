/** Chooses the wall-clock time among the clocks of the members, and describes the wrong clocks. */
import type { Milliseconds, ServerId } from '../../consensus/raft/index.ts'

/** Two clocks agree if they differ by at most this time. Twice this difference causes a warning. */
export const toleranceMs: Milliseconds = 500

/** How far a member's clock is ahead of this server's, as a range one round trip wide. */
export interface ClockReading {
  readonly id: ServerId
  readonly minMs: Milliseconds
  readonly maxMs: Milliseconds
}

export function clockDistance(one: ClockReading, other: ClockReading): Milliseconds {
  return Math.max(0, one.minMs - other.maxMs, other.minMs - one.maxMs)
}

/** Among the clocks with which a quorum agrees, returns the most precisely measured one. */
export function clockOfQuorum(
  clocks: readonly ClockReading[],
  isQuorum: (ids: ReadonlySet<ServerId>) => boolean,
): ClockReading | undefined {
  const agreed = clocks.filter((one) => {
    const agreeing = clocks.filter((other) => clockDistance(one, other) <= toleranceMs)
    return isQuorum(new Set(agreeing.map(({ id }) => id)))
  })
  return minClockBy(agreed, ({ minMs, maxMs }) => maxMs - minMs)
}

/**
 * Chooses a clock when no quorum agrees: the one nearest to the last agreed time. If no time was
 * ever agreed, chooses the earliest clock that is not behind the log's last timestamp.
 */
export function clockWithoutQuorum(
  clocks: readonly ClockReading[],
  earlierMs: Milliseconds | null,
  loggedMs: Milliseconds,
): ClockReading | undefined {
  if (earlierMs !== null) return minClockBy(clocks, ({ minMs }) => Math.abs(minMs - earlierMs))
  const possible = clocks.filter(({ maxMs }) => maxMs + toleranceMs >= loggedMs)
  return minClockBy(possible.length > 0 ? possible : clocks, ({ maxMs }) => maxMs)
}

function minClockBy(clocks: readonly ClockReading[], rank: (clock: ClockReading) => number) {
  return [...clocks].sort((one, other) => rank(one) - rank(other))[0]
}

/** Returns the text of the warning about a clock that differs from the chosen one. */
export function skewWarning(wrong: ClockReading, chosen: ClockReading, hasQuorum: boolean): string {
  const seconds = Math.round(clockDistance(wrong, chosen) / 1000)
  const side = wrong.minMs > chosen.minMs ? 'ahead of' : 'behind'
  const rest = hasQuorum
    ? `the majority, by whose time keys expire; set the clock of ${wrong.id}`
    : `that of ${chosen.id}, by which keys expire until a majority agrees; set both clocks`
  return `the clock of ${wrong.id} is ${seconds} s ${side} ${rest}, for example with NTP`
}
