/**
 * Standard input, output and error for programs that read commands. On a terminal they have a
 * prompt, history and line editing, and diagnostics do not disturb the line being typed. With pipes
 * and files, only the program's own output is written.
 */

import * as readline from 'node:readline'
import type { Readable, Writable } from 'node:stream'
import { setImmediate as nextTurn } from 'node:timers/promises'

interface TerminalOptions {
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
const historyLinesMax = 200

export class Terminal {
  readonly #options: TerminalOptions
  readonly #readline: readline.Interface | null
  #isPrompting = false
  #isReading = true

  constructor(parts: TerminalOptions) {
    this.#options = parts
    const { input, output, prompt } = parts
    // If the output is redirected, the prompt would be written into a file.
    const isInteractive = input.isTTY === true && output.isTTY === true
    this.#readline = isInteractive
      ? readline.createInterface({
          input,
          output,
          prompt,
          terminal: true,
          historySize: historyLinesMax,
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
    const lines = this.#readline?.[Symbol.asyncIterator]() ?? linesOf(this.#options.input)
    this.#prompt()
    for await (const line of lines) {
      this.#isPrompting = false
      await execute(line)
      if (!this.#isReading) break
      await nextTurn()
      this.#prompt()
    }
    this.#isPrompting = false
  }

  /** Ends {@link run} after the line that it is executing. */
  stopReading(): void {
    this.#isReading = false
  }

  /** Writes an answer to standard output. */
  write(text: string): void {
    this.#options.output.write(text)
  }

  /** Writes a diagnostic: one line to standard error. */
  say(line: string): void {
    const { output, errors } = this.#options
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
    return [this.#options.words.filter((word) => word.startsWith(line)), line]
  }
}

/*
 * Splitting a byte stream into lines. A line ends with a line feed, with an optional carriage
 * return before it, or at the end of the text. The bytes are UTF-8; invalid ones become U+FFFD.
 * A byte order mark at the start is dropped.
 */

/** Maximum length of a line. The rest of a longer line is dropped and replaced by U+2026. */
const lineCharactersMax: number = 1024 * 1024

const truncationMark = '\u2026'

export class LineSplitter {
  readonly #decoder = new TextDecoder()
  readonly #charactersMax: number
  /** The beginning of a line whose end has not arrived yet. */
  #partialLine = ''
  #isTruncated = false

  constructor(charactersMax: number = lineCharactersMax) {
    this.#charactersMax = charactersMax
  }

  /** Adds a piece of the stream, and returns the lines that end in it. */
  push(piece: Uint8Array): string[] {
    const parts = this.#decoder.decode(piece, { stream: true }).split('\n')
    return parts.flatMap((part, i) => {
      this.#appendToLine(part)
      return i === parts.length - 1 ? [] : [this.#takeLine()]
    })
  }

  /** Returns the last line if the text did not end with a line feed. */
  end(): string[] {
    this.#appendToLine(this.#decoder.decode())
    return this.#partialLine === '' ? [] : [this.#takeLine()]
  }

  #appendToLine(part: string): void {
    const room = this.#charactersMax - this.#partialLine.length
    if (part.length > room) this.#isTruncated = true
    this.#partialLine += part.length > room ? part.slice(0, room) : part
  }

  #takeLine(): string {
    const line = this.#isTruncated
      ? this.#partialLine + truncationMark
      : this.#partialLine.replace(/\r$/, '')
    this.#partialLine = ''
    this.#isTruncated = false
    return line
  }
}

/** Yields the lines of a stream, and reads no faster than they are consumed. */
export async function* linesOf(input: Readable): AsyncGenerator<string> {
  const splitter = new LineSplitter()
  for await (const piece of input) yield* splitter.push(piece as Uint8Array)
  yield* splitter.end()
}
