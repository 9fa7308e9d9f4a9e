/** Makes entries wait, for a limited time, until the snapshots of a program are copied. */
import type { Milliseconds } from '../raft/index.ts'
import { copiedBytesMax, type Runner, type SnapshotReads } from '../state-machine/index.ts'

/** The longest wait. It leaves time for the waiting commands to end within a second. */
const waitMsMax: Milliseconds = 800

/** The work in one turn of the event loop. */
const [stepMs, stepBytes] = [5, 1024 * 1024]

/** Only this much of the time between two steps counts, so a paused process keeps waiting. */
const countedPauseMsMax: Milliseconds = 20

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
    const reads = this.#reads.find(isBlocking)
    if (reads === undefined) {
      this.#waitedMs = 0
      return false
    }
    const startedAt = this.#now()
    for (let bytes = 0; reads.isBlocking && bytes < stepBytes; bytes += reads.copyNext()) {
      if (bytes > 0 && this.#now() > startedAt + stepMs) break
    }
    const pauseMs = Math.min(startedAt - this.#lastStepEndedAt, countedPauseMsMax)
    this.#lastStepEndedAt = this.#now()
    this.#waitedMs += pauseMs + this.#lastStepEndedAt - startedAt
    if (this.#waitedMs > waitMsMax) reads.reachLimit()
    return reads.isBlocking || this.step()
  }
}

function isBlocking(reads: SnapshotReads): boolean {
  return reads.isBlocking
}
