/** A run that is recorded event by event: that of one cluster, or of two side by side. */
import { chapterOf, type Flight, type Moment, type News } from './recording.ts'
import type { Action, Plan } from './session.ts'

/** A recording ends after this number of events, to bound its memory. */
export const momentsMax = 50_000

export interface NextEvent {
  readonly time: number
  /** A comment from the script, shown as a chapter heading before this event; null if none. */
  readonly chapter: string | null
}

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

  /**
   * Runs up to a user's action, which must not precede the last event. In the plan, it replaces the
   * actions that have not happened yet.
   */
  act(action: Action): void {
    const done = this.plan.actions.slice(0, this.#actionsDone)
    this.plan = { ...this.plan, actions: [...done, action] }
    this.runWhile(() => this.#actionsDone < this.plan.actions.length)
  }

  /** Runs until this time has passed, or nothing more happens. */
  runTo(time: number): void {
    this.runWhile(() => this.last.time < time)
  }

  runWhile(condition: () => boolean): void {
    while (condition()) if (!this.advance()) return
  }

  /** Returns the chapter of the next moment, which has these sentences. */
  protected chapterAfter([first]: readonly News[]): string | undefined {
    if (this.scriptEnd !== null) return undefined
    return first?.weight === 'chapter' ? first.text : this.moments.at(-1)?.chapter
  }

  /** Carries out the user's next action if it comes before the event. Returns whether it did. */
  protected runActionDueBefore(event: NextEvent | null): boolean {
    const action = this.plan.actions[this.#actionsDone]
    if (action === undefined || (event !== null && event.time <= action.time)) return false
    this.#actionsDone += 1
    if (this.scriptEnd === null) this.#removeUnfinishedChapter(event)
    this.interrupt(action)
    return true
  }

  /** Removes the heading of a chapter that an action cuts short: it describes cancelled events. */
  #removeUnfinishedChapter(next: NextEvent | null): void {
    const at = this.moments.findLastIndex((moment) => chapterOf(moment) !== null)
    const moment = this.moments[at]
    if (moment === undefined) return
    const isFinished = next?.chapter != null && next.chapter !== chapterOf(moment)
    if (!isFinished) this.moments[at] = { ...moment, news: moment.news.slice(1) }
  }
}
