/**
 * Values as arguments and in the output: text, hexadecimal or base64. Values from standard input
 * are raw bytes, whatever the encoding.
 */
import type { Readable } from 'node:stream'
import { utf8Decode } from 'kontiki/internal/base/bytes.js'
import { printable } from 'kontiki/internal/base/printable.js'
import { requestBytesMax } from 'kontiki/internal/store/protocol/index.js'

export type Encoding = 'text' | 'hex' | 'base64'

export const encodings: readonly Encoding[] = ['text', 'hex', 'base64']

/** An argument does not match its encoding, or the input is too long for a value. */
export class ValueError extends Error {
  readonly code = 'INVALID_VALUE'
  override readonly name = 'ValueError'
}

/** Reads a value: `-` stands for all of standard input, anything else is decoded. */
export function readValue(text: string, encoding: Encoding, input: Readable): Promise<Uint8Array> {
  return text === '-' ? readInput(input) : Promise.resolve(decode(text, encoding))
}

async function readInput(input: Readable): Promise<Uint8Array> {
  const pieces: Uint8Array[] = []
  let length = 0
  for await (const piece of input) {
    pieces.push(piece as Uint8Array)
    length += (piece as Uint8Array).length
    if (length > requestBytesMax) {
      throw new ValueError(
        `standard input is too long: key and value must have less than ${requestBytesMax} bytes`,
      )
    }
  }
  return Buffer.concat(pieces)
}

export function decode(text: string, encoding: Encoding): Uint8Array {
  if (encoding === 'text') return Buffer.from(text, 'utf8')
  const bytes = Buffer.from(text, encoding)
  // Buffer ignores characters that it cannot decode, so check that the bytes encode back.
  const whole = encoding === 'hex' ? text.toLowerCase() : text.replace(/=+$/, '')
  if (bytes.toString(encoding).replace(/=+$/, '') === whole) return bytes
  throw new ValueError(`${JSON.stringify(text)} is not valid ${encoding}`)
}

/** Returns the raw bytes of the value, or the value in its encoding. */
export function encodeValue(value: Uint8Array, encoding: Encoding): Uint8Array {
  return encoding === 'text' ? value : Buffer.from(Buffer.from(value).toString(encoding))
}

/** Returns a value for JSON, which can only hold text. A value that is not text becomes base64. */
export function jsonValue(
  value: Uint8Array,
  encoding: Encoding,
): { readonly value: string; readonly encoding: Encoding } {
  const text = encoding === 'text' ? utf8Decode(value) : null
  if (text !== null) return { value: text, encoding }
  const shown = encoding === 'text' ? 'base64' : encoding
  return { value: Buffer.from(value).toString(shown), encoding: shown }
}

const namedEscapes: Readonly<Record<string, string>> = { '\\': '\\\\', '\t': '\\t', '\n': '\\n' }

/** Escapes tabs, line feeds and other control characters in a value. `printf %b` restores it. */
export function onOneLine(value: Uint8Array, encoding: Encoding): string {
  if (encoding !== 'text') return Buffer.from(value).toString(encoding)
  const text = utf8Decode(value)
  const escapedAs = (bytes: 'utf8' | 'latin1') => (character: string) => {
    return (
      namedEscapes[character] ??
      Buffer.from(character, bytes).toString('hex').replace(/../g, '\\x$&')
    )
  }
  if (text !== null) return printable(text.replaceAll('\\', '\\\\'), escapedAs('utf8'))
  const characters = Buffer.from(value).toString('latin1')
  return characters.replace(/[^ -~]|\\/g, escapedAs('latin1'))
}

/** Escapes the control characters of an output, except for its line feeds and tabs. */
export function forTerminal(output: Uint8Array | string): string {
  const text = Buffer.from(output).toString()
  return text.replace(/[^\t\n]+/g, (part) => printable(part))
}
