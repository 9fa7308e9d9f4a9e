/**
 * Takes a directory from a holder on another host, which may be dead or only paused. A refused
 * connection proves nothing about another host, Node has no `flock`, and a single instance must be
 * able to move without an operator. No step compares two clocks:
 *
 * 1. Ask: write a question into the holder's record. A live holder answers, and the start fails.
 * 2. Revoke: after 10 s without an answer, create the file `.revoked`, and remove the record.
 * 3. Wait for two leases. The holder trusts one reading of its record for a second, and checks that
 *    lease around each write, so it then acknowledges nothing more.
 * 4. Fence: a paused holder may be between its check and its write, so replace the files that it
 *    may have open by copies. Only then rename `.revoked` to `.fenced`, so that the next start
 *    repeats an interrupted takeover.
 *
 * The file system must show a closed file's changes to the next host that opens it, which NFS does
 * unless it has `nocto` or delegations. Copies do not stop one late call that uses a path. A holder
 * without a record, as on a full disk, counts as dead if its log does not change for 10 s, and on
 * macOS and Windows at once.
 */
import * as fs from 'node:fs'
import { hostname } from 'node:os'
import { dirname, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { removeFileSync, retryWhileInUse, syncPath } from './durable-names.ts'
import { askHolder, type LockTimes, mountOfHolder, suffixes } from './lock-record.ts'
import { fileMode } from './node-file.ts'
import { hasCode } from './system.ts'

export interface WaitOptions extends LockTimes {
  readonly signal?: AbortSignal | undefined
}

/** How long `.fenced` files are kept, which show a paused holder that it was replaced. */
const fencedKeptMs = 30 * 24 * 3600 * 1000

/** The segments that a log may have open: the current, the previous, and the preallocated next. */
const openSegmentsMax = 3

/** Waits until the holder of a lock answers, releases the lock, or is silent for too long. */
export async function observeHolder(
  lock: string,
  { pollMs, silenceMs, signal }: WaitOptions,
): Promise<'running' | 'released' | 'silent'> {
  const look = canProbeHolder(lock) ? askHolder : writeFingerprint
  const first = look(lock)
  const stepMs = pollMs / 5
  // Count steps, not clock time, so that a pause of this process is not taken for silence.
  for (let waitedMs = 0; waitedMs < silenceMs; waitedMs += stepMs) {
    await delay(stepMs, null, { signal })
    const sign = look(lock)
    if (sign === null) return 'released'
    if (sign !== first) return 'running'
  }
  return 'silent'
}

function canProbeHolder(lock: string): boolean {
  try {
    return mountOfHolder(lock) !== null && askHolder(lock) !== null
  } catch (error) {
    if (hasCode(error, 'ENOSPC', 'EDQUOT')) return false
    throw error
  }
}

/** Returns a fingerprint of the holder's latest writes, for a holder that cannot be probed. */
function writeFingerprint(lock: string): string | null {
  if (!fs.existsSync(lock) && !fs.existsSync(lock + suffixes.record)) return null
  return [lock + suffixes.record, ...lastSegments(dirname(lock))].map(fileVersionOf).join()
}

export function revoke(lock: string): void {
  try {
    const taker = `process ${process.pid} on ${hostname()}`
    fs.writeFileSync(lock + suffixes.revoked, taker, { mode: fileMode })
  } catch (error) {
    // On a full disk the file may stay empty, which still revokes the lock.
    if (!fs.existsSync(lock + suffixes.revoked)) throw error
  }
  removeLock(lock)
}

/** Removes the files by which a process holds a directory. */
export function removeLock(lock: string): void {
  for (const ending of [suffixes.copy, suffixes.record, '']) removeFileSync(lock + ending)
}

/**
 * Makes sure that the holders of revoked locks can no longer change the data. `own` is the lock of
 * this process, and `confirm` throws if that was revoked too.
 */
export async function fenceRevoked(
  own: string,
  confirm: () => void,
  { leaseMs, signal }: WaitOptions,
): Promise<void> {
  const directory = dirname(own)
  const locks = pathsIn(directory, /^lock\.\d+\./)
  const revoked = locks.filter((path) => path.endsWith(suffixes.revoked))
  if (revoked.length === 0) return
  // Wait until the former holder's lease has expired. Twice the lease allows for clock drift.
  await delay(2 * leaseMs, null, { signal })
  const kept: string[] = []
  for (const path of [...lastSegments(directory), ...filesBelow(join(directory, 'machines'))]) {
    signal?.throwIfAborted()
    // If a database file was not replaced by a copy, do not replace its write-ahead log either.
    if (kept.some((one) => path.startsWith(`${one}-`))) continue
    if (!(await replaceByCopy(path, own + suffixes.copy, confirm))) kept.push(path)
  }
  for (const path of locks.filter((one) => one.endsWith(suffixes.fenced))) {
    const since = fs.statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0
    if (Date.now() - since > fencedKeptMs) removeFileSync(path)
  }
  for (const path of revoked) {
    retryWhileInUse(() =>
      fs.renameSync(path, path.slice(0, -suffixes.revoked.length) + suffixes.fenced),
    )
  }
}

/** Replaces a file by a copy, so that late writes of the former holder go to an unlinked file. */
async function replaceByCopy(path: string, copy: string, confirm: () => void): Promise<boolean> {
  try {
    // Copy again if the file has changed: the former holder may wake up and close its database.
    for (let copied: string | null = null; copied !== fileVersionOf(path); ) {
      copied = fileVersionOf(path)
      await fs.promises.copyFile(path, copy, fs.constants.COPYFILE_FICLONE)
      await syncPath(copy)
      confirm()
    }
    await syncPath(dirname(path), async () => fs.renameSync(copy, path))
    return true
  } catch (error) {
    removeFileSync(copy)
    // A server must start even on a full disk. Without the copy, only the lease protects the file.
    if (!hasCode(error, 'ENOENT', 'ENOSPC', 'EDQUOT', 'EXDEV')) throw error
    return false
  }
}

/** Returns a file's size and mtime. Opens the file first, so that NFS refreshes its cache. */
function fileVersionOf(path: string): string {
  try {
    fs.closeSync(fs.openSync(path, 'r'))
    const { size, mtimeMs } = fs.statSync(path)
    return `${size} ${mtimeMs}`
  } catch {
    return ''
  }
}

function lastSegments(directory: string): string[] {
  return pathsIn(directory, /^segment-\d+\.log$/).slice(-openSegmentsMax)
}

function filesBelow(path: string): string[] {
  const stats = fs.lstatSync(path, { throwIfNoEntry: false })
  if (stats?.isDirectory()) return pathsIn(path, /^[^.]/).flatMap(filesBelow)
  return stats?.isFile() ? [path] : []
}

function pathsIn(directory: string, pattern: RegExp): string[] {
  const names = fs.readdirSync(directory).filter((name) => pattern.test(name))
  return names.sort().map((name) => join(directory, name))
}
