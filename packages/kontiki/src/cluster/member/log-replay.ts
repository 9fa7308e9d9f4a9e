/**
 * Applies a recovered log before the server has a replica, and takes a snapshot of the result. All
 * entries count as committed. On-disk state machines keep their files, and apply only the entries
 * that they lack.
 */
import type { Checksum } from '../../base/crc32.ts'
import type { Steps } from '../../base/steps.ts'
import type { Clock, SnapshotStore } from '../../consensus/ports/index.ts'
import type { Entry, LogIndex, Milliseconds } from '../../consensus/raft/index.ts'
import { batchCommandsMax, batchOf } from '../../consensus/replica/index.ts'
import {
  type DiskHost,
  type Ended,
  type Runner,
  SessionMachine,
} from '../../consensus/state-machine/index.ts'

interface ReplayParts {
  readonly machine: Runner
  readonly snapshots: SnapshotStore
  /** The entries to apply; never empty. */
  readonly entries: readonly Entry[]
  readonly clock: Clock
  readonly checksum: Checksum
  /** Called after each entry with the digest of the results. An exception ends the replay. */
  readonly check?: (entry: Entry, results: number) => void
  readonly isClosed: () => boolean
  /** Called once with the content of the snapshot, during `run` or later. */
  readonly done: (ended: Ended<Iterable<Uint8Array>>) => void
}

export class LogReplay implements DiskHost {
  readonly wantsFiles = false
  readonly isRestoredDurable = true
  readonly snapshotIndex: LogIndex
  readonly #parts: ReplayParts
  readonly #sessions: SessionMachine
  /** The remaining steps of the replay; null once it has ended. */
  #steps: Steps<Iterable<Uint8Array>> | null = this.#replay()
  #isWaiting = false
  #failure: Error | null = null

  constructor(parts: ReplayParts) {
    this.#parts = parts
    this.#sessions = new SessionMachine(parts.machine, parts.checksum)
    this.snapshotIndex = parts.snapshots.latest?.lastIndex ?? 0
  }

  /** Continues until the end, or until a state machine has to wait for its files. */
  run(): void {
    this.#isWaiting = false
    try {
      while (this.#steps !== null) {
        if (this.#parts.isClosed()) throw new Error('the server is closed')
        const step = this.#steps.next()
        if (this.#failure !== null) throw this.#failure
        if (step.done === true) this.#end({ value: step.value })
        else if (this.#isWaiting) return
      }
    } catch (error) {
      this.#end({ error })
    }
  }

  now(): Milliseconds {
    return this.#parts.clock.now()
  }

  batchFrom(index: LogIndex, runner: object): (readonly [LogIndex, Uint8Array])[] {
    const { entries, machine } = this.#parts
    const from = index - (entries[0] as Entry).index
    const next = entries.slice(from, from + batchCommandsMax())
    return batchOf(next, runner, { machine, sessions: this.#sessions })
  }

  wait(): void {
    this.#isWaiting = true
  }

  wake(): void {
    this.#parts.clock.soon(() => this.run())
  }

  foundFiles(): void {}

  lacksSpace(): void {
    this.fail(new Error('the disk is full; make room, and start the server again'))
  }

  fail(error: Error): void {
    this.#failure ??= error
  }

  #end(ended: Ended<Iterable<Uint8Array>>): void {
    this.#steps?.return([])
    this.#steps = null
    this.#parts.done(ended)
  }

  *#replay(): Steps<Iterable<Uint8Array>> {
    const { machine, snapshots, entries } = this.#parts
    const runners = [...machine.diskRunners().values()]
    for (const runner of runners) runner.host = this
    const reader = snapshots.latest === null ? null : snapshots.open()
    try {
      if (reader !== null) yield* this.#sessions.restoreInSteps(reader.readAll())
    } finally {
      reader?.close()
    }
    for (const entry of entries) {
      while (this.#sessions.applyStep(entry) === null) yield
      this.#parts.check?.(entry, this.#sessions.digest)
    }
    for (const runner of runners) runner.checkApplied(Number.POSITIVE_INFINITY)
    const content = this.#sessions.snapshot()
    // The snapshot replaces the log, so the files must be durable first.
    while (!runners.every((runner) => runner.isSettled)) yield this.wait()
    for (const runner of runners) runner.endSnapshot()
    return content
  }
}
