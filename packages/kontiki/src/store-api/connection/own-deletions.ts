/**
 * Detects that an action has deleted the key of its own lock, for example by deleting a prefix.
 * That is not the same as losing the lock.
 */
import { BusyMap } from '../../base/busy-map.ts'
import {
  contains,
  type KeyRange,
  type Operation,
  type StoreCommand,
  type StoreResult,
} from '../../store/index.ts'

/** The locks that one action holds. */
export interface HeldKeys {
  /** The key prefix of each held lock. */
  readonly prefixes: readonly Uint8Array[]
  /** The revision of the connection's first deletion that includes one of these prefixes. */
  deletedAt: number | null
}

export class OwnDeletions {
  readonly #heldKeys = new BusyMap<HeldKeys, null>()

  /** Keeps `deletedAt` up to date while an action runs. */
  async during<Result>(held: HeldKeys, action: () => Promise<Result> | Result): Promise<Result> {
    this.#heldKeys.set(held, null)
    try {
      return await action()
    } finally {
      this.#heldKeys.delete(held)
    }
  }

  /** Records whether an applied command of this connection has deleted the keys of a held lock. */
  note(command: StoreCommand, result: StoreResult & { readonly revision: number }): void {
    if (this.#heldKeys.size === 0) return
    for (const range of deletedRanges(command, result)) {
      for (const [held] of this.#heldKeys.entries()) {
        if (held.prefixes.some((one) => contains(range, one))) held.deletedAt ??= result.revision
      }
    }
  }
}

function deletedRanges(command: StoreCommand | Operation, result?: StoreResult): KeyRange[] {
  if (command.kind === 'delete' && result?.kind === 'delete') {
    return command.keys.kind !== 'key' && result.deleted > 0 ? [command.keys] : []
  }
  if (command.kind !== 'transaction' || result?.kind !== 'transaction') return []
  const done = result.succeeded ? command.success : command.failure
  return done.flatMap((one, at) => deletedRanges(one, result.results[at]))
}
