/** Makes entries wait, for a limited time, until the snapshots of a program are copied. */
import type { Milliseconds } from '../raft/index.ts'
import { copiedBytesMax, type Runner, type SnapshotReads } from '../state-machine/index.ts'

/** The longest wait. It leaves time for the waiting commands to end within a second. */
const waitMsMax: Milliseconds = 800

/** The work for one snapshot in a turn of the event loop. It grows if the program is busy. */
const [stepMsMin, stepBytesMax] = [5, 4 * 1024 * 1024]

/** Only this much of the time between two steps counts, so a paused process keeps waiting. */
const countedPauseMsMax: Milliseconds = 50

export class SnapshotWait {
  readonly #reads: SnapshotReads[] = []
  readonly #now: () => Milliseconds
  #waitedMs: Milliseconds = 0
  #lastStepEndedAt: Milliseconds = 0

  constructor(runner: Runner, now: () => Milliseconds, warn: (text: string) => void) {
    this.#now = now
    for (const [name, { snapshotReads }] of runner.programMachines()) {
      if (snapshotReads === undefined) continue
      this.#reads.push(snapshotReads)
      snapshotReads.onLimit = () => {
        snapshotReads.onLimit = () => {}
        warn(
          `the snapshot of ${name || 'the state machine'} takes more than ${waitMsMax} ms or ` +
            `${copiedBytesMax / 2 ** 20} MiB, so commands run while its chunks are read; if they ` +
            'change those chunks, a restart applies them twice; set concurrentSnapshot of the ' +
            'state machine to false, so that commands wait, or to true if the chunks never change',
        )
      }
    }
  }

  /** Copies for one step. Returns whether the next entry must still wait. */
  step(): boolean {
    if (!this.#reads.some(isBlocking)) {
      this.#waitedMs = 0
      return false
    }
    const startedAt = this.#now()
    const pauseMs = this.#waitedMs && Math.min(startedAt - this.#lastStepEndedAt, countedPauseMsMax)
    for (const reads of this.#reads) {
      const endAt = this.#now() + Math.max(stepMsMin, pauseMs)
      for (let bytes = 0; reads.isBlocking && bytes < stepBytesMax; ) {
        bytes += reads.copyNext()
        if (this.#now() > endAt) break
      }
    }
    this.#lastStepEndedAt = this.#now()
    this.#waitedMs += pauseMs + this.#lastStepEndedAt - startedAt
    if (this.#waitedMs > waitMsMax) for (const reads of this.#reads) reads.reachLimit()
    if (this.#reads.some(isBlocking)) return true
    this.#waitedMs = 0
    return false
  }
}

function isBlocking(reads: SnapshotReads): boolean {
  return reads.isBlocking
}
