/** Reads the text files that users write, and the paths that they type. */
import { isUtf8 } from 'node:buffer'
import { existsSync, readFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { unquoted } from '../base/quantities.ts'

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

/**
 * How bytes that are not UTF-8 are decoded: `replace` turns them into U+FFFD, `latin1` decodes the
 * whole text as Latin-1, and `refuse` throws an error with the line number.
 */
type InvalidBytes = 'replace' | 'latin1' | 'refuse'

/** Reads a text file; see {@link decodeText}. */
export function readTextFile(path: string, invalid: InvalidBytes = 'replace'): string {
  return decodeText(readFileSync(userPath(path)), invalid)
}

/**
 * Decodes UTF-8 or UTF-16, with or without a byte order mark. Lines end with a line feed, and
 * no-break spaces become spaces, except in quotes and inside of words. Line numbers do not change.
 */
export function decodeText(bytes: Uint8Array, invalid: InvalidBytes = 'replace'): string {
  const text = decodeCharacters(bytes, invalid)
    .replace(/\r\n?/g, '\n')
    // Files that were concatenated have a byte order mark at the start of each part.
    .replace(/(?<=^|\n)\ufeff+/g, '')
  if (!/[\u00a0\u202f]/.test(text)) return text
  return text.replace(quotedOrSpace, (found) => (/^["']/.test(found) ? found : ' '))
}

const quotedString = /"[^"\\\n]*(?:\\.[^"\\\n]*)*"?|'[^'\n]*'/u
const strayNonBreakingSpace = /(?<![\p{L}\d])[\u00a0\u202f]|[\u00a0\u202f](?![\p{L}\d])/u
const quotedOrSpace = new RegExp(`${quotedString.source}|${strayNonBreakingSpace.source}`, 'gu')

function decodeCharacters(given: Uint8Array, invalid: InvalidBytes): string {
  const bytes = Buffer.from(given.buffer, given.byteOffset, given.length)
  const start = bytes.toString('hex', 0, 4)
  if (/^(fffe0000|0000feff|..000000|000000..)/.test(start)) {
    throw new Error('the text is in UTF-32, or is binary data; save it as UTF-8')
  }
  // Without a byte order mark, assume that the first character is ASCII, and look for a zero byte.
  const isBigEndian = /^(feff|00)/.test(start)
  if (isBigEndian || /^(fffe|..00)/.test(start)) {
    if (bytes.length % 2 === 1) throw new Error('the text is incomplete UTF-16; save it as UTF-8')
    return (isBigEndian ? Buffer.from(bytes).swap16() : bytes).toString('utf16le')
  }
  if (invalid === 'replace' || isUtf8(bytes)) return bytes.toString('utf8')
  const text = bytes.toString('latin1')
  if (invalid === 'latin1') return text
  const line = text.split(/\r\n?|\n/).findIndex((one) => !isUtf8(Buffer.from(one, 'latin1'))) + 1
  throw new Error(`line ${line} is not valid UTF-8; save the text as UTF-8`)
}
