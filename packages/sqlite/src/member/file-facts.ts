/** What the file system shows of a member's database. */
import { statSync } from 'node:fs'

/** Returns the N of the file `N.sqlite` that is in use, from the names in its folder. */
export function currentFileNumber(names: readonly string[]): number {
  return Math.max(1, ...names.map((name) => Number(/^(\d+)\.sqlite$/.exec(name)?.[1] ?? 0)))
}

export function inodesOf(path: string): string {
  return [path, `${path}-wal`].map((one) => statSync(one, { throwIfNoEntry: false })?.ino).join()
}

export function sizeOf(path: string): number {
  return statSync(path, { throwIfNoEntry: false })?.size ?? 0
}
