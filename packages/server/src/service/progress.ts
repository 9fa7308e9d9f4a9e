/** Shows the progress of long work: in lines of the log, and as a bar on a terminal. */
import { sizeText } from 'kontiki/internal/base/space.js'
import type { ServerLog } from './log.ts'

/** No progress is shown for work that ends within this time. */
const showAfterMs = 1000
const lineIntervalMs = 5000
const barIntervalMs = 100
const barColumns = 20

export interface ProgressSettings {
  /** Called once, when the work turns out to be slow. */
  readonly onSlow?: () => void
  readonly terminal?: Pick<NodeJS.WriteStream, 'isTTY' | 'columns' | 'write'>
  readonly now?: () => number
}

/** The progress of one piece of work. It needs no timer, so the work may block the event loop. */
export class Progress {
  readonly #log: Pick<ServerLog, 'write'>
  readonly #onSlow: (() => void) | undefined
  readonly #terminal: NonNullable<ProgressSettings['terminal']>
  readonly #now: () => number
  #nextBarAt: number
  #nextLineAt = 0
  /** The step named in the last log line; null before the first line. */
  #shownStep: string | null = null

  constructor(log: Pick<ServerLog, 'write'>, settings: ProgressSettings = {}) {
    this.#log = log
    this.#onSlow = settings.onSlow
    this.#terminal = settings.terminal ?? process.stderr
    this.#now = settings.now ?? (() => performance.now())
    this.#nextBarAt = this.#now() + showAfterMs
  }

  /** Reports progress; cheap enough to call very often. `step` is like "loading the snapshot". */
  readonly report = (step: string, doneBytes: number, totalBytes: number): void => {
    const now = this.#now()
    if (now < this.#nextBarAt) return
    this.#nextBarAt = now + barIntervalMs
    if (this.#shownStep === null) this.#onSlow?.()
    // Cap the count, because the total can be an estimate.
    const bytes = Math.min(doneBytes, totalBytes)
    const share = bytes / Math.max(1, totalBytes)
    const amount = `${Math.floor(100 * share)}% of ${sizeText(totalBytes)}`
    if (step !== this.#shownStep || now >= this.#nextLineAt) {
      this.#shownStep = step
      this.#nextLineAt = now + lineIntervalMs
      this.#log.write('info', 'progress', `${step}: ${amount}`, { bytes, totalBytes })
    }
    const bar = '#'.repeat(Math.floor(barColumns * share)).padEnd(barColumns, '-')
    this.#draw(`[${bar}] ${amount}, ${step}`)
  }

  /** Removes the bar. A later report draws it again. */
  end(): void {
    if (this.#shownStep !== null) this.#draw('')
  }

  /** Draws the bar, and returns the cursor to column 1, so that the next log line overwrites it. */
  #draw(text: string): void {
    const { isTTY, columns } = this.#terminal
    if (isTTY) this.#terminal.write(`${text.slice(0, (columns || 80) - 1)}\x1b[K\r`)
  }
}
