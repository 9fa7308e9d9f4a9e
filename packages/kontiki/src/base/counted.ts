/** Formats a count with its noun, for messages. */

/** Returns a count with its noun: `1 key`, `2 keys`. */
export function counted(count: number, noun: string, plural: string = `${noun}s`): string {
  return `${count} ${count === 1 ? noun : plural}`
}
