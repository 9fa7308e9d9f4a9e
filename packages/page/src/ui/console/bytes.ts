/** Converts keys and values between base64, text, hexadecimal and indented JSON, without loss. */

export function bytesOf(base64: string): Uint8Array {
  return Uint8Array.from(atob(base64), (character) => character.charCodeAt(0))
}

export function base64Of(bytes: Uint8Array): string {
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(''))
}

/** Decodes UTF-8. Returns null if the bytes are not valid UTF-8. */
export function textOf(bytes: Uint8Array): string | null {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes)
  } catch {
    return null
  }
}

/** Formats bytes as hexadecimal, sixteen in each line. */
export function hexOf(bytes: Uint8Array): string {
  const pairs = Array.from(bytes, (byte, at) => {
    return `${at % 16 === 0 ? '\n' : ' '}${byte.toString(16).padStart(2, '0')}`
  })
  return pairs.join('').slice(1)
}

/** Parses hexadecimal. Returns null unless the text consists of pairs of hexadecimal digits. */
export function bytesOfHex(text: string): Uint8Array | null {
  const digits = text.replace(/\s/g, '')
  if (digits.length % 2 !== 0 || /[^0-9a-f]/i.test(digits)) return null
  return Uint8Array.from(digits.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16))
}

/** Whether the default codec of a store can decode these bytes. */
export function isJson(bytes: Uint8Array): boolean {
  try {
    JSON.parse(textOf(bytes) ?? '')
    return true
  } catch {
    return false
  }
}

const indentMax = 20

/**
 * Indents JSON; null for any other text. Only white space changes, whereas `JSON.stringify` would
 * round large numbers and drop repeated names.
 */
export function indentedJson(text: string): string | null {
  try {
    JSON.parse(text)
  } catch {
    return null
  }
  let depth = 0
  const newLine = (change: number): string => {
    depth += change
    return `\n${'  '.repeat(Math.min(depth, indentMax))}`
  }
  return text.replace(/"(?:[^"\\]|\\.)*"|\[\s*\]|\{\s*\}|[[\]{},:]|\s+/g, (token) => {
    if (token === '{' || token === '[') return token + newLine(1)
    if (token === '}' || token === ']') return newLine(-1) + token
    if (token === ',') return token + newLine(0)
    return token === ':' ? ': ' : token.trim()
  })
}

/** Matches invisible and bidi characters, except the joiners that emoji and some languages need. */
const invisibleCharacters = /((?:(?![ \u200c\u200d])[\p{Cc}\p{Cf}\p{Z}])+)/u

/**
 * Splits bytes into alternating parts: plain text, then escapes. Input that is not UTF-8 is shown
 * as ASCII with `\xNN`. With `hasLines`, line feeds and tabs are not escaped.
 */
export function splitEscapes(given: Uint8Array | string, hasLines: boolean): string[] {
  const text = typeof given === 'string' ? given : textOf(given)
  const parts =
    text?.split(invisibleCharacters) ?? atob(base64Of(given as Uint8Array)).split(/([^ -~]+)/)
  const escaped = (character: string): string => {
    if (hasLines && text !== null && /[\n\t]/.test(character)) return character
    const code = character.codePointAt(0) ?? 0
    const hex = code.toString(16).padStart(2, '0')
    if (text === null) return `\\x${hex}`
    return { '\n': '\\n', '\t': '\\t', '\r': '\\r' }[character] ?? `\\u{${hex}}`
  }
  return parts.map((part, at) => (at % 2 === 0 ? part : Array.from(part, escaped).join('')))
}
