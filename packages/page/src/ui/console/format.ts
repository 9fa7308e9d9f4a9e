/** Formats numbers, sizes and times. */

export function count(value: number): string {
  return Math.round(value).toLocaleString('en-US')
}

export function size(bytes: number): string {
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), 4)
  const value = bytes / 1024 ** power
  const unit = ['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]
  return `${value.toFixed(power > 0 && value < 10 ? 1 : 0)} ${unit}`
}

export function milliseconds(ms: number): string {
  return `${ms < 10 ? ms.toFixed(1) : count(ms)} ms`
}

/** Formats a duration, rounded down, in the largest unit that fits at least twice. */
export function duration(ms: number): string {
  const seconds = Math.max(0, ms / 1000)
  const units = [
    [86_400, 'days'],
    [3600, 'h'],
    [60, 'min'],
  ] as const
  const [length, unit] = units.find(([one]) => seconds >= 2 * one) ?? [1, 's']
  return `${count(Math.floor(seconds / length))} ${unit}`
}

/** Formats a date in the browser's time zone. */
export function date(at: number): string {
  return new Date(at).toLocaleDateString('en-GB', { dateStyle: 'medium' })
}

/** The wall-clock time with the browser's time zone, and with the date unless it is today. */
export function time(at: number): string {
  const clock = new Date(at).toLocaleTimeString('en-GB', { timeStyle: 'long' })
  return date(at) === date(Date.now()) ? clock : `${date(at)}, ${clock}`
}

/** Capitalizes a message, and ends it with a full stop. */
export function sentence(text: string): string {
  return `${text.replace(/^./, (letter) => letter.toUpperCase()).replace(/\.$/, '')}.`
}
