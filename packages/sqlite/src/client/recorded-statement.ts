/**
 * A statement of a transaction, with what the program has seen of its result. The counters
 * `changes` and `lastInsertRowid` become conditions of the commit only when the program reads them.
 * Until then, they follow each new run of the statement.
 */
import { inspect } from 'node:util'
import type { Call, Correction, Recorded } from '../engine/commands.ts'
import { decode, Encoded, type PackedTable, type Table } from '../engine/values.ts'
import { refusal, SqlError } from '../sql/errors.ts'
import { memoized } from '../sql/sql-text.ts'

export const counters = ['changes', 'lastInsertRowid'] as const

type Counter = (typeof counters)[number]

/** A copy of a call, so that later changes to the caller's values do not affect the commit. */
export class CopiedCall extends Encoded {
  readonly sql: string
  readonly rows: Call[2]

  constructor(sql: string, params: unknown, rows: Call[2]) {
    if (typeof sql !== 'string') throw new SqlError('BAD_INPUT', 'the SQL must be a string')
    super([sql, params, rows])
    this.sql = sql
    this.rows = rows
  }

  /** Returns the same query with the size limit of a large result. */
  withHigherLimit(): CopiedCall {
    const rows = this.rows === 'first' ? 'firstLarge' : 'allLarge'
    return new CopiedCall(this.sql, this.decode()[1], rows)
  }

  decode(): Call {
    return decode(this.bytes) as Call
  }
}

export class RecordedStatement {
  readonly call: CopiedCall
  #digest: Uint8Array
  #changes: number | bigint
  #rowid: number | bigint
  #areChangesRead: boolean
  #isRowidRead: boolean

  /** `table` is the result of a write; null for a statement that has no counters. */
  constructor(call: CopiedCall, digest: Uint8Array, table: PackedTable | null) {
    this.call = call
    this.#digest = digest
    this.#changes = table?.[2] ?? 0
    this.#rowid = table?.[3] ?? 0
    this.#areChangesRead = this.#isRowidRead = table === null
  }

  get digest(): Uint8Array {
    return this.#digest
  }

  toRecorded(): Recorded {
    return this.#withResult(this.call.decode()) as unknown as Recorded
  }

  /** Returns a value that has the same encoding as `toRecorded`, but is cheaper to encode. */
  toEncodable(): unknown {
    return this.#withResult(this.call)
  }

  #withResult(call: Call | CopiedCall): unknown[] {
    if (this.#areChangesRead && this.#isRowidRead) return [call, this.#digest]
    const changes = this.#areChangesRead ? null : this.#changes
    return [call, this.#digest, [changes, this.#isRowidRead ? null : this.#rowid]]
  }

  read(name: Counter): number | bigint {
    if (name === 'changes') this.#areChangesRead = true
    else this.#isRowidRead = true
    return name === 'changes' ? this.#changes : this.#rowid
  }

  /** Stores the counters of a replay. Returns false if one that the program read has changed. */
  correct([, changes, rowid, digest = this.#digest]: Correction): boolean {
    const isOutdated =
      (this.#areChangesRead && changes !== this.#changes) ||
      (this.#isRowidRead && rowid !== this.#rowid)
    this.#changes = changes
    this.#rowid = rowid
    this.#digest = digest
    return !isOutdated
  }

  /** Returns a copy of a result whose counters notice when they are read. */
  watch<Result extends object>(result: Result, isCommitUnderWay: () => boolean): Result {
    // Adding the getters to a new object takes half as long as replacing the properties.
    const { columns, rows } = result as Partial<Table>
    const bare = (columns === undefined ? { rows } : { columns, rows }) as Result
    return withGetters(bare, counters, (name) => {
      const isRead = name === 'changes' ? this.#areChangesRead : this.#isRowidRead
      if (isRead || !isCommitUnderWay()) return this.read(name)
      const reason =
        'the commit can still change it; read it before the commit, or await the commit'
      throw refusal(`the first read of ${name} during a commit`, reason)
    })
  }
}

const reader = Symbol('kontiki: reads a property')

/** The accessors by name. Closures for each object would take most of the memory of a result. */
const accessors = new Map<string, PropertyDescriptor>()
const inspectProperty = { value: plainCopy }

function accessorOf(name: string): PropertyDescriptor {
  return {
    enumerable: true,
    configurable: true,
    get(this: { [reader](name: string): unknown }) {
      return this[reader](name)
    },
    set(value) {
      Object.defineProperty(this, name, { value, writable: true })
    },
  }
}

/** Adds properties as getters. The object can still be changed and printed like a plain one. */
export function withGetters<Result extends object, Name extends string>(
  result: Result,
  names: readonly Name[],
  read: (name: Name) => unknown,
): Result {
  for (const name of names) {
    const accessor = memoized(accessors, name, () => accessorOf(name))
    Object.defineProperty(result, name, accessor)
  }
  Object.defineProperty(result, reader, { value: read })
  return Object.defineProperty(result, inspect.custom, inspectProperty)
}

function plainCopy(this: object): object {
  return Array.isArray(this) ? [...this] : { ...this }
}
