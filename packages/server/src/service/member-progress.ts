/** Shows the progress of a member's start, and of the transfers that it sends or receives. */
import { subscribe } from 'node:diagnostics_channel'
import type { RaftState } from 'kontiki/internal/consensus/raft/index.js'
import type { ServerLog } from './log.ts'
import { Progress, type ProgressSettings } from './progress.ts'

interface StepProgress {
  readonly step: string
  readonly doneBytes: number
  readonly totalBytes: number
}

interface RunningReplica {
  readonly state: RaftState
  readonly lastApplied: number
}

const pollIntervalMs = 250

export class MemberProgress {
  readonly #log: Pick<ServerLog, 'write'>
  readonly #settings: ProgressSettings
  /** The current progress display; null while there is no long work. */
  #progress: Progress | null
  /** Whether the storage has reported progress in reading its files since the last poll. */
  #isReading = false
  /** The size of the log at the start. */
  #logBytes = 0
  #receivedIndex = 0

  /** Create it before the member opens its directory. `onSlow` applies only to the startup. */
  constructor(log: Pick<ServerLog, 'write'>, settings: ProgressSettings = {}) {
    const { onSlow: _, ...later } = settings
    this.#log = log
    this.#settings = later
    this.#progress = new Progress(log, settings)
    subscribe('kontiki:start', (message) => {
      const work = message as StepProgress
      if (work.step === 'checking the log') this.#logBytes = work.totalBytes
      this.#isReading = true
      this.#report(work)
    })
  }

  /** Starts to poll the opened member for long work. */
  follow(member: { readonly replica: RunningReplica | null }): void {
    this.#end()
    setInterval(() => this.poll(member.replica), pollIntervalMs).unref()
  }

  poll(replica: RunningReplica | null): void {
    const work = replica && (this.#snapshotProgress(replica.state) ?? this.#workOf(replica))
    if (work !== null) this.#report(work)
    else if (!this.#isReading) this.#end()
    this.#isReading = false
  }

  #snapshotProgress({ receiving }: RaftState): StepProgress | null {
    if (receiving === null) return null
    const { lastIndex, size: totalBytes } = receiving.snapshot
    if (lastIndex !== this.#receivedIndex) {
      this.#receivedIndex = lastIndex
      const line = `the leader sends its snapshot through entry ${lastIndex}`
      this.#log.write('info', 'progress', line, { totalBytes })
    }
    return { step: 'receiving the snapshot', doneBytes: receiving.bytesStored, totalBytes }
  }

  #workOf({ state, lastApplied }: RunningReplica): StepProgress | null {
    const { log, role, commitIndex, now, options } = state
    /** Estimates the progress through the log, assuming that all entries have the average size. */
    const inLog = (step: string, index: number): StepProgress => {
      const totalBytes = this.#logBytes + (log.stored?.bytes ?? 0)
      const share = (index - log.baseIndex) / (log.lastIndex - log.baseIndex)
      return { step, doneBytes: Math.floor(share * totalBytes), totalBytes }
    }
    const isOnDisk = (index: number): boolean => index > log.baseIndex && index < log.tailIndex
    if (lastApplied < commitIndex && isOnDisk(lastApplied + 1)) {
      return inLog('applying the log', lastApplied)
    }
    for (const peer of role.kind === 'leader' ? role.peers.values() : []) {
      const { id, install, matchIndex, contact } = peer
      if (now > contact.at + options.electionTimeoutMaxMs) continue
      if (install !== null && install.offset > 0) {
        const step = `sending the snapshot to ${id}`
        return { step, doneBytes: install.offset, totalBytes: install.snapshot.size }
      }
      if (matchIndex > 0 && isOnDisk(matchIndex + 1)) {
        return inLog(`sending the log to ${id}`, matchIndex)
      }
    }
    return null
  }

  #report({ step, doneBytes, totalBytes }: StepProgress): void {
    this.#progress ??= new Progress(this.#log, this.#settings)
    this.#progress.report(step, doneBytes, totalBytes)
  }

  #end(): void {
    this.#progress?.end()
    this.#progress = null
  }
}
