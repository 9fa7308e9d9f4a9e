/**
 * Decides which waiting commands are not worth sending. In a lasting overload, each command would
 * otherwise be sent just before its caller gives up, and none would succeed. Shedding begins only
 * when calls fail anyway, so a burst that fits into its timeout loses nothing.
 */
import type { Milliseconds } from '../raft/index.ts'
import type { ClientOperation } from './operation.ts'

/** Shedding begins when this many callers in a row have given up, each at a different time. */
const giveUpsMin = 3

/** It also begins when a command has less than this share of the expected latency left. */
const hopelessShare = 0.5

/** Calls that end closer together than this probably share a signal or a timer. */
const sameTimeMs: Milliseconds = 2

/** A command needs this many times the expected latency, because latencies vary. */
const latencyMargin = 1.5

/** A command is shed only if it has less than this share of the newest command's time left. */
const shedShareMax = 0.6

export class LoadShedding {
  #isActive = false
  #giveUps = 0
  #lastGiveUpAt: Milliseconds = Number.NEGATIVE_INFINITY
  /** The age at which callers abort their commands. A signal does not reveal its deadline. */
  #abortAgeMs: Milliseconds = Number.POSITIVE_INFINITY

  get isActive(): boolean {
    return this.#isActive
  }

  /** Records a command that has timed out, or was aborted, while others were waiting. */
  givenUp({ startedAt, deadline }: ClientOperation, now: Milliseconds): void {
    if (now >= this.#lastGiveUpAt + sameTimeMs) {
      this.#giveUps += 1
      this.#lastGiveUpAt = now
    }
    if (this.#giveUps < giveUpsMin) return
    this.#isActive = true
    if (now < deadline) this.#abortAgeMs = now - startedAt
  }

  answered(): void {
    this.#giveUps = 0
  }

  /** Ends the shedding, because a command could be sent without waiting. */
  end(): void {
    this.#isActive = false
    this.#abortAgeMs = Number.POSITIVE_INFINITY
  }

  /** Returns the time at which the caller of a command will probably give up. */
  deadlineOf({ startedAt, deadline, hasSignal }: ClientOperation, now: Milliseconds): Milliseconds {
    const abortAt = startedAt + this.#abortAgeMs
    return hasSignal && abortAt > now ? Math.min(abortAt, deadline) : deadline
  }

  /** Sheds a command that would be answered too late, if the newest one could still succeed. */
  tryToShed(
    command: ClientOperation,
    newest: ClientOperation,
    latencyMs: Milliseconds,
    now: Milliseconds,
  ): boolean {
    // Its signal may never abort, and a shed command without a timeout would then wait forever.
    if (command.deadline === Number.POSITIVE_INFINITY) return false
    const neededMs = (this.#isActive ? latencyMargin : hopelessShare) * latencyMs
    const leftMs = this.deadlineOf(command, now) - now
    const newestLeftMs = this.deadlineOf(newest, now) - now
    if (leftMs >= Math.min(neededMs, shedShareMax * newestLeftMs)) return false
    // One call with a short timeout of its own shows no overload.
    if (now - command.startedAt > latencyMs) this.#isActive = true
    return true
  }
}
