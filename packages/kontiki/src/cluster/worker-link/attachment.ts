/** A worker attaches to the process that runs the member (the holder), and takes over from it. */
import { assert } from '../../base/assert.ts'
import type { FeatureStatus, Features } from '../../consensus/state-machine/index.ts'
import { encodeFrame, type WorkerReport } from './frames.ts'
import { attach, type HostLink, isLocked, type StartTimer } from './host-link.ts'

interface AttachmentParts {
  /** When the worker has started, in milliseconds since 1970. */
  readonly startedAt: number
  /** How long a start takes until it locks the directory. A thread must first load its code. */
  readonly startMs: number
  /** The features of the worker's program. */
  readonly features: FeatureStatus | null
  /** The timeout of {@link Attachment.leave}; null if the member has no vote to hand over. */
  readonly handOverTimeoutMs: number | null
  readonly later: StartTimer
  /** Returns the links to all processes that may hold the directory. Throws if it is unusable. */
  holders(): readonly HostLink[]
  /** Returns an error if the holder has other settings than this worker. */
  refusal(report: WorkerReport, holder: HostLink): Error | null
  /**
   * Starts the member in this process. `expected` has the features of the previous holder's
   * workers. The error `LOCKED` means that another process has locked the directory first.
   */
  start(expected: Features | null, done: (error: Error | null) => void): void
  /** Called with each status report from the process that runs the member. */
  reported(report: WorkerReport, holder: HostLink): void
  /** Called when the worker can neither attach to a running member nor start the member itself. */
  failed(error: Error): void
}

/**
 * - `takingOver`: the worker looks for a holder, or tries to become the holder. The initial state.
 * - `attached`: another process or call runs the member.
 * - `holding`: this worker runs the member.
 */
type State = 'takingOver' | 'attached' | 'holding' | 'closed'

const transitions: Readonly<Record<State, readonly State[]>> = {
  takingOver: ['attached', 'holding', 'closed'],
  attached: ['takingOver', 'closed'],
  holding: ['closed'],
  closed: [],
}

/** The attempts to lock the directory. Processes that try at the same moment can all fail. */
const attemptsMax = 10

/** Workers take over this far apart, the newest first, because a reload ends the older ones. */
const delayPerRankMs = 100

export class Attachment {
  readonly #parts: AttachmentParts
  #state: State = 'takingOver'
  /** Cancels the timer or closes the connection for which the worker waits. */
  #cancel = (): void => {}
  /** Asks the process that runs the member not to count on this worker as its successor. */
  #askToLeave = (): void => {}
  /** Completes the pending call of `leave`; null unless the worker is leaving. */
  #finishLeave: (() => void) | null = null
  /** The latest status report from the process that runs the member. */
  #report: WorkerReport | null = null

  constructor(parts: AttachmentParts) {
    this.#parts = parts
  }

  get state(): State {
    return this.#state
  }

  /** Attaches to the holder, or starts the member if there is no holder. */
  begin(): void {
    this.#searchForHolder(1)
  }

  /**
   * Closes the worker without abandoning a voter. The holder may have kept the member's vote,
   * expecting this worker to take over. So this waits until a holder releases the worker, or until
   * the worker runs the member. The caller then closes that member, which hands the vote over.
   */
  leave(done: () => void): void {
    assert(this.#finishLeave === null, 'a worker leaves once')
    const { handOverTimeoutMs, later } = this.#parts
    const cancelLimit = later(handOverTimeoutMs ?? 0, () => this.close())
    this.#finishLeave = () => {
      cancelLimit()
      done()
    }
    if (handOverTimeoutMs === null) this.close()
    else if (this.#state === 'attached' && this.#report?.isSuccessor) this.#askToLeave()
    else if (this.#state !== 'takingOver') this.close()
  }

  /** Detaches the worker. The caller must close a member that this worker runs or is starting. */
  close(): void {
    if (this.#state !== 'closed') this.#setState('closed')
    this.#cancel()
    const left = this.#finishLeave
    this.#finishLeave = null
    left?.()
  }

  #setState(state: State): void {
    assert(transitions[this.#state].includes(state), `a worker is ${state} after ${this.#state}`)
    this.#state = state
  }

  #searchForHolder(attempt: number): void {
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
    const { features, later } = this.#parts
    const startedAt = this.#finishLeave === null ? this.#parts.startedAt : 0
    const request = { kind: 'attach', startedAt, features, expected: this.#expected } as const
    const connection = attach(holder, request, later, {
      reported: (report) => {
        if (this.#state === 'takingOver') {
          const refusal = this.#parts.refusal(report, holder)
          if (refusal !== null) return this.#fail(refusal)
          this.#setState('attached')
          if (this.#finishLeave !== null) this.#askToLeave()
        }
        this.#report = report
        this.#parts.reported(report, holder)
        if (this.#finishLeave !== null && !report.isSuccessor) this.close()
      },
      ended: (isExclusive) => {
        if (this.#state === 'attached') this.#takeOver(this.#report as WorkerReport)
        else if (isExclusive) this.#start(attemptsMax)
        else this.#attachToFirst(others, attempt)
      },
    })
    this.#cancel = connection.close
    this.#askToLeave = () => connection.send(encodeFrame({ kind: 'leave' }))
  }

  #takeOver({ rank, successors }: WorkerReport): void {
    const { later, startMs } = this.#parts
    const delayMs = (ranks: number) => ranks && ranks * delayPerRankMs + Math.min(startMs, 1000)
    this.#setState('takingOver')
    this.#cancel = later(delayMs(rank), () => {
      // A leaving worker waits longer, so that a worker that keeps running takes over first.
      if (this.#finishLeave === null) this.#searchForHolder(1)
      else this.#cancel = later(delayMs(successors), () => this.#searchForHolder(1))
    })
  }

  /** The features of the previous holder's workers, which limit activation until they reattach. */
  get #expected(): Features | null {
    return this.#report?.workerFeatures ?? null
  }

  #start(attempt: number): void {
    this.#parts.start(this.#expected, (error) => {
      if (this.#state === 'closed') return
      if (error === null) {
        this.#setState('holding')
        if (this.#finishLeave !== null) this.close()
      } else if (isLocked(error) && attempt < attemptsMax) this.#searchForHolder(attempt + 1)
      else this.#fail(error)
    })
  }

  #fail(error: Error): void {
    this.close()
    this.#parts.failed(error)
  }
}
