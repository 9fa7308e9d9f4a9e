/**
 * The library of the last release, as `npm run tool -- bundle-release` has recorded it. It has its
 * compiled files in their places, so its threads and helper processes work.
 */
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import type { Release } from './directory-programs.ts'

export type Library = Omit<Release, 'etcd' | 'replica'>

const root = join(import.meta.dirname, '../..')
const suffix = '.library.tar.gz'

const archive = readdirSync(import.meta.dirname).find((name) => name.endsWith(suffix)) as string

/** The version of the last release. */
export const lastRelease: string = archive.slice(0, -suffix.length)

/**
 * Unpacks the release for the running test, and returns the folder of its package. The release uses
 * the dependencies of this clone, and the SQLite driver of `provideDriver`.
 */
export function installRelease(): string {
  const project = mkdtempSync(join(tmpdir(), 'kontiki-library-'))
  onTestFinished(() => rmSync(project, { recursive: true, force: true }))
  const folder = join(project, 'node_modules/kontiki')
  mkdirSync(folder, { recursive: true })
  execFileSync('tar', ['-xzf', join(import.meta.dirname, archive), '-C', folder])
  for (const modules of ['node_modules', 'packages/sqlite/node_modules']) {
    symlinkSync(join(root, modules), join(folder, modules))
  }
  return folder
}

/** Imports the release into the process of the running test. */
export async function loadRelease(): Promise<Library> {
  const folder = installRelease()
  const load = (name: string) => import(join(folder, 'packages', name, 'dist/index.js'))
  return { kontiki: await load('kontiki'), sqlite: await load('sqlite') }
}
