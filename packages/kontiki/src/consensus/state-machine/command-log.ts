/**
 * The state machine of the course project. It stores the commands in order, one line each, in the
 * format of the log files: `term,index,command`.
 */
import { unreachable } from '../../base/assert.ts'
import { noBytes, utf8Decode, utf8Encode } from '../../base/bytes.ts'
import type { Entry } from '../raft/index.ts'
import { decodeSessionCommand } from './session-encoding.ts'
import type { ApplyContext, ByteMachine } from './state-machine.ts'

/** Receives the lines. The course server writes them to a file. */
export interface LineSink {
  /** Receives one line, without its line break. */
  line(text: string): void
}

/**
 * Stores commands as lines. The response to a command is its index, as text. A query is an index in
 * decimal, and its answer is the line at this index. The answer to an empty query is the last line.
 */
export class CommandLog implements ByteMachine {
  readonly #sink: LineSink
  /** The lines by log index. Entries without a command, such as no-ops, leave holes. */
  #lines: string[] = []

  constructor(sink: LineSink) {
    this.#sink = sink
  }

  apply(command: Uint8Array, { index, term }: ApplyContext): Uint8Array {
    const line = `${term},${index},${commandText(command)}`
    this.#lines[index] = line
    this.#sink.line(line)
    return utf8Encode(String(index))
  }

  hasCommandAt(index: number): boolean {
    return this.#lines[index] !== undefined
  }

  query(query: Uint8Array): Uint8Array {
    const text = utf8Decode(query)
    if (text === null || !/^(?:[1-9]\d{0,15})?$/.test(text)) {
      throw new Error('a query is empty, or an index from 1 up')
    }
    const line = text === '' ? this.#lastLine : this.#lines[Number(text)]
    if (line === undefined) throw new Error(`no command was executed at index ${text}`)
    return utf8Encode(line)
  }

  /** A snapshot has only the last line, because the sink has already written the earlier ones. */
  snapshot(): Iterable<Uint8Array> {
    return [utf8Encode(this.#lastLine)]
  }

  restore(chunks: Iterable<Uint8Array>): void {
    let line = ''
    for (const chunk of chunks) line += utf8Decode(chunk) ?? ''
    this.#lines = []
    if (line !== '') this.#lines[Number(line.split(',', 2)[1])] = line
  }

  get #lastLine(): string {
    return this.#lines.at(-1) ?? ''
  }
}

/**
 * Returns the line `term,index,command` of any entry. A client's command is shown without its
 * session. If the entry has no command, that part is empty.
 */
export function entryLine(entry: Entry): string {
  return `${entry.term},${entry.index},${commandText(commandOf(entry))}`
}

function commandOf({ kind, command }: Entry): Uint8Array {
  switch (kind) {
    case 'command':
      return command
    case 'session': {
      const session = decodeSessionCommand(command)
      return session?.kind === 'request' ? session.command : noBytes
    }
    case 'noop':
    case 'configuration':
      return noBytes
    default:
      return unreachable(kind)
  }
}

/** Returns a command as text in one line. Line breaks and bytes that are not UTF-8 are escaped. */
function commandText(command: Uint8Array): string {
  const text = utf8Decode(command)
  if (text === null) {
    return `\\x${[...command].map((byte) => byte.toString(16).padStart(2, '0')).join('')}`
  }
  return text.replace(/[\r\n\\]/g, (c) => (c === '\n' ? '\\n' : c === '\r' ? '\\r' : '\\\\'))
}
