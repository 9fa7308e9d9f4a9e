/**
 * Limits the commands that one client has in flight, so that the log takes no more than the members
 * can apply and replicate in time. Further commands wait in the client. An entry in the log must be
 * applied even after its caller has given up, and every read and renewal waits for it. Only the
 * client knows a call's deadline, and only a command that was never sent certainly had no effect. A
 * fixed limit, as in etcd, would not fit commands that take anything from microseconds to a second.
 *
 * Each answer is a measurement: this much was in flight, and it took this long. The next limit is
 * the amount that would take the target time, plus a constant. As in FAST TCP, that constant makes
 * the limits of competing clients converge to equal shares.
 *
 * A command of unknown cost has the weight 1, and a small command of the store a fraction of that.
 *
 * The time that committed entries wait for the state machine limits the number of commands, and the
 * rest of the round trip limits the bytes. The round trip alone would not do: slow syncs and
 * distant members make it long, however few commands are in flight. Queries do not wait in the
 * window, because some of them wait for a lock or run for minutes.
 */
import type { Milliseconds } from '../raft/index.ts'
import type { Backlog } from '../wire/index.ts'
import type { ClientOptions } from './options.ts'

/** The limits while the cost of the commands is unknown. */
const initialWeight = 32
const initialBytes = 512 * 1024

/** The constants that are added to each new limit. */
const addedWeight = 1
const addedBytes = 16 * 1024

/** A cheap command weighs at least this much, and 1 from the size of `addedBytes` on. */
const weightMin = 1 / 32

/** The target times, as fractions of the timeout: for the state machine, and for replication. */
const applyShare = 0.1
const replicationShare = 0.4

/** A server with a backlog is also slow to read, replicate and answer requests. */
const backlogMargin = 4

/** The time that a command may take while no answer has reported a backlog. */
const slowCommandMs: Milliseconds = 50

/** Up to this time, a further round trip costs the callers little. */
const shortRoundTripMs: Milliseconds = 50

/**
 * The factors by which the number of commands may grow in a round trip. Cheap commands say little
 * about the next ones, so it grows slowly where round trips are short.
 */
const slowGrowth = 4
const fastGrowth = 32

/** After this time without a command, the next commands may be of another kind. */
const idleMs: Milliseconds = 1000

/** A command in flight, and the state of the window when it was sent. */
export interface Flight {
  readonly weight: number
  readonly bytes: number
  readonly timeoutMs: Milliseconds
  readonly sentAt: Milliseconds
  /** These two include the command itself. */
  readonly weightInFlight: number
  readonly bytesInFlight: number
  /** These three were measured at the last answer before this command was sent. */
  readonly previousLatencyMs: Milliseconds
  readonly previousBacklogMs: Milliseconds
  readonly previousOwnBacklogMs: Milliseconds
}

export class CongestionWindow {
  readonly #options: ClientOptions
  #commands = 0
  #weight = 0
  #bytes = 0
  #weightMax = initialWeight
  #bytesMax = initialBytes
  #answeredAt: Milliseconds = Number.NEGATIVE_INFINITY
  #abandonedAt: Milliseconds = Number.NEGATIVE_INFINITY
  #backlogMs: Milliseconds = 0
  /** The part of the backlog that this client must react to. */
  #ownBacklogMs: Milliseconds = 0
  /** When an answer last reported that part above the target. */
  #congestedAt: Milliseconds = Number.NEGATIVE_INFINITY
  #latencyMs: Milliseconds = 0
  #expectedLatencyMs: Milliseconds = 0

  constructor(options: ClientOptions) {
    this.#options = options
  }

