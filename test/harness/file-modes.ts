/** The permissions of a data directory. */
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'

/** The mode of the directory, and the different modes of everything in it. */
export function modesOf(directory: string): [string, string[]] {
  const mode = (path: string): string => (statSync(path).mode & 0o777).toString(8)
  const inside = readdirSync(directory).map((name) => mode(join(directory, name)))
  return [mode(directory), [...new Set(inside)]]
}
