/** The plain writes of one client that wait for the write lock together, and then run together. */
import { Deadline } from 'kontiki/internal/api/calls/index.js'
import type { Grant, Wait } from '../protocol/answers.ts'
import { holderText } from '../protocol/status.ts'
import type { LockLink } from './link.ts'
import type { SharedLock } from './shared-lock.ts'

export interface WaitingWrite {
  /** Writes that wait together run in the order of these numbers. */
  readonly number: number
  deadline: Deadline
  /** How much longer the write waits for transactions that are not exclusive. */
  patienceMs: number
}

interface Acquisition {
  /** Resolves when the lock is granted. */
  ask(deadline: Deadline, onWait: (wait: Wait) => void): Promise<Grant>
  /** Called just before the writes run, unless they have stopped waiting before the grant. */
  onGrant(grant: Grant): void
}

export class WaitingWrites {
  isWaiting = true
  /** Describes the holder that the leader has last reported, for the end of a message. */
  holderText = ''
  readonly lock: SharedLock
  readonly #link: LockLink
  readonly #stop = new AbortController()
  /** The function that wakes each unfinished write, by the write's sequence number. */
  readonly #writes = new Map<number, (error?: unknown) => void>()
  /** The name of the exclusive transaction ahead, or ''; null until the leader has answered. */
  #exclusiveName: string | null = null
  #isOverdue = false

  constructor(link: LockLink, lock: SharedLock, { ask, onGrant }: Acquisition) {
    this.#link = link
    this.lock = lock
    const untilStopped = Deadline.start({ signal: this.#stop.signal }, link.runtime)
    ask(untilStopped, ({ behind, state }) => {
      this.holderText = holderText(state)
      // Keep the previous name: a new leader reports none until the holder renews its lock.
      this.#exclusiveName = behind || (this.#exclusiveName ?? '')
      this.#goAheadIfOverdue()
    }).then(
      (grant) => {
        if (this.isWaiting) onGrant(grant)
        this.#endWait()
      },
      (error) => this.#endWait(error),
    )
  }

  get blockerName(): string | null {
    return this.#exclusiveName
  }

  letWritesGoAhead(): void {
    this.#isOverdue = true
    this.#goAheadIfOverdue()
  }

  async add<Result>(
    { number, deadline, patienceMs }: WaitingWrite,
    run: () => Promise<Result>,
  ): Promise<Result> {
    let endWait = (_?: unknown): void => {}
    let running: Promise<Result> | undefined
    const waited = new Promise<unknown>((resolve) => {
      endWait = (error) => {
        // Run at once, or a later write that finds the lock granted could be sent first.
        if (error === undefined) running = run()
        resolve(error)
      }
    })
    const overdue = (): void => this.letWritesGoAhead()
    const cancel = patienceMs < Infinity ? this.#link.runtime.after(patienceMs, overdue) : null
    this.#writes.set(number, endWait)
    const reportWait = this.#link.measureWait('WRITE')
    try {
      const error = await deadline.within(waited, '').catch(() => {
        const what = this.#exclusiveName || 'a transaction, a migration or a leader'
        return deadline.error(
          `the write has waited for ${what}, and was not applied${this.holderText}`,
        )
      })
      reportWait?.()
      if (running === undefined) throw error
      return await running
    } finally {
      cancel?.()
      this.#writes.delete(number)
      if (this.#writes.size === 0) this.#endWait()
    }
  }

  /** Lets all writes proceed once one is overdue, so the open transaction replays only once. */
  #goAheadIfOverdue(): void {
    if (this.#isOverdue && this.#exclusiveName === '') this.#endWait()
  }

  #endWait(error?: unknown): void {
    if (!this.isWaiting) return
    this.isWaiting = false
    this.#stop.abort()
    // Sort into call order, since a write that the hold flag rejected may have joined late.
    for (const [, endWait] of [...this.#writes].sort(([a], [b]) => a - b)) endWait(error)
  }
}
