/** Recognizes and describes a disk that is too small for a copy of the state. */

/** Begins the message of an `overloaded` response whose cause is a full disk. */
export const waitsForSpace = 'writes wait for disk space: '

/** Whether an error, or its cause, reports a full disk or an exceeded quota. */
export function isOutOfSpace(error: unknown): boolean {
  const { code, cause } = (error ?? {}) as { code?: unknown; cause?: { code?: unknown } | null }
  return [code, cause?.code].some((one) => one === 'ENOSPC' || one === 'EDQUOT')
}

/**
 * Describes a lack of space in one line, with the remedy. `owner` is the name of a member, or a
 * path. `neededBytes` is the free space that the whole copy needs; 0 if that is unknown.
 */
export function noSpaceText(owner: string, purpose: string, neededBytes: number): string {
  const need = neededBytes > 0 ? `, which needs about ${sizeText(neededBytes, Math.ceil)}` : ''
  const problem = `the disk of ${owner} has no space for ${purpose}${need}`
  return `${problem}; free some space, or enlarge the disk`
}

/** Formats a size with a suitable unit, such as `1.5 MiB`. */
export function sizeText(bytes: number, round: (size: number) => number = Math.round): string {
  const units = ['bytes', 'KiB', 'MiB', 'GiB', 'TiB']
  const power = bytes < 1024 ? 0 : Math.min(Math.floor(Math.log2(bytes) / 10), units.length - 1)
  const size = bytes / 1024 ** power
  const number = power > 0 && size < 10 ? (round(10 * size) / 10).toFixed(1) : round(size)
  return `${number} ${units[power]}`
}
