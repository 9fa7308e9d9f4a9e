/** Remembers why snapshots could not be stored, for warnings, the status and waiting operations. */
import { KontikiError } from '../../base/errors.ts'
import { isOutOfSpace, noSpaceText } from '../../base/space.ts'
import type { Milliseconds, RaftState } from '../raft/index.ts'
import { textOf } from '../state-machine/index.ts'

/**
 * `own`: a snapshot that trims the log. `full`: one with the files of the on-disk state machines,
 * for a backup or another member. `received`: a snapshot from the leader. `unpacked`: the files
 * that are restored from a full snapshot.
 */
export type SnapshotKind = 'own' | 'full' | 'received' | 'unpacked'

const kindTexts: Readonly<Record<SnapshotKind, string>> = {
  own: 'a snapshot',
  full: 'a copy of its data for a backup or another member',
  received: "the leader's snapshot",
  unpacked: 'the files in its snapshot',
}

/** How long a failed full or received snapshot is reported, since it may never be retried. */
const copyFailureKeptMs: Milliseconds = 60_000

/** Returns the error for a member whose disk is too small. `neededBytes` is 0 if unknown. */
export function noSpaceError(id: string, kind: SnapshotKind, neededBytes: number): KontikiError {
  return new KontikiError('DISK_FULL', 'notApplied', noSpaceText(id, kindTexts[kind], neededBytes))
}

export class SnapshotFailures {
  readonly #state: () => Pick<RaftState, 'id' | 'now'>
  readonly #report: (text: string) => void
  readonly #failures = new Map<SnapshotKind, { error: KontikiError; until: Milliseconds }>()

  constructor(state: () => Pick<RaftState, 'id' | 'now'>, report: (text: string) => void) {
    this.#state = state
    this.#report = report
  }

  /** Records and reports a failure of the disk. Returns its description. */
  report(kind: SnapshotKind, cause: unknown, neededBytes: number): string {
    const { message } = this.record(kind, cause, neededBytes)
    this.#report(message)
    return message
  }

  record(kind: SnapshotKind, cause: unknown, neededBytes: number): KontikiError {
    const { id, now } = this.#state()
    const other = `${id} cannot store ${kindTexts[kind]}: ${textOf(cause)}`
    const error = isOutOfSpace(cause)
      ? noSpaceError(id, kind, neededBytes)
      : new KontikiError('REFUSED', 'notApplied', other)
    const isCopy = kind === 'full' || kind === 'received'
    this.#failures.set(kind, { error, until: isCopy ? now + copyFailureKeptMs : Infinity })
    return error
  }

  clear(kind: SnapshotKind): void {
    this.#failures.delete(kind)
  }

  of(kind: SnapshotKind): KontikiError | null {
    const failure = this.#failures.get(kind)
    return failure !== undefined && this.#state().now < failure.until ? failure.error : null
  }

  /** The failure for the status; undefined if there is none. */
  get text(): string | undefined {
    return (this.of('unpacked') ?? this.of('received') ?? this.of('full') ?? this.of('own'))
      ?.message
  }
}
