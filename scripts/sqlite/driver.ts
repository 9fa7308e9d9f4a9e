/**
 * Provides better-sqlite3 for tests and benchmarks on a Node without node:sqlite. It is compiled
 * once, in the folder `driver`, against the headers of the running Node, and downloads no binary.
 */
import { execFile } from 'node:child_process'
import {
  existsSync,
  mkdirSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { waitFor } from '@kontiki/testing/internal/process'

const workspace = dirname(createRequire(import.meta.url).resolve('@kontiki/sqlite/package.json'))
const folder = join(workspace, '../../scripts/sqlite/driver')
const installed = join(folder, 'node_modules/better-sqlite3')
const compileMsMax = 15 * 60_000

/** The holder of a lock renews it at this interval, however long its work takes on a busy host. */
const renewalMs = 5000

/** A lock that has not been renewed for this time is left over from a killed process. */
const abandonedAfterMs = 60_000

/** Returns the folder of better-sqlite3; null if this Node does not need it. */
export async function provideDriver(): Promise<string | null> {
  if (Number.parseInt(process.versions.node, 10) >= 24) return null
  const done = join(installed, `build/.for-${process.versions.modules}`)
  return withLock(join(folder, 'compiling'), async () => {
    if (!existsSync(done)) {
      const npm = (cwd: string, ...args: string[]) => promisify(execFile)('npm', args, { cwd })
      await npm(folder, 'ci', '--ignore-scripts', '--prefix', folder)
      const headers = dirname(dirname(process.execPath))
      await npm(installed, 'exec', '-c', `node-gyp rebuild --release --nodedir="${headers}"`)
      writeFileSync(done, '')
    }
    const link = join(workspace, 'node_modules/better-sqlite3')
    mkdirSync(dirname(link), { recursive: true })
    if (!existsSync(link)) symlinkSync(installed, link, 'dir')
    return installed
  })
}

/** Runs work in one process at a time, because test files run in parallel. */
export async function withLock<Result>(
  lock: string,
  work: () => Promise<Result>,
  waitMsMax: number = compileMsMax,
): Promise<Result> {
  await waitFor(`no other process has ${lock}`, () => takeLock(lock), waitMsMax, 250)
  const renewal = setInterval(() => utimesSync(lock, new Date(), new Date()), renewalMs)
  try {
    return await work()
  } finally {
    clearInterval(renewal)
    rmSync(lock, { recursive: true })
  }
}

function takeLock(path: string): boolean {
  const since = statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? Date.now()
  if (Date.now() - since > abandonedAfterMs) rmSync(path, { recursive: true })
  mkdirSync(path)
  return true
}
