/** A lock between the processes of one checkout. The process that creates its folder holds it. */
import { mkdirSync, rmSync, statSync, utimesSync } from 'node:fs'
import { waitFor } from '@kontiki/testing/internal/process/index.js'

/** Enough for another process to compile SQLite's driver. */
const waitMsMax = 15 * 60_000

/** The holder of a lock renews it at this interval, however long its work takes on a busy host. */
const renewalMs = 5000

/** A lock that has not been renewed for this time is left over from a killed process. */
const abandonedAfterMs = 60_000

/** Runs work in one process at a time, because test files run in parallel. */
export async function withLock<Result>(lock: string, work: () => Promise<Result>): Promise<Result> {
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
