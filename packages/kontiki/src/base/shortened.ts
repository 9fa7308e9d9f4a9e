/** Returns the start of a text, with at most `length` code units, and no half of a character. */
export function shortened(text: string, length: number): string {
  const splitsPair = (text.codePointAt(length - 1) ?? 0) > 0xffff
  return text.slice(0, splitsPair ? length - 1 : length)
}
