/**
 * A statement of a transaction, with what the program has seen of its result. The counters
 * `changes` and `lastInsertRowid` become conditions of the commit only when the program reads them.
 * Until then, they follow each new run of the statement.
 */
import { inspect } from 'node:util'
import type { Call, Correction, Recorded } from '../engine/commands.ts'
import { refusal } from '../engine/errors.ts'
import type { PackedTable } from '../engine/values.ts'

export const counters = ['changes', 'lastInsertRowid'] as const

type Counter = (typeof counters)[number]

export class RecordedStatement {
  readonly call: Call
  #digest: Uint8Array
  #values: Record<Counter, number | bigint>
  readonly #isCounterRead: Record<Counter, boolean>

  /** `table` is the result of a write; null for a statement that has no counters. */
  constructor(call: Call, digest: Uint8Array, table: PackedTable | null) {
    const [, , changes = 0, lastInsertRowid = 0] = table ?? []
    this.call = call
    this.#digest = digest
    this.#values = { changes, lastInsertRowid }
    this.#isCounterRead = { changes: table === null, lastInsertRowid: table === null }
  }

  get digest(): Uint8Array {
    return this.#digest
  }

  toRecorded(): Recorded {
    if (counters.every((name) => this.#isCounterRead[name])) return [this.call, this.#digest]
    const unseen = (name: Counter) => (this.#isCounterRead[name] ? null : this.#values[name])
    return [this.call, this.#digest, [unseen('changes'), unseen('lastInsertRowid')]]
  }

  read(name: Counter): number | bigint {
    this.#isCounterRead[name] = true
    return this.#values[name]
  }

  /** Stores the counters of a replay. Returns false if one that the program read has changed. */
  correct([, changes, lastInsertRowid, digest = this.#digest]: Correction): boolean {
    const earlier = this.#values
    this.#values = { changes, lastInsertRowid }
    this.#digest = digest
    return counters.every(
      (name) => !this.#isCounterRead[name] || earlier[name] === this.#values[name],
    )
  }

  /** Turns the counters of a result into properties that notice when they are read. */
  watch<Result extends object>(result: Result, isCommitUnderWay: () => boolean): Result {
    return withGetters(result, counters, (name) => {
      if (this.#isCounterRead[name] || !isCommitUnderWay()) return this.read(name)
      const reason =
        'the commit can still change it; read it before the commit, or await the commit'
      throw refusal(`the first read of ${name} during a commit`, reason)
    })
  }
}

/** Turns properties into getters. The object can still be changed and printed like a plain one. */
export function withGetters<Result extends object, Name extends string>(
  result: Result,
  names: readonly Name[],
  read: (name: Name) => unknown,
): Result {
  for (const name of names) {
    Object.defineProperty(result, name, {
      get: () => read(name),
      set(value) {
        Object.defineProperty(this, name, { value, writable: true })
      },
    })
  }
  return Object.defineProperty(result, inspect.custom, { value: plainCopy })
}

function plainCopy(this: object): object {
  return Array.isArray(this) ? [...this] : { ...this }
}
