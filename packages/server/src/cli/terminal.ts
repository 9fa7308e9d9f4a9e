/**
 * Standard input, output and error for programs that read commands. On a terminal they have a
 * prompt, history and line editing, and diagnostics do not disturb the line being typed. With pipes
 * and files, only the program's own output is written (C16).
 */

import * as readline from 'node:readline'
import type { Readable, Writable } from 'node:stream'
import { StringDecoder } from 'node:string_decoder'
import { stripVTControlCharacters, styleText } from 'node:util'
import { printable } from 'kontiki/internal/base/printable.js'

interface TerminalParts {
  readonly input: Readable & { readonly isTTY?: boolean }
  readonly output: Writable & { readonly isTTY?: boolean }
  readonly errors: Writable & { readonly isTTY?: boolean }
  readonly prompt: string
  /** Words that the Tab key completes. */
  readonly words: readonly string[]
  /** Called when Ctrl-C is pressed while a line is being typed. */
  readonly interrupted: () => void
}

/** Number of lines in the history. Repeated lines are stored once. */
const historyMax = 200

export class Terminal {
  readonly #parts: TerminalParts
  readonly #readline: readline.Interface | null
  #isPrompting = false

  constructor(parts: TerminalParts) {
    this.#parts = parts
    const { input, output, prompt } = parts
    // If the output is redirected, the prompt would be written into a file.
    const isInteractive = input.isTTY === true && output.isTTY === true
    this.#readline = isInteractive
      ? readline.createInterface({
          input,
          output,
          prompt,
          terminal: true,
          historySize: historyMax,
          removeHistoryDuplicates: true,
          completer: (line: string) => this.#complete(line),
        })
      : null
    this.#readline?.on('SIGINT', () => parts.interrupted())
  }

  /** True if both input and output are a terminal. */
  get isInteractive(): boolean {
    return this.#readline !== null
  }

  /**
   * Executes line after line until the input ends. Effects that a line causes in the current turn
   * of the event loop happen before the next line is executed.
   */
  async run(execute: (line: string) => Promise<void> | void): Promise<void> {
    // The iterator is created before the prompt, so that a line typed early is not lost.
    const lines = this.#readline?.[Symbol.asyncIterator]() ?? linesOf(this.#parts.input)
    this.#prompt()
    for await (const line of lines) {
      this.#isPrompting = false
      await execute(line)
      await nextTurn()
      this.#prompt()
    }
    this.#isPrompting = false
  }

  /** Writes an answer to standard output. */
  write(text: string): void {
    this.#parts.output.write(text)
  }

  /** Writes a diagnostic: one line to standard error. */
  say(line: string): void {
    const { output, errors } = this.#parts
    const isInTheWay = this.#isPrompting && errors.isTTY === true
    if (isInTheWay) {
      readline.cursorTo(output, 0)
      readline.clearLine(output, 0)
    }
    errors.write(`${line}\n`)
    // Shows the prompt again, with the text typed so far.
    if (isInTheWay) this.#readline?.prompt(true)
  }

  /** Restores the terminal. */
  close(): void {
    this.#isPrompting = false
    this.#readline?.close()
  }

  #prompt(): void {
    if (this.#readline === null) return
    this.#isPrompting = true
    this.#readline.prompt()
  }

  #complete(line: string): [string[], string] {
    return [this.#parts.words.filter((word) => word.startsWith(line)), line]
  }
}

function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}

/*
 * Splitting a byte stream into lines. A line ends with a line feed, with an optional carriage
 * return before it, or at the end of the text. The bytes are UTF-8; invalid ones become U+FFFD.
 */

/** Maximum length of a line. The rest of a longer line is dropped and replaced by U+2026. */
const lineCharactersMax: number = 1024 * 1024

const cutMark = '\u2026'

export class LineSplitter {
  readonly #decoder = new StringDecoder('utf8')
  readonly #charactersMax: number
  /** The beginning of a line whose end has not arrived yet. */
  #rest = ''
  #isCut = false

  constructor(charactersMax: number = lineCharactersMax) {
    this.#charactersMax = charactersMax
  }

  /** Adds a piece of the stream, and returns the lines that end in it. */
  push(piece: Uint8Array): string[] {
    const parts = this.#decoder.write(piece).split('\n')
    return parts.flatMap((part, i) => {
      this.#extend(part)
      return i === parts.length - 1 ? [] : [this.#take()]
    })
  }

  /** Returns the last line if the text did not end with a line feed. */
  end(): string[] {
    this.#extend(this.#decoder.end())
    return this.#rest === '' ? [] : [this.#take()]
  }

  #extend(part: string): void {
    const room = this.#charactersMax - this.#rest.length
    if (part.length > room) this.#isCut = true
    this.#rest += part.length > room ? part.slice(0, room) : part
  }

