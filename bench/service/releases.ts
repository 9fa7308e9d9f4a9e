/** The folders of Kontiki's code that a benchmark can load: this clone and the last release. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, rmSync, symlinkSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { makeDirectory } from '../load/group.mjs'

export const thisClone: string = resolve(import.meta.dirname, '../..')

const recordings = join(thisClone, 'test/releases')
const suffix = '.library.tar.gz'

export const recordedReleases: readonly string[] = readdirSync(recordings)
  .filter((name) => name.endsWith(suffix))
  .map((name) => name.slice(0, -suffix.length))

/** Unpacks a release until this process exits. It uses the dependencies of this clone. */
export function unpackRelease(version: string): string {
  const project = makeDirectory('release')
  process.on('exit', () => rmSync(project, { recursive: true, force: true }))
  const folder = join(project, 'node_modules/kontiki')
  mkdirSync(folder, { recursive: true })
  execFileSync('tar', ['-xzf', join(recordings, version + suffix), '-C', folder])
  for (const modules of ['node_modules', 'packages/sqlite/node_modules']) {
    symlinkSync(join(thisClone, modules), join(folder, modules))
  }
  return folder
}
