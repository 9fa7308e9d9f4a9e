/**
 * Renames and removes files and syncs directories, on every system. The code uses descriptors and
 * no `FileHandle`, because Yarn's Plug'n'Play replaces that class with one that cannot sync.
 */
import * as fs from 'node:fs'
import { dirname } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import type { FileSystem } from './node-file.ts'
import { spareDescriptors, withSpareDescriptors } from './spare-descriptors.ts'
import { hasCode, isWindows } from './system.ts'

/** The file system with spare descriptors. All logs share it, as the limit is per process. */
export const sharedSystem: FileSystem = withSpareDescriptors(fs, spareDescriptors)

/** Makes the content of an open file durable. */
export function syncFile({ fd }: { readonly fd: number }): Promise<void> {
  return promisify(fs.fsync)(fd)
}

/** Syncs a directory, so that created, renamed and removed files survive a crash. */
export function syncDirectory(system: FileSystem, path: string): void {
  const descriptor = openToSync(system, path)
  if (descriptor === null) return
  try {
    system.fsyncSync(descriptor)
  } catch (error) {
    ignoreUnsupported(error)
  } finally {
    system.closeSync(descriptor)
  }
}

/**
 * Runs `change`, and then syncs a file or directory. The path is opened first, so that a lack of
 * descriptors fails before the change, and the whole call can be repeated.
 */
export async function syncPath(
  path: string,
  change?: () => Promise<void>,
  system: FileSystem = sharedSystem,
): Promise<void> {
  const descriptor = openToSync(system, path)
  try {
    if (change !== undefined) await whenNotBusy(change)
    if (descriptor !== null) await promisify(system.fsync)(descriptor).catch(ignoreUnsupported)
  } finally {
    if (descriptor !== null) system.closeSync(descriptor)
  }
}

export function renameDurably(from: string, to: string): Promise<void> {
  return syncPath(dirname(to), () => fs.promises.rename(from, to))
}

/** Removes a file or a folder, if it exists. */
export function removePath(path: string): Promise<void> {
  return whenNotBusy(() => fs.promises.rm(path, { recursive: true, force: true }))
}

/**
 * Removes a file, if it exists. `rmSync` would stat it first. If the last stat was of a socket,
 * Node's `realpathSync` does not follow links, and a linked package is loaded a second time.
 */
export function removeFileSync(path: string): void {
  try {
    retryWhileInUse(() => fs.unlinkSync(path))
  } catch (error) {
    if (!hasCode(error, 'ENOENT')) throw error
  }
}

/** Opens a path for fsync. Windows needs write access; elsewhere directories are read-only. */
function openToSync(system: FileSystem, path: string): number | null {
  try {
    return system.openSync(path, isWindows() ? 'r+' : 'r')
  } catch (error) {
    ignoreUnsupported(error)
    return null
  }
}

/** Ignores the errors of directories that Windows cannot sync, such as the root of a drive. */
function ignoreUnsupported(error: unknown): void {
  if (!isWindows() || !hasCode(error, 'EPERM', 'EISDIR', 'EINVAL', 'ENOTSUP')) throw error
}

/**
 * The pauses between attempts to replace or remove a file on Windows. These calls fail while the
 * file is open, for example in a virus scanner.
 */
const busyPausesMs = [5, 20, 50, 100, 250, 500, 1000, 2000]

/** Returns the pause before the next attempt. Throws the error if no attempt should follow. */
function retryDelayOrThrow(error: unknown, attempt: number): number {
  const pauseMs = busyPausesMs[attempt]
  if (isWindows() && hasCode(error, 'EPERM', 'EBUSY') && pauseMs !== undefined) return pauseMs
  throw error
}

async function whenNotBusy(change: () => Promise<void>, attempt = 0): Promise<void> {
  try {
    await change()
  } catch (error) {
    await delay(retryDelayOrThrow(error, attempt))
    await whenNotBusy(change, attempt + 1)
  }
}

/** Runs a rename or removal. On Windows, retries synchronously while the file is in use. */
export function retryWhileInUse(change: () => void, attempt = 0): void {
  try {
    change()
  } catch (error) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, retryDelayOrThrow(error, attempt))
    retryWhileInUse(change, attempt + 1)
  }
}
