/** Damages the files of a real data directory, while its server runs or is stopped. */
import {
  closeSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeSync,
} from 'node:fs'
import { join } from 'node:path'

export const damages = ['flipped', 'emptied', 'removed'] as const
export type Damage = (typeof damages)[number]

/**
 * Damages a file in place. Bits are flipped only in the first half of the data, because damage to a
 * log's last write looks like a crash. `share`, from 0 to 1, is the position within that half.
 */
export function damageFile(path: string, how: Damage, share: number): void {
  if (how === 'removed') rmSync(path)
  else if (how === 'emptied') truncateSync(path)
  else {
    const bytes = readFileSync(path)
    const position = Math.floor(
      (share *
        Math.max(
          0,
          bytes.findLastIndex((byte) => byte !== 0),
        )) /
        2,
    )
    const descriptor = openSync(path, 'r+')
    writeSync(descriptor, Uint8Array.of((bytes[position] ?? 0) ^ 4), 0, 1, position)
    closeSync(descriptor)
  }
}

/**
 * The files that a run damages. The second copies of small files are left out: a server that is
 * killed before it has repaired one copy could lose both.
 */
const smallFiles =
  /^(identity\.json|cluster\.json|terms\.json|starts|starts\.json|machine|reserve)$/
const logFiles = /^(segment-\d+\.log|snapshot-\d+\.snap)$/

/** Damages a random file in a directory, usually a log segment or snapshot. Returns a summary. */
export function damageSomeFile(directory: string): string {
  const pick = <Item>(items: readonly Item[]): Item => {
    return items[Math.floor(Math.random() * items.length)] as Item
  }
  const pattern = pick([logFiles, logFiles, smallFiles])
  const name = pick(readdirSync(directory).filter((one) => pattern.test(one))) ?? 'reserve'
  const how = pick(damages)
  try {
    damageFile(join(directory, name), how, Math.random())
  } catch (error) {
    // The server may have removed the file since.
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
  }
  return `${name} is ${how}`
}
