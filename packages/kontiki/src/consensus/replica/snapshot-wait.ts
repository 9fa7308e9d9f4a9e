/** Makes entries wait until the snapshots of a program are copied. */
import type { Milliseconds } from '../raft/index.ts'
import type { Runner, SnapshotReads } from '../state-machine/index.ts'

/** A longer wait causes a warning. */
const longWaitMs: Milliseconds = 800

/** A larger copy causes a warning. */
export const largeCopyBytes: number = 128 * 1024 * 1024

/** The work for one snapshot in a turn of the event loop. It grows if the program is busy. */
const [stepMsMin, stepBytesMax] = [5, 4 * 1024 * 1024]

/** Only this much of the time between two steps counts, so a pause causes no warning. */
const countedPauseMsMax: Milliseconds = 50

/** The wait for one state machine. */
interface Wait {
  readonly name: string
  readonly reads: SnapshotReads
  ms: Milliseconds
  copiedBytes: number
  mayWarn: boolean
}

export class SnapshotWait {
  readonly #waits: Wait[] = []
  readonly #now: () => Milliseconds
  readonly #warn: (text: string) => void
  /** Null while no entry waits. */
  #lastStepEndedAt: Milliseconds | null = null

  constructor(runner: Runner, now: () => Milliseconds, warn: (text: string) => void) {
    this.#now = now
    this.#warn = warn
    for (const [name, { snapshotReads: reads }] of runner.programMachines()) {
      if (reads === undefined) continue
      this.#waits.push({ name, reads, ms: 0, copiedBytes: 0, mayWarn: !reads.isWaitAccepted })
    }
  }

  get isWaiting(): boolean {
    return this.#lastStepEndedAt !== null
  }

  /** Copies for one step. Returns whether the next entry must still wait. */
  step(): boolean {
    if (this.#waits.some(isBlocking)) {
      const now = this.#now()
      const pauseMs = Math.min(now - (this.#lastStepEndedAt ?? now), countedPauseMsMax)
      for (const wait of this.#waits.filter(isBlocking)) this.#copy(wait, pauseMs)
      this.#lastStepEndedAt = this.#now()
      if (this.#waits.some(isBlocking)) return true
    }
    this.#lastStepEndedAt = null
    for (const wait of this.#waits) {
      wait.ms = 0
      wait.copiedBytes = 0
    }
    return false
  }

  #copy(wait: Wait, pauseMs: Milliseconds): void {
    const startedAt = this.#now()
    const endAt = startedAt + Math.max(stepMsMin, pauseMs)
    const endBytes = wait.copiedBytes + stepBytesMax
    do wait.copiedBytes += wait.reads.copyNext()
    while (isBlocking(wait) && wait.copiedBytes < endBytes && this.#now() <= endAt)
    wait.ms += pauseMs + this.#now() - startedAt
    if (!wait.mayWarn || (wait.ms <= longWaitMs && wait.copiedBytes <= largeCopyBytes)) return
    wait.mayWarn = false
    this.#warn(
      `commands wait while the snapshot of ${wait.name || 'the state machine'} is copied, which ` +
        `takes more than ${longWaitMs} ms or ${largeCopyBytes / 2 ** 20} MiB; to avoid the copy, ` +
        'make snapshot capture the state when it is called, and then set concurrentSnapshot of ' +
        'the state machine to true; to accept the wait, set it to false',
    )
  }
}

function isBlocking({ reads }: Wait): boolean {
  return reads.isBlocking
}
