/**
 * The snapshots and checksums that are reading the state of a `defineMachine`. Each reads an image
 * of the state, so a command with a draft need not wait. Any other change finishes them first.
 */
import type { Steps } from '../../base/steps.ts'
import type { StateImage } from './state-image.ts'

/** After this many commands, a reading takes a step. So it ends even if its reader has left. */
const commandsPerStep = 1024

type Outcome<Result> = { readonly result: Result } | { readonly error: unknown }

/** Work whose steps are run by its reader, or by the commands. */
class Reading<Result> {
  readonly image: StateImage
  readonly #steps: Steps<Result>
  outcome: Outcome<Result> | null = null

  constructor(image: StateImage, steps: Steps<Result>) {
    this.image = image
    this.#steps = steps
  }

  /** An exception is kept for the reader. In a command, it would fail on one server only. */
  step(): void {
    try {
      const step = this.#steps.next()
      if (step.done === true) this.outcome = { result: step.value }
    } catch (error) {
      this.outcome = { error }
    }
  }
}

export class StateReadings {
  readonly #pending = new Set<Reading<unknown>>()
  #commands = 0

  get isEmpty(): boolean {
    return this.#pending.size === 0
  }

  /** Begins to read an image with `steps`. Returns the steps for the reader. */
  begin<Result>(image: StateImage, steps: Steps<Result>): Steps<Result> {
    const reading = new Reading(image, steps)
    this.#pending.add(reading)
    return this.#read(reading)
  }

  /** See {@link StateImage.preserve}. */
  readonly preserve = (object: object, keys: Iterable<string> | null): void => {
    for (const { image } of this.#pending) image.preserve(object, keys)
  }

  /** Must be called after each command that has not waited. */
  countCommand(): void {
    if (this.isEmpty || ++this.#commands % commandsPerStep !== 0) return
    for (const reading of this.#pending) this.#step(reading)
  }

  /** Finishes all readings, so that the state can be changed without `preserve`. */
  *complete(): Steps<void> {
    for (const reading of this.#pending) {
      while (this.#pending.has(reading) && this.#step(reading) === null) yield
    }
  }

  /** Forgets the readings of a state that has been replaced, and so will not change again. */
  clear(): void {
    this.#pending.clear()
  }

  *#read<Result>(reading: Reading<Result>): Steps<Result> {
    try {
      let outcome = this.#step(reading)
      for (; outcome === null; outcome = this.#step(reading)) yield
      if ('error' in outcome) throw outcome.error
      return outcome.result
    } finally {
      this.#pending.delete(reading)
    }
  }

  #step<Result>(reading: Reading<Result>): Outcome<Result> | null {
    if (reading.outcome === null) reading.step()
    if (reading.outcome !== null) this.#pending.delete(reading)
    return reading.outcome
  }
}
