/**
 * Long work in short steps, so that a server sends its heartbeats meanwhile. The work is a
 * generator that yields after each step. It counts its work instead of reading a clock, so the
 * simulator and the tests run it in the same way each time.
 */

/** Work that yields after each step, and returns its result. */
export type Steps<Result> = Generator<void, Result, void>

/** The units of work in one step, which takes a millisecond or two. Reading one key is one unit. */
export const defaultStepWork = 4096

/** Counts the work of one request: `if (pace.spend(1)) yield`. */
export class Pace {
  readonly #stepWork: number
  #workLeft: number

  constructor(stepWork: number = defaultStepWork) {
    this.#stepWork = stepWork
    // The first step is shorter, because many requests can start in one turn of the event loop.
    this.#workLeft = stepWork / 4
  }

  /** Adds work without ending the step, where the caller cannot yield. */
  add(work: number): void {
    this.#workLeft -= work
  }

  /** Adds work. Returns true if the step is over. */
  spend(work: number): boolean {
    this.#workLeft -= work
    if (this.#workLeft > 0) return false
    this.#workLeft = this.#stepWork
    return true
  }
}

/** Returns the units of work for copying or comparing this many bytes. */
export function workOfBytes(length: number): number {
  return length >>> 7
}

/** Runs all steps at once. */
export function finish<Result>(steps: Steps<Result>): Result {
  for (;;) {
    const step = steps.next()
    if (step.done === true) return step.value
  }
}

/** Sorts in steps, and returns the sorted array. Equal items keep their order. Reuses `items`. */
export function* sorted<Item>(
  items: Item[],
  compare: (a: Item, b: Item) => number,
  pace: Pace,
): Steps<Item[]> {
  const { length } = items
  let [from, to] = [items, items.slice()]
  for (let width = 1; width < length; width *= 2) {
    for (let start = 0; start < length; start += 2 * width) {
      const middle = Math.min(start + width, length)
      const end = Math.min(middle + width, length)
      // Skip the comparisons if the two runs are already in order, as they often are.
      const isInOrder =
        middle === end || compare(from[middle - 1] as Item, from[middle] as Item) <= 0
      for (let at = start, left = start, right = middle; at < end; at++) {
        const isLeft =
          right === end ||
          (left < middle && (isInOrder || compare(from[left] as Item, from[right] as Item) <= 0))
        to[at] = from[isLeft ? left++ : right++] as Item
        if (pace.spend(0.5)) yield
      }
    }
    ;[from, to] = [to, from]
  }
  return from
}

interface Job {
  readonly steps: Steps<unknown>
  readonly done: (result: never) => void
  readonly failed: (error: unknown) => void
}

/** The most jobs that run at once, round-robin. Further jobs wait unstarted, to save memory. */
const activeJobsMax = 8

/** Runs one step in each turn of the event loop, however many jobs there are. */
export class StepQueue {
  readonly #soon: (callback: () => void) => void
  readonly #jobs: Job[] = []
  #roundRobinCounter = 0
  #isScheduled = false

  /** `soon` schedules a callback for a later turn of the event loop. */
  constructor(soon: (callback: () => void) => void) {
    this.#soon = soon
  }

  get length(): number {
    return this.#jobs.length
  }

  add<Result>(
    steps: Steps<Result>,
    done: (result: Result) => void,
    failed: (error: unknown) => void,
  ): void {
    this.#jobs.push({ steps, done, failed })
    this.#schedule()
  }

  /** Cancels all jobs without calling their callbacks. */
  clear(): void {
    for (const { steps } of this.#jobs.splice(0)) steps.return(undefined)
  }

  #schedule(): void {
    if (this.#isScheduled || this.#jobs.length === 0) return
    this.#isScheduled = true
    this.#soon(() => {
      this.#isScheduled = false
      if (this.#jobs.length > 0) this.#step()
      this.#schedule()
    })
  }

  #step(): void {
    const at = this.#roundRobinCounter++ % Math.min(this.#jobs.length, activeJobsMax)
    const { steps, done, failed } = this.#jobs[at] as Job
    let step: IteratorResult<void, unknown>
    try {
      step = steps.next()
    } catch (error) {
      this.#jobs.splice(at, 1)
      failed(error)
      return
    }
    if (step.done !== true) return
    this.#jobs.splice(at, 1)
    done(step.value as never)
  }
}
