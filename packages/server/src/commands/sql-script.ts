/** Reads a SQL script piece by piece, and finds its statements. */
import {
  isPlainChange,
  type ScriptStatement,
  splitScript,
  tokensOf,
} from '@kontiki/sqlite/internal'
import { UserTextDecoder } from 'kontiki/internal/cluster/disk/index.js'
import { sqliteMagic } from './backup-databases.ts'

/** Yields the statements of a script. Carriage returns stay, because a string can contain them. */
export async function* readScript(input: AsyncIterable<Buffer>): AsyncGenerator<ScriptStatement> {
  const decoder = new UserTextDecoder()
  const splitter = new StatementSplitter()
  let isFirstChunk = true
  let unfinished = ''
  for await (const chunk of input) {
    if (isFirstChunk && chunk.toString('latin1', 0, sqliteMagic.length) === sqliteMagic) {
      throw new Error('the input is a database file, not a script; load it with .import FILE')
    }
    isFirstChunk = false
    const lines = decoder.add(chunk).split('\n')
    lines[0] = unfinished + lines[0]
    unfinished = lines.pop() ?? ''
    yield* withJoins(splitter.add(lines))
  }
  unfinished += decoder.end()
  if (unfinished !== '') yield* splitter.add([unfinished])
  yield* splitter.end()
}

/** Marks the changes that another one follows. Those that the shell may refuse stay alone. */
function withJoins(statements: readonly ScriptStatement[]): ScriptStatement[] {
  const canJoin = statements.map(({ sql }) => isPlainChange(sql) && !isSuspect(sql))
  return statements.map((one, i) =>
    canJoin[i] && canJoin[i + 1] ? { ...one, joinsNext: true } : one,
  )
}

function isSuspect(sql: string): boolean {
  return sql.includes('\ufffd') || hasStraySpace(sql)
}

function hasStraySpace(sql: string): boolean {
  if (sql.startsWith('.') || !/[\u00a0\u202f]/.test(sql)) return false
  return tokensOf(sql).some(({ text }) => /^(?!['"`[]).*[\u00a0\u202f]/.test(text))
}

/** Throws for a no-break space outside quotes, which SQLite would read as part of a name. */
export function checkSpaces(sql: string): void {
  if (!hasStraySpace(sql)) return
  throw new Error('the SQL has a no-break space outside quotes; replace it with a plain space')
}

/** Throws if a script with only CR at its line ends has a `--` comment, which ends only at LF. */
function checkFirstLine(line: string): void {
  if (!line.includes('--') || !line.trimEnd().includes('\r')) return
  if (tokensOf(line.replaceAll('\r', '\n')).length === tokensOf(line).length) return
  throw new Error('a -- comment hides SQL, because its line ends with CR alone; use LF or CR LF')
}

/** Beyond this length, an unfinished statement is parsed again only when its length has doubled. */
const reparseLengthMax = 1024 * 1024

/** Collects lines, and returns each statement when it is complete. */
export class StatementSplitter {
  /** The number of the next line that is added. */
  nextLine = 1
  /** The text that has not been returned yet, and the line in which that text begins. */
  #pending = ''
  #pendingLine = 1
  #lengthAtLastParse = 0

  get isInsideStatement(): boolean {
    return this.#pending !== ''
  }

  add(lines: readonly string[]): ScriptStatement[] {
    const found: ScriptStatement[] = []
    for (const line of lines) {
      if (this.nextLine === 1) checkFirstLine(line)
      const mayBeCommand = line.trim().startsWith('.')
      if (mayBeCommand) this.#split(found)
      if (this.#pending === '') this.#pendingLine = this.nextLine
      if (mayBeCommand && this.#pending === '') {
        found.push({ sql: line.trim(), line: this.nextLine })
      } else this.#pending += `${line}\n`
      this.nextLine++
    }
    const waited = this.#lengthAtLastParse
    if (waited < reparseLengthMax || this.#pending.length > 2 * waited) this.#split(found)
    return found
  }

  /** Returns the remaining statements. The last one needs no semicolon. */
  end(): ScriptStatement[] {
    const found: ScriptStatement[] = []
    this.#split(found)
    const [first] = tokensOf(this.#pending)
    if (first !== undefined) {
      found.push({ sql: this.#pending, line: this.#pendingLine, isUnterminated: true })
    }
    this.discard()
    return found
  }

  discard(): void {
    this.#pending = ''
    this.#lengthAtLastParse = 0
  }

  #split(found: ScriptStatement[]): void {
    const text = this.#pending
    const { statements, rest } = splitScript(text)
    let [counted, end] = [0, 0]
    const lineAt = (position: number): number => {
      for (; counted < position; counted++) if (text[counted] === '\n') this.#pendingLine++
      return this.#pendingLine
    }
    for (const sql of statements) {
      const start = skipGap(text, end)
      found.push({ sql, line: lineAt(start) })
      end = start + sql.length
    }
    lineAt(text.length - rest.length)
    this.#pending = rest
    this.#lengthAtLastParse = rest.length
  }
}

const statementGapPattern = /[ \t\n\f\r\ufeff;]+|--[^\n]*|\/\*[\s\S]*?\*\//y

/** Returns the position after the spaces, semicolons and comments between two statements. */
function skipGap(text: string, from: number): number {
  let position = from
  for (statementGapPattern.lastIndex = from; statementGapPattern.test(text); )
    position = statementGapPattern.lastIndex
  return position
}
