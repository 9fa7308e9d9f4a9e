/** Reads a SQL script in the usual file encodings, piece by piece, and finds its statements. */
import { isUtf8 } from 'node:buffer'
import { type ScriptStatement, splitScript, tokensOf } from '@kontiki/sqlite/internal'

/** Yields the statements of a script in UTF-8 or UTF-16, with or without a byte order mark. */
export async function* readScript(input: AsyncIterable<Buffer>): AsyncGenerator<ScriptStatement> {
  const splitter = new StatementSplitter()
  let lineEnd: RegExp | undefined
  for await (const bytes of wholeLines(asUtf8(input))) {
    // A lone carriage return ends a line only in a file without line feeds. Elsewhere it is data.
    lineEnd ??= bytes.includes('\n') ? /\r*\n/ : /\r/
    if (!isUtf8(bytes)) {
      const lines = bytes.toString('latin1').split(lineEnd)
      const line = splitter.nextLine + lines.findIndex((one) => !isUtf8(Buffer.from(one, 'latin1')))
      throw new Error(`line ${line} is not valid UTF-8; save the script as UTF-8`)
    }
    const lines = bytes.toString().split(lineEnd)
    yield* splitter.add(lines.at(-1) === '' ? lines.slice(0, -1) : lines)
  }
  yield* splitter.end()
}

/** Converts UTF-16 to UTF-8. Without a byte order mark, the first character must be ASCII. */
async function* asUtf8(input: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let head = Buffer.alloc(0)
  let convert: ((chunk?: Buffer) => Buffer) | undefined
  for await (const chunk of input) {
    if (convert !== undefined) yield convert(chunk)
    else {
      head = Buffer.concat([head, chunk])
      if (head.length < 4) continue
      convert = utf8ConverterFor(head)
      yield convert(head)
    }
  }
  yield convert?.() ?? head
}

/** Returns a function that converts each chunk to UTF-8. A call without a chunk ends the input. */
function utf8ConverterFor(head: Buffer): (chunk?: Buffer) => Buffer {
  const start = head.toString('hex', 0, 4)
  if (head.toString('latin1', 0, 16) === 'SQLite format 3\0') {
    throw new Error('the input is a database file, not a script; load it with .import FILE')
  }
  if (/^(fffe0000|0000feff|..000000|000000..|1f8b|504b0304)/.test(start)) {
    throw new Error('the input is UTF-32, compressed or binary; save the script as UTF-8')
  }
  if (!/^(feff|00|fffe|..00)/.test(start)) return (chunk) => chunk ?? Buffer.alloc(0)
  const decoder = new TextDecoder(/^(feff|00)/.test(start) ? 'utf-16be' : 'utf-16le', {
    fatal: true,
  })
  return (chunk) => {
    try {
      return Buffer.from(decoder.decode(chunk, { stream: chunk !== undefined }))
    } catch (cause) {
      throw new Error('the script is damaged or incomplete UTF-16; save it as UTF-8', { cause })
    }
  }
}

/** Regroups bytes so that each piece ends with a line feed, or with the input. */
async function* wholeLines(input: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let unfinished: Buffer[] = []
  for await (const chunk of input) {
    const end = chunk.lastIndexOf('\n') + 1
    if (end > 0) {
      yield Buffer.concat([...unfinished, chunk.subarray(0, end)])
      unfinished = []
    }
    unfinished.push(chunk.subarray(end))
  }
  yield Buffer.concat(unfinished)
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
    const text = withPlainSpaces(this.#pending)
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

/** Replaces no-break spaces outside quotes, which SQLite would read as part of a name. */
function withPlainSpaces(sql: string): string {
  if (!/[\u00a0\u202f]/.test(sql)) return sql
  let [plain, from] = ['', 0]
  for (const { text, start, end } of tokensOf(sql)) {
    if (/^['"`[]/.test(text)) continue
    plain += sql.slice(from, start) + sql.slice(start, end).replace(/[\u00a0\u202f]/g, ' ')
    from = end
  }
  return plain + sql.slice(from)
}
