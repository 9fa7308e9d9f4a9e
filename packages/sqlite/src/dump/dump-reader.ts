/** Reads the beginning of a script for as long as that script could be a dump. */
import { realClock, waitAtMost } from 'kontiki/internal/api/runtime/index.js'
import { writeBytesMax } from '../engine/pieces.ts'
import { isSqlite3Statement, selfContainedCheck } from './dump-statements.ts'

/** A statement without its semicolon, or a command of the shell such as `.tables`. */
export interface ScriptStatement {
  readonly sql: string
  /** The line in which it begins, from 1. */
  readonly line: number
  /** Whether the input has ended before the semicolon. */
  readonly isUnterminated?: boolean
  /** Whether the statement is not in the input, but frames an export of Cloudflare D1. */
  readonly isFrame?: boolean
  /** Whether the next statement has been read too, and the two can be sent together. */
  readonly joinsNext?: boolean
}

interface DumpFormat {
  readonly header: readonly string[]
  /** The size limit for loading the dump as one batch. */
  readonly batchBytesMax: number
  /** Whether the header shows that the script is a dump, which may then replace empty tables. */
  readonly isCertain: boolean
  /** Returns a check for the successive statements after the header. */
  newCheck(): (sql: string) => boolean
}

export const sqlite3Format: DumpFormat = {
  header: ['PRAGMA foreign_keys=OFF', 'BEGIN TRANSACTION'],
  // Half of the default limit of a command.
  batchBytesMax: 512 * 1024,
  isCertain: true,
  newCheck: () => isSqlite3Statement,
}

const plainFormat: DumpFormat = {
  header: ['BEGIN TRANSACTION'],
  // Up to this size, the script could still turn out to be an ordinary transaction.
  batchBytesMax: writeBytesMax,
  isCertain: false,
  newCheck: selfContainedCheck,
}

export interface Dump {
  readonly format: DumpFormat
  /** The statements after the header that have been read. */
  readonly body: readonly ScriptStatement[]
  readonly rest: AsyncIterator<ScriptStatement>
}

export class DumpReader {
  /** The statements that have been read. */
  readonly head: ScriptStatement[] = []
  format: DumpFormat = sqlite3Format
  /** What those statements show. The reading ends when this is no longer `undecided`. */
  finding: 'undecided' | 'smallDump' | 'largeDump' | 'truncated' | 'noDump' = 'undecided'
  readonly #script: AsyncIterator<ScriptStatement>
  #isDumpStatement = sqlite3Format.newCheck()
  #bytes = 0
  #reading: Promise<void> | null = null

  constructor(script: AsyncIterator<ScriptStatement>) {
    this.#script = script
  }

  get dump(): Dump {
    const { format, head } = this
    return { format, body: head.slice(format.header.length), rest: this.#script }
  }

  async readNext(): Promise<void> {
    if (this.finding !== 'undecided') return
    this.#reading ??= this.#script.next().then(({ done, value }) => {
      this.#reading = null
      this.finding = done ? 'truncated' : this.#add(value)
    })
    await this.#reading
  }

  /** Reads until there is a finding, or a script that need not be a dump pauses for `pauseMs`. */
  async readAhead(pauseMs: number): Promise<void> {
    while (this.finding === 'undecided') {
      let hasSettled = false
      const next = this.readNext().finally(() => {
        hasSettled = true
      })
      if (!this.format.isCertain) {
        await waitAtMost(realClock, pauseMs, next)
        if (!hasSettled) return
      }
      await next
    }
  }

  #add(statement: ScriptStatement): DumpReader['finding'] {
    const { sql, isUnterminated, isFrame } = statement
    if (this.head.length === 0 && sql === plainFormat.header[0]) {
      this.format = plainFormat
      this.#isDumpStatement = plainFormat.newCheck()
    }
    const expected = this.format.header[this.head.length]
    const isComplete = expected === undefined && sql === 'COMMIT'
    this.head.push(statement)
    if (!isComplete && !isFrame && !(expected ? sql === expected : this.#isDumpStatement(sql))) {
      return isUnterminated && !/^(commit|end|rollback)\b/i.test(sql) ? 'truncated' : 'noDump'
    }
    // Add the few bytes that a batch needs to frame each statement.
    this.#bytes += Buffer.byteLength(sql) + 16
    if (this.#bytes > this.format.batchBytesMax) return 'largeDump'
    return isComplete ? 'smallDump' : 'undecided'
  }
}