  /** Whether another command may be sent. A single command always may, whatever its size. */
  get isOpen(): boolean {
    const { inFlightMin = 1, inFlightMax } = this.#options
    if (this.#commands >= inFlightMax) return false
    if (this.#commands < inFlightMin) return true
    return this.#weight < this.#weightMax && this.#bytes < this.#bytesMax
  }

  /** The time of the last answer to a command. */
  get answeredAt(): Milliseconds {
    return this.#answeredAt
  }

  /** The longest time for which earlier commands may keep a healthy leader from answering. */
  get longestWorkMs(): Milliseconds {
    const earlierCommands = Math.min(this.#commands - 1, initialWeight)
    return Math.max(backlogMargin * this.#backlogMs, earlierCommands * slowCommandMs)
  }

  /** The shorter of two successive round trips, so that a pause or an election does not count. */
  get expectedLatencyMs(): Milliseconds {
    return this.#expectedLatencyMs
  }

  /** Counts a command that is sent now. */
  add(bytes: number, isCheap: boolean, timeoutMs: Milliseconds, now: Milliseconds): Flight {
    if (this.#commands === 0 && now >= Math.max(this.#answeredAt, this.#abandonedAt) + idleMs) {
      this.#weightMax = initialWeight
      this.#bytesMax = initialBytes
      this.#backlogMs = 0
      this.#ownBacklogMs = 0
    }
    const weight = isCheap ? Math.min(1, Math.max(weightMin, bytes / addedBytes)) : 1
    this.#commands += 1
    this.#weight += weight
    this.#bytes += bytes
    return {
      weight,
      bytes,
      timeoutMs,
      sentAt: now,
      weightInFlight: this.#weight,
      bytesInFlight: this.#bytes,
      previousLatencyMs: this.#latencyMs,
      previousBacklogMs: this.#backlogMs,
      previousOwnBacklogMs: this.#ownBacklogMs,
    }
  }

  /** Adjusts the limits to an answer. */
  measure(flight: Flight, { backlogMs, othersBacklogMs }: Backlog, now: Milliseconds): void {
    const ownMs = backlogMs - othersBacklogMs
    this.#answeredAt = now
    // The log can be empty for a moment while many commands are on their way to it.
    this.#backlogMs = Math.max(backlogMs, Math.floor(flight.previousBacklogMs / 2))
    this.#ownBacklogMs = Math.max(ownMs, Math.floor(flight.previousOwnBacklogMs / 2))
    this.#latencyMs = now - flight.sentAt
    this.#expectedLatencyMs = Math.min(this.#latencyMs, flight.previousLatencyMs)
    const replicationMs = Math.max(1, this.#latencyMs - backlogMs)
    if (ownMs > this.#applyTargetMs(flight)) this.#congestedAt = now
    this.#weightMax = this.#nextWeightMax(flight, replicationMs)
    this.#bytesMax = this.#nextBytesMax(flight, replicationMs)
  }

  /** Stops counting a command that causes no more work: it was applied, or refused. */
  remove(flight: Flight): void {
    this.#commands -= 1
    this.#weight -= flight.weight
    this.#bytes -= flight.bytes
  }

  /**
   * Stops counting a command whose caller has given up. It may still be in the log, so no other
   * command gets its place before the next measurement.
   */
  abandon(flight: Flight, now: Milliseconds): void {
    this.remove(flight)
    this.#abandonedAt = now
    this.#weightMax -= flight.weight
    this.#bytesMax -= flight.bytes
    // Otherwise each next command would also get too little time, and none would be measured. If
    // the last answer was prompt, the cause is more likely an outage, which can end at any moment.
    if (this.#latencyMs > this.#applyTargetMs(flight) / 4) {
      this.#expectedLatencyMs = Math.max(this.#expectedLatencyMs, now - flight.sentAt)
    }
  }

  #applyTargetMs(flight: Flight): Milliseconds {
    return applyShare * Math.min(flight.timeoutMs, this.#options.timeoutMs)
  }

  #nextWeightMax(flight: Flight, replicationMs: Milliseconds): number {
    const { weightInFlight, sentAt } = flight
    const ownMs = this.#ownBacklogMs
    const factor = ownMs === 0 ? Infinity : this.#applyTargetMs(flight) / ownMs
    const fitting = weightInFlight * factor + addedWeight
    // Repeated commands are answered at once, also by a server that has just reported a backlog.
    if (this.#congestedAt > sentAt) return Math.min(fitting, weightInFlight + addedWeight)
    const growth = replicationMs <= shortRoundTripMs ? slowGrowth : fastGrowth
    return Math.min(fitting, Math.max(initialWeight, growth * weightInFlight, this.#weight))
  }

  #nextBytesMax(flight: Flight, replicationMs: Milliseconds): number {
    const targetMs = replicationShare * this.#options.timeoutMs
    const fitting = (Math.max(1, flight.bytesInFlight) * targetMs) / replicationMs + addedBytes
    if (replicationMs > targetMs) return fitting
    // A few bytes that arrive in time do not show that more bytes would be late.
    return Math.max(fitting, Math.min(this.#bytesMax + addedBytes, initialBytes))
  }
}
