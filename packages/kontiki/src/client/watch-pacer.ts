/**
 * Spreads a burst of watch requests over time. After a lost connection, a client sends all its
 * watches again. The renewals of its locks use the same connection, and must not wait behind them.
 */
import type { Clock } from '../ports/index.ts'
import type { Milliseconds } from '../raft/index.ts'
import { type ClientOperation, OperationList } from './operation.ts'
import { Alarm, type TimerWheel } from './timer-wheel.ts'

/** 32,000 requests a second, which is less than a server can read. */
const watchesPerInterval = 256
const intervalMs: Milliseconds = 8

/** The timer of a busy process fires late. It then makes up for this many missed intervals. */
const intervalsAtOnceMax = 32

interface WatchPacerParts {
  readonly clock: Clock
  readonly wheel: TimerWheel
  /** Receives each watch when its time has come. */
  readonly route: (watch: ClientOperation) => void
}

export class WatchPacer {
  readonly waiting: OperationList = new OperationList()
  readonly #parts: WatchPacerParts
  readonly #alarm = new Alarm(() => this.#release(true))
  #intervalEnd: Milliseconds = Number.NEGATIVE_INFINITY
  #left = 0

  constructor(parts: WatchPacerParts) {
    this.#parts = parts
  }

  add(watch: ClientOperation): void {
    this.waiting.add(watch)
    if (!this.#alarm.isSet) this.#release(false)
  }

  #release(isBacklogged: boolean): void {
    const { clock, wheel, route } = this.#parts
    const now = clock.now()
    if (now >= this.#intervalEnd) {
      const missed = isBacklogged ? Math.floor((now - this.#intervalEnd) / intervalMs) : 0
      this.#left = watchesPerInterval * Math.min(1 + missed, intervalsAtOnceMax)
      // The wheel fires at multiples of its precision, so other ends would waste half the time.
      this.#intervalEnd = (Math.floor(now / intervalMs) + 1) * intervalMs
    }
    for (let next = this.waiting.first; next !== null; next = this.waiting.first) {
      if (this.#left === 0) {
        wheel.set(this.#alarm, this.#intervalEnd)
        return
      }
      this.#left -= 1
      this.waiting.remove(next)
      route(next)
    }
  }
}
