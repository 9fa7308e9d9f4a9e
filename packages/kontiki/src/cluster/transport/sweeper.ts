/**
 * One timer for many connections. Timeouts are counted in sweeps, not in elapsed time. After a
 * pause of this process only one sweep has passed, so a connection does not count as silent just
 * because this process could not read it.
 */

/** An object that a {@link Sweeper} checks regularly. */
export interface Sweepable {
  sweep(): void
}

/** One timer for each interval. All sweepers share them, because each timer wakes the process. */
const timersByInterval = new Map<
  number,
  { readonly swept: Set<Sweepable>; readonly timer: NodeJS.Timeout }
>()

/** Calls `sweep` of all its objects at a fixed interval. */
export class Sweeper {
  readonly sweepMs: number
  readonly #connections = new Set<Sweepable>()

  constructor(sweepMs: number) {
    this.sweepMs = sweepMs
  }

  /** The number of objects that this sweeper checks. */
  get size(): number {
    return this.#connections.size
  }

  /**
   * Returns the number of sweeps that take at least `ms`. It is one more than the quotient, since
   * the first sweep may follow at once.
   */
  sweepsIn(ms: number): number {
    return Math.ceil(ms / this.sweepMs) + 1
  }

  add(swept: Sweepable): void {
    this.#connections.add(swept)
    if (!timersByInterval.has(this.sweepMs)) {
      const all = new Set<Sweepable>()
      const timer = setInterval(() => {
        for (const one of all) one.sweep()
      }, this.sweepMs)
      timersByInterval.set(this.sweepMs, { swept: all, timer })
    }
    timersByInterval.get(this.sweepMs)?.swept.add(swept)
  }

  delete(swept: Sweepable): void {
    this.#connections.delete(swept)
    const round = timersByInterval.get(this.sweepMs)
    if (round?.swept.delete(swept) !== true || round.swept.size > 0) return
    clearInterval(round.timer)
    timersByInterval.delete(this.sweepMs)
  }
}
