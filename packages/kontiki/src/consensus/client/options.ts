/** The options of a client, with their defaults and limits. */

import { checkNames, OptionError, shown } from '../../base/options.ts'
import type { Random } from '../../base/random.ts'
import type { Milliseconds } from '../raft/index.ts'
import { clientPayloadBytesMax } from '../wire/index.ts'

/** Timeouts and limits of a client. */
export interface ClientOptions {
  /** The timeout of operations that set none. Default: 5000, enough for about ten elections. */
  readonly timeoutMs: Milliseconds
  /**
   * The client switches to the next server if the current one sends nothing for this time while a
   * request is pending. It still accepts a late answer. Default: 500.
   *
   * After each such timeout of an operation, its next attempt waits twice as long, up to eight
   * times this value. So a cluster that is merely slow does not receive ever more copies of the
   * same request. After its first timeout, a query waits twenty times as long as another request,
   * if the server still responds to probes.
   */
  readonly attemptTimeoutMs: Milliseconds
  /** Timeout for opening a connection. Default: 1000. */
  readonly connectTimeoutMs: Milliseconds
  /**
   * Bounds of the random waits between rounds of asking every server, and before reconnecting. Each
   * wait is between zero and a bound that doubles from `backoffFirstMs` (default: 25) to
   * `backoffMostMs` (default: 500).
   *
   * The first bound is far shorter than an election. At the largest bound, a thousand clients that
   * reach no leader send 4,000 requests a second in total.
   */
  readonly backoffFirstMs: Milliseconds
  /** The largest bound of the random wait before a retry. See `backoffFirstMs`. */
  readonly backoffMostMs: Milliseconds
  /**
   * Number of operations that are sent and not yet answered; further ones wait. Default: 1024,
   * enough for a disk that takes 10 ms to sync.
   */
  readonly inFlightMax: number
  /**
   * Number of commands that may be in flight, whatever their cost and size. Default: 1. A higher
   * value saves round trips in a burst, but a burst of slow or large commands can then cost locks.
   */
  readonly inFlightMin?: number
  /**
   * Number of pending operations, sent or waiting. Further ones fail with `OVERLOADED`. Watches do
   * not count. Default: 65,536.
   */
  readonly outstandingMax: number
  /**
   * Total size of the pending commands and queries, in bytes. Further ones fail with `OVERLOADED`.
   * Default: 64 MiB.
   */
  readonly outstandingBytesMax: number
  /**
   * Size of the longest command or query, in bytes. A longer one fails with `TOO_LARGE`. Default: 1
   * MiB. The servers have their own limit, which may be lower.
   */
  readonly requestBytesMax: number
  /**
   * How many commands a session may send beyond its oldest unanswered command; further commands
   * wait. Default: 1024, the number of responses that the servers store for a session by default.
   * At most 1,000,000, since servers reject sequence numbers that are further ahead.
   */
  readonly sequenceSpanMax: number
  /**
   * An idle session is kept alive at this interval. Default: one minute. It must be well below the
   * expiry time of sessions, which is 15 minutes by the servers' default.
   */
  readonly keepAliveIntervalMs: Milliseconds
  /** How long `close` waits for the servers to close the session. Default: 500. */
  readonly closeTimeoutMs: Milliseconds
}

/** The default options of a client. */
export const defaultClientOptions: ClientOptions = {
  timeoutMs: 5000,
  attemptTimeoutMs: 500,
  connectTimeoutMs: 1000,
  backoffFirstMs: 25,
  backoffMostMs: 500,
  inFlightMax: 1024,
  inFlightMin: 1,
  outstandingMax: 65_536,
  outstandingBytesMax: 64 * 1024 * 1024,
  requestBytesMax: 1024 * 1024,
  sequenceSpanMax: 1024,
  keepAliveIntervalMs: 60_000,
  closeTimeoutMs: 500,
}

/**
 * The maximum number of servers that a client learns from leader hints, in addition to the
 * configured servers. The oldest is dropped first.
 */
export const learnedServersMax = 16

/** The options that must be integers. All other options are durations. */
const integerOptions: ReadonlySet<string> = new Set([
  'inFlightMax',
  'inFlightMin',
  'outstandingMax',
  'outstandingBytesMax',
  'requestBytesMax',
  'sequenceSpanMax',
])

/**
 * Returns the defaults, overridden by `given`. Throws an {@link OptionError} if a value is invalid.
 * `payloadBytesMax` is what the client's connections can carry.
 */
export function clientOptions(
  given: Partial<ClientOptions> = {},
  payloadBytesMax: number = clientPayloadBytesMax,
): ClientOptions {
  checkNames('the client', given, Object.keys(defaultClientOptions))
  const options = { ...defaultClientOptions }
  for (const name of Object.keys(defaultClientOptions) as (keyof ClientOptions)[]) {
    const value = given[name]
    if (value === undefined) continue
    checkNumber(name, value)
    Object.assign(options, { [name]: value })
  }
  if (options.backoffMostMs < options.backoffFirstMs) {
    throw new OptionError(
      'backoffMostMs',
      `must be at least backoffFirstMs (${options.backoffFirstMs}); it is ${options.backoffMostMs}`,
    )
  }
  if (options.sequenceSpanMax > sequenceSpanLimit) {
    const problem = `must be at most ${sequenceSpanLimit}; it is ${options.sequenceSpanMax}`
    throw new OptionError('sequenceSpanMax', problem)
  }
  if (options.requestBytesMax > payloadBytesMax) {
    throw new OptionError(
      'requestBytesMax',
      `must be at most ${payloadBytesMax}, which is what a message holds; it is ` +
        String(options.requestBytesMax),
    )
  }
  return options
}

/**
 * Equals the servers' `sequenceWindowMax`. Servers reject a sequence number that is further ahead,
 * and the client then cannot tell whether an earlier attempt of the command was applied.
 */
const sequenceSpanLimit = 1_000_000

function checkNumber(name: keyof ClientOptions, value: unknown): void {
  if (integerOptions.has(name)) {
    if (!Number.isSafeInteger(value) || (value as number) < 1) {
      throw new OptionError(name, `must be a whole number from 1 up; it is ${shown(value)}`)
    }
  } else checkTime(name, value)
}

/**
 * Throws an {@link OptionError} unless the value is a positive time in milliseconds. Only
 * `timeoutMs` and `historyMs` may be Infinity.
 */
export function checkTime(name: string, value: unknown): void {
  const mayBeEndless = name === 'timeoutMs' || name === 'historyMs'
  const endless = mayBeEndless && value === Number.POSITIVE_INFINITY
  if (endless || (Number.isFinite(value) && (value as number) > 0)) return
  throw new OptionError(name, `must be a number of milliseconds above 0; it is ${shown(value)}`)
}

/*
 * Exponential backoff with full jitter, so that clients that were rejected together do not return
 * together.
 */

interface BackoffLimits {
  /** The upper bound of the first wait. */
  readonly firstMs: Milliseconds
  /** The upper bound of every wait. */
  readonly mostMs: Milliseconds
}

/**
 * Returns a random wait after this number of consecutive failures, between zero and a bound that
 * doubles with each failure.
 */
export function backoff(random: Random, limits: BackoffLimits, failures: number): Milliseconds {
  const bound = Math.min(limits.mostMs, limits.firstMs * 2 ** Math.min(failures - 1, 30))
  return random.between(0, bound)
}
