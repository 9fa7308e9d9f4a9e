/** Makes text from users and from the network safe for terminals and logs. */

/** Control characters (C0, DEL, C1), separators of lines, and overrides of the text's direction. */
const unprintable = /[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu

/**
 * Escapes the characters that could control a terminal, forge a line, or reorder text. By default
 * they become `\u001b` and so on, so one line of JSON keeps its meaning.
 */
export function printable(text: string, escaped: (character: string) => string = asJson): string {
  return text.replace(unprintable, escaped)
}

function asJson(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
}
