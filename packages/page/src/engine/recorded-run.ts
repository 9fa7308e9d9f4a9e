/** A run that is recorded event by event: that of one cluster, or of two side by side. */
import type { Flight, Moment } from './recording.ts'
import type { Action, Plan } from './session.ts'

/** A recording ends after this number of events, to bound its memory. */
export const momentsMax = 50_000

export abstract class RecordedRun {
  abstract plan: Plan
  /** The time at which the script ended; null while it runs. */
  scriptEnd: number | null = null
  readonly moments: Moment[] = []
  #actionsDone = 0

  /** Runs the next event. Returns false if there is none. */
  abstract advance(): boolean
  /** Carries out a user's action at once, before the next scheduled event. */
  abstract interrupt(action: Action): void
  /** Returns the messages that were sent or ended since the last call. */
  abstract takeFlights(): Flight[]

  get last(): Moment {
    return this.moments.at(-1) as Moment
  }

  /** Whether nothing more can happen in this run. */
  get isOver(): boolean {
    return this.last.breach !== null || this.moments.length >= momentsMax
  }

  /** Adds a user's action to the plan, and runs up to it. It must not precede the last event. */
  act(action: Action): void {
    this.plan = { ...this.plan, actions: [...this.plan.actions, action] }
    this.runWhile(() => this.#actionsDone < this.plan.actions.length)
  }

  /** Runs until this time has passed, or nothing more happens. */
  runTo(time: number): void {
    this.runWhile(() => this.last.time < time)
  }

  runWhile(condition: () => boolean): void {
    while (condition()) if (!this.advance()) return
  }

  /** Carries out the user's next action if it comes before the event. Returns whether it did. */
  protected runActionDueBefore(event: { readonly time: number } | null): boolean {
    const action = this.plan.actions[this.#actionsDone]
    if (action === undefined || (event !== null && event.time <= action.time)) return false
    this.#actionsDone += 1
    this.interrupt(action)
    return true
  }
}
