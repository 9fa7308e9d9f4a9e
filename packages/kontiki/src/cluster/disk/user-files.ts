/** Reads the text files that users write, and the paths that they type. */
import { existsSync, readFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { TextDecoder } from 'node:util'
import { unquoted } from '../../base/quantities.ts'

const home = /^(~|\$HOME|\$\{HOME\})(?=$|[/\\])/

/** Matches a prefix that only a shell expands: a variable, or another user's home directory. */
const shellExpansion = /^(\$\{?\w+\}?|~\w[\w.-]*)(?=[/\\])/

/**
 * Returns the path that a user means: without spaces or quotes around it, and with the home
 * directory for `~` and `$HOME`. A path that exists exactly as written stays unchanged, because it
 * may hold a server's data. Throws if the path begins with something that only a shell replaces.
 */
export function userPath(text: string): string {
  if (existsSync(text)) return text
  const path = unquoted(text)
  if (home.test(path)) return join(homedir(), path.replace(home, ''))
  const [unexpanded] = shellExpansion.exec(path) ?? []
  if (unexpanded === undefined || existsSync(unexpanded)) return path
  throw new Error(
    `the path ${path} begins with ${unexpanded}, which is not expanded; write it in full`,
  )
}

/** Reads a text file; see {@link decodeText}. */
export function readTextFile(path: string): string {
  return decodeText(readFileSync(userPath(path)))
}

/** Decodes a whole file with {@link UserTextDecoder}, and ends each line with a line feed. */
export function decodeText(bytes: Uint8Array): string {
  const decoder = new UserTextDecoder()
  return (decoder.add(bytes) + decoder.end()).replace(/\r\n?/g, '\n')
}

/** Bytes that are not text. The message has neither a path nor a part of the content. */
export class UndecodableText extends Error {}

const lineFeed = 0x0a
const encodingsByMark: Record<string, string> = { fffe: 'utf-16le', feff: 'utf-16be' }

/** Decodes UTF-8, or the UTF-16 that a byte order mark announces. Throws for any other bytes. */
export class UserTextDecoder {
  #decoder: TextDecoder | undefined
  /** The first bytes, until they are enough for a byte order mark. */
  #head: Buffer = Buffer.alloc(0)
  #line = 1

  /** Returns the characters that these bytes complete. */
  add(chunk: Uint8Array): string {
    const bytes = Buffer.concat([this.#head, chunk])
    const isTooShort = this.#decoder === undefined && bytes.length < 2
    this.#head = isTooShort ? bytes : Buffer.alloc(0)
    let text = ''
    // TextDecoder reports no position, so it gets one line at a time.
    for (let start = 0; !isTooShort && start < bytes.length; ) {
      const end = bytes.indexOf(lineFeed, start) + 1 || bytes.length
      text += this.#decode(bytes.subarray(start, end), true)
      start = end
      if (bytes[end - 1] === lineFeed) this.#line++
    }
    return text
  }

  /** Returns the last characters. Throws if the text ends within one. */
  end(): string {
    return this.#decode(this.#head, false)
  }

  #decode(bytes: Buffer, stream: boolean): string {
    this.#decoder ??= new TextDecoder(encodingsByMark[bytes.toString('hex', 0, 2)], { fatal: true })
    let text: string
    try {
      text = this.#decoder.decode(bytes, { stream })
    } catch (cause) {
      const isUtf8 = this.#decoder.encoding === 'utf-8'
      const problem = isUtf8 ? `line ${this.#line} is not valid UTF-8` : 'the UTF-16 is damaged'
      throw new UndecodableText(`${problem}; save the text as UTF-8`, { cause })
    }
    if (!text.includes('\0')) return text
    const causes = 'binary data, UTF-32, or UTF-16 without a byte order mark'
    throw new UndecodableText(`the text has NUL characters, so it is ${causes}; save it as UTF-8`)
  }
}
