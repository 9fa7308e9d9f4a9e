/**
 * Lets simulated time pass only while the program waits for a result of the simulation. Time
 * advances between turns of the real event loop. It stops for one turn whenever a wait is over, so
 * the waiting code continues at exactly that simulated time. As long as the program waits for
 * nothing else, the run depends only on the simulation.
 */
// Imported, because a test runner's fake timers replace the global `setImmediate`.
import { setImmediate } from 'node:timers'

/** Yield to the real event loop after this many events, so that a test's timeout can fire. */
const eventsPerTurnMax = 5000

const sleepBuffer = new Int32Array(new SharedArrayBuffer(4))

/** Whether a file system request is pending. If so, sleeps briefly to avoid a busy wait. */
export function isUsingFiles(): boolean {
  const isUsing = process.getActiveResourcesInfo().some((kind) => /^FSReq|CloseReq$/.test(kind))
  if (isUsing) Atomics.wait(sleepBuffer, 0, 0, 0.05)
  return isUsing
}

export class SimulatedTime {
  /** If true, each event waits until the previous event's promises and file operations settle. */
  hasFiles = false
  readonly #runNextEvent: () => void
  readonly #afterEventCallbacks = new Set<() => void>()
  #pendingWaits = 0
  #interruptions = 0
  #isAdvancing = false

  /** `step` executes the next event. If there are no more events, it must end all waits. */
  constructor(step: () => void) {
    this.#runNextEvent = step
  }

  /** Starts a wait. Time advances from the next event-loop turn, once the caller is awaiting. */
  begin(): void {
    this.#pendingWaits += 1
    if (this.#isAdvancing) return
    this.#isAdvancing = true
    setImmediate(() => this.#advance())
  }

  /** Ends a wait. The waiting code continues in the next turn. */
  end(): void {
    this.#pendingWaits -= 1
    this.#interruptions += 1
  }

  /** Pauses simulated time for one turn of the event loop, so that pending promises can run. */
  interrupt(): void {
    this.#interruptions += 1
  }

  /** Calls `look` after each event. */
  watch(look: () => void): void {
    this.#afterEventCallbacks.add(look)
  }

  unwatch(look: () => void): void {
    this.#afterEventCallbacks.delete(look)
  }

  #advance(): void {
    const before = this.#interruptions
    const eventsMax = this.hasFiles ? Number(!isUsingFiles()) : eventsPerTurnMax
    for (let events = 0; events < eventsMax; events++) {
      if (this.#pendingWaits === 0 || this.#interruptions !== before) break
      this.#runNextEvent()
      for (const look of [...this.#afterEventCallbacks]) look()
    }
    if (this.#pendingWaits > 0) setImmediate(() => this.#advance())
    else this.#isAdvancing = false
  }
}
