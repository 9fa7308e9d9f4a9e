/**
 * Provides better-sqlite3 for tests and benchmarks on a Node without node:sqlite. It is compiled
 * once, in the folder `driver`, against the headers of the running Node, and downloads no binary.
 */
import { execFile } from 'node:child_process'
import { existsSync, mkdirSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { withLock } from '../process-lock.ts'

const workspace = dirname(createRequire(import.meta.url).resolve('@kontiki/sqlite/package.json'))
const folder = join(import.meta.dirname, 'driver')
const installed = join(folder, 'node_modules/better-sqlite3')
const link = join(workspace, 'node_modules/better-sqlite3')

/** Returns the folder of better-sqlite3; null if this Node does not need it. */
export async function provideDriver(): Promise<string | null> {
  if (Number.parseInt(process.versions.node, 10) >= 24) return null
  const done = `build/.for-${process.versions.modules}`
  if (existsSync(join(link, done))) return realpathSync(link)
  return withLock(join(folder, 'compiling'), async () => {
    if (!existsSync(join(installed, done))) {
      const npm = (cwd: string, ...args: string[]) => promisify(execFile)('npm', args, { cwd })
      await npm(folder, 'ci', '--ignore-scripts', '--prefix', folder)
      const headers = dirname(dirname(process.execPath))
      await npm(installed, 'exec', '-c', `node-gyp rebuild --release --nodedir="${headers}"`)
      writeFileSync(join(installed, done), '')
    }
    mkdirSync(dirname(link), { recursive: true })
    if (!existsSync(join(link, done))) {
      rmSync(link, { force: true })
      symlinkSync(installed, link, 'dir')
    }
    return installed
  })
}
