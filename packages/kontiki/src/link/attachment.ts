/** The worker's side of a link: follows the holders of a directory, and takes over after one. */
import { assert } from '../base/assert.ts'
import type { WorkerReport } from './frames.ts'
import { attach, type HostLink, isLocked, type Later } from './host-link.ts'

export interface AttachmentParts {
  /** When the worker has started, in milliseconds since 1970. */
  readonly startedAt: number
  readonly later: Later
  /** Returns the links to all processes that may hold the directory. Throws if it is unusable. */
  holders(): readonly HostLink[]
  /** Returns an error if the holder has other settings than this worker. */
  refusal(report: WorkerReport, holder: HostLink): Error | null
  /** Starts the member in this process. The error `LOCKED` means that another process was first. */
  start(done: (error: Error | null) => void): void
  /** Called with each report of a holder. */
  reported(report: WorkerReport, holder: HostLink): void
  /** The worker can neither attach nor take over. */
  failed(error: Error): void
}

/**
 * - `takingOver`: the worker looks for a holder, or tries to become the holder. It begins so.
 * - `attached`: another process or call runs the member.
 * - `holding`: this worker runs the member.
 */
type State = 'takingOver' | 'attached' | 'holding' | 'closed'

const nextStates: Readonly<Record<State, readonly State[]>> = {
  takingOver: ['attached', 'holding', 'closed'],
  attached: ['takingOver', 'closed'],
  holding: ['closed'],
  closed: [],
}

/** Processes that try to lock a directory at the same moment can all give up. */
const attemptsMax = 10

/** The newest process takes over first, because a reload ends the older ones next. */
const rankMs = 100

export class Attachment {
  readonly #parts: AttachmentParts
  #state: State = 'takingOver'
  /** Cancels the timer or closes the connection for which the worker waits. */
  #cancel = (): void => {}

  constructor(parts: AttachmentParts) {
    this.#parts = parts
  }

  get state(): State {
    return this.#state
  }

  /** Attaches to the holder, or starts the member if there is no holder. */
  begin(): void {
    this.#search(1)
  }

  /** Stops following. The caller closes a member that this worker runs or is starting. */
  close(): void {
    if (this.#state !== 'closed') this.#become('closed')
    this.#cancel()
  }

  #become(state: State): void {
    assert(nextStates[this.#state].includes(state), `a worker is ${state} after ${this.#state}`)
    this.#state = state
  }

  #search(attempt: number): void {
    assert(this.#state === 'takingOver', 'only a worker without a holder searches for one')
    let holders: readonly HostLink[]
    try {
      holders = this.#parts.holders()
    } catch (error) {
      this.#fail(error as Error)
      return
    }
    this.#attachToFirst(holders, attempt)
  }

  #attachToFirst([holder, ...others]: readonly HostLink[], attempt: number): void {
    if (holder === undefined) return void this.#start(attempt)
    const { startedAt, later } = this.#parts
    let rank = 0
    const connection = attach(holder, { kind: 'attach', startedAt }, later, {
      reported: (report) => {
        if (this.#state === 'takingOver') {
          const refusal = this.#parts.refusal(report, holder)
          if (refusal !== null) return this.#fail(refusal)
          this.#become('attached')
        }
        rank = report.rank
        this.#parts.reported(report, holder)
      },
      ended: (isExclusive) => {
        if (this.#state === 'attached') {
          this.#become('takingOver')
          this.#cancel = later(rank * rankMs, () => this.#search(1))
        } else if (isExclusive) this.#start(attemptsMax)
        else this.#attachToFirst(others, attempt)
      },
    })
    this.#cancel = connection.close
  }

  #start(attempt: number): void {
    this.#parts.start((error) => {
      if (this.#state === 'closed') return
      if (error === null) this.#become('holding')
      else if (isLocked(error) && attempt < attemptsMax) this.#search(attempt + 1)
      else this.#fail(error)
    })
  }

  #fail(error: Error): void {
    this.close()
    this.#parts.failed(error)
  }
}