  #take(): string {
    const line = this.#isCut ? this.#rest + cutMark : this.#rest.replace(/\r$/, '')
    this.#rest = ''
    this.#isCut = false
    return line
  }
}

/** Yields the lines of a stream, and reads no faster than they are consumed. */
export async function* linesOf(input: Readable): AsyncGenerator<string> {
  const splitter = new LineSplitter()
  for await (const piece of input) yield* splitter.push(piece as Uint8Array)
  yield* splitter.end()
}

/*
 * Text tables and colours. Colours are used on a terminal, unless NO_COLOR is set (util.styleText
 * checks both). Tables are plain lines without borders, easy to cut, sort and paste.
 */

export interface Column {
  readonly title: string
  /** Default: left. Numbers are aligned to the right. */
  readonly align?: 'left' | 'right'
}

type Format = Parameters<typeof styleText>[0]

/** Colours text for one stream, or returns it unchanged. */
export type Paint = (format: Format, text: string) => string

export function paintFor(stream: NodeJS.WritableStream): Paint {
  return (format, text) => styleText(format, text, { stream })
}

/** Never colours: for files, JSON and tests. */
export const noPaint: Paint = (_format, text) => text

/**
 * Writes lines to standard output, with their control characters escaped. Lines with colours come
 * from a function. Returns false if the output is full, like `write`.
 */
export function printLines(lines: readonly string[] | ((paint: Paint) => string[])): boolean {
  const { stdout } = process
  const plain = typeof lines === 'function' ? lines(noPaint) : lines
  let shown = plain.map((line) => printable(line))
  // Escapes in the text could not be distinguished from colours, so such an output has none.
  if (typeof lines === 'function' && shown.every((line, at) => line === plain[at])) {
    shown = lines(paintFor(stdout))
  }
  return stdout.write(`${shown.join('\n')}\n`)
}

const gap = '  '

/** Returns the lines of a table. A row may have fewer cells than there are columns. */
export function tableLines(
  columns: readonly Column[],
  rows: readonly (readonly string[])[],
  paint: Paint = noPaint,
): string[] {
  const titles = columns.map((column) => column.title)
  const widths = columns.map((_, i) =>
    Math.max(...[titles, ...rows].map((cells) => printedLength(cells[i] ?? ''))),
  )
  const line = (cells: readonly string[]): string =>
    columns
      .map((column, i) => padded(cells[i] ?? '', widths[i] ?? 0, column.align ?? 'left'))
      .join(gap)
      .trimEnd()
  return [paint('bold', line(titles)), ...rows.map(line)]
}

function padded(cell: string, width: number, align: 'left' | 'right'): string {
  const blanks = ' '.repeat(Math.max(0, width - printedLength(cell)))
  return align === 'left' ? cell + blanks : blanks + cell
}

/** The length of a cell on the screen, without its colour codes. */
function printedLength(cell: string): number {
  return stripVTControlCharacters(cell).length
}

/** The longest line of explanations and transcripts. */
export const outputWidth = 120

/** Splits a text at blanks into lines of at most `width`. All but the first begin with `indent`. */
export function wrapped(text: string, width: number, indent = ''): string[] {
  const lines: string[] = []
  let rest = text
  while (rest.length > width) {
    const start = rest.length - rest.trimStart().length
    const blankAt = rest.lastIndexOf(' ', width)
    // A word that is longer than a line stays whole.
    const end = blankAt > start ? blankAt : rest.indexOf(' ', start)
    if (end === -1) break
    lines.push(rest.slice(0, end).trimEnd())
    rest = indent + rest.slice(end).trimStart()
  }
  return [...lines, rest]
}

/** Formats a size with a suitable unit, such as `1.5 MiB`. */
export function sizeText(bytes: number): string {
  const units = ['bytes', 'KiB', 'MiB', 'GiB', 'TiB']
  const power = bytes < 1024 ? 0 : Math.min(Math.floor(Math.log2(bytes) / 10), units.length - 1)
  const size = bytes / 1024 ** power
  return `${power > 0 && size < 10 ? size.toFixed(1) : Math.round(size)} ${units[power]}`
}

/**
 * Shows the progress in one line that is overwritten, on a terminal only. Returns a function that
 * ends it.
 */
export function showProgress(progress: () => string): () => void {
  const { stderr } = process
  if (!stderr.isTTY) return () => {}
  const timer = setInterval(() => {
    readline.cursorTo(stderr, 0)
    stderr.write(progress())
    readline.clearLine(stderr, 1)
  }, 200)
  return () => {
    clearInterval(timer)
    readline.cursorTo(stderr, 0)
    readline.clearLine(stderr, 0)
  }
}
