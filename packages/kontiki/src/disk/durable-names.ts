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

/** All logs of the process share one reserve, since they share the limit of the process. */
export const sharedSystem: FileSystem = withSpareDescriptors(fs, spareDescriptors)

/** Makes the content of an open file durable. */
export function syncFile({ fd }: { readonly fd: number }): Promise<void> {
  return promisify(fs.fsync)(fd)
}

/** Makes the names in a directory durable. */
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
 * Makes a file durable, or the names in a directory, after a change. The path is opened before the
 * change: if no descriptor is left, nothing has changed, and the whole call can be repeated.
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

export function removeFileSync(path: string): void {
  changeName(() => fs.rmSync(path, { force: true }))
}

/** Windows syncs only what is open for writing, and other systems open directories only to read. */
function openToSync(system: FileSystem, path: string): number | null {
  try {
    return system.openSync(path, isWindows() ? 'r+' : 'r')
  } catch (error) {
    ignoreUnsupported(error)
    return null
  }
}

/** Windows cannot sync every directory, for example the root of a drive for a normal user. */
function ignoreUnsupported(error: unknown): void {
  if (!isWindows() || !hasCode(error, 'EPERM', 'EISDIR', 'EINVAL', 'ENOTSUP')) throw error
}

/**
 * Windows refuses to replace a file that is open, for example in a virus scanner. It can also
 * refuse to remove such a file, or one that another process is removing.
 */
const busyPausesMs = [5, 20, 50, 100, 250, 500, 1000, 2000]

/** Returns the pause before the next attempt. Throws the error if no attempt should follow. */
function pauseAfter(error: unknown, attempt: number): number {
  const pauseMs = busyPausesMs[attempt]
  if (isWindows() && hasCode(error, 'EPERM', 'EBUSY') && pauseMs !== undefined) return pauseMs
  throw error
}

async function whenNotBusy(change: () => Promise<void>, attempt = 0): Promise<void> {
  try {
    await change()
  } catch (error) {
    await delay(pauseAfter(error, attempt))
    await whenNotBusy(change, attempt + 1)
  }
}

/** Renames or removes a file. On Windows, it blocks while another program has the file open. */
export function changeName(change: () => void, attempt = 0): void {
  try {
    change()
  } catch (error) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, pauseAfter(error, attempt))
    changeName(change, attempt + 1)
  }
}
