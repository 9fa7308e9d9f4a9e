/** The programs that the sweep runs: those of this clone, and those in PATH. */
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { MissingPeer } from '../peers/line-process.mjs'

/** Returns the command of a program in `bin`. */
export function ownProgram(name: string, ...words: readonly string[]): string[] {
  return [process.execPath, join(import.meta.dirname, `../../bin/${name}.js`), ...words]
}

export function kontiki(...words: readonly string[]): string[] {
  return ownProgram('kontiki', ...words)
}

export function requireProgram(name: string, debianPackage: string): void {
  if (spawnSync(name, ['--version']).error === undefined) return
  throw new MissingPeer(`it needs ${name} in PATH; on Debian: apt-get install ${debianPackage}`)
}
