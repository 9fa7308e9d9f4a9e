/**
 * The clock of the driver. The real one is monotonic and cannot be set back. The simulated one can
 * drift, jump and stop.
 */
import type { Milliseconds } from '../raft/index.ts'

export interface Clock {
  /**
   * Returns monotonic milliseconds with a fraction. They count from 1970, by the host's clock when
   * the process started. Only differences are reliable.
   */
  now(): Milliseconds
  /**
   * Returns the total time that `now` has missed, because the host was suspended. Omitted if the
   * clock cannot detect that.
   */
  suspendedMs?(): Milliseconds
  /**
   * Calls `wake` once, at `deadline` or later, and never during this call. There is one alarm: a
   * new call replaces the previous one. If the deadline has passed, `wake` is called as soon as
   * possible, but after all input that is already waiting. So after a pause, messages are processed
   * first.
   */
  wakeAt(deadline: Milliseconds, wake: () => void): void
  /** Calls `callback` once, after the input that is already waiting. `cancel` does not stop it. */
  soon(callback: () => void): void
  /** Cancels the alarm. */
  cancel(): void
}
