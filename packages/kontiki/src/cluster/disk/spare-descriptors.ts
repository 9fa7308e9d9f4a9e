/**
 * Reserves file descriptors for the log. Sockets, or the application around the server, may use up
 * all descriptors that the process may have. Then one of the reserve is closed so that a file can
 * be opened. The reserve is refilled as soon as a file is closed.
 */

import { closeSync, openSync } from 'node:fs'
import { devNull } from 'node:os'
import { setTimeout as delay } from 'node:timers/promises'
import type { FileSystem } from './node-file.ts'
import { hasCode } from './system.ts'

/**
 * The number of reserved file descriptors, about as many as a log uses at once: two for each of a
 * few segments, two for snapshots being written, one per snapshot transfer, and the directory.
 */
export const spareDescriptors = 16

/**
 * Returns `system` with an `open` and `openSync` that fall back on `count` reserved descriptors.
 */
export function withSpareDescriptors(system: FileSystem, count: number): FileSystem {
  const spares: number[] = []
  const refill = (): void => {
    try {
      while (spares.length < count) spares.push(system.openSync(devNull, 'r'))
    } catch {
      // No descriptor is free now. The next call tries again.
    }
  }
  // Closes a spare and opens the file synchronously, so that no socket takes the free descriptor.
  const openSync: FileSystem['openSync'] = (path, flags, mode) => {
    refill()
    for (;;) {
      try {
        return system.openSync(path, flags, mode)
      } catch (error) {
        const spare = lacksDescriptors(error) ? spares.pop() : undefined
        if (spare === undefined) throw error
        system.closeSync(spare)
      }
    }
  }
  const open: FileSystem['open'] = (path, flags, mode, done) => {
    system.open(path, flags, mode, (error, descriptor) => {
      if (!lacksDescriptors(error)) {
        done(error, descriptor)
        return
      }
      let opened: number
      try {
        opened = openSync(path, flags, mode)
      } catch (failure) {
        done(failure as Error, -1)
        return
      }
      done(null, opened)
    })
  }
  const closeSync: FileSystem['closeSync'] = (descriptor) => {
    system.closeSync(descriptor)
    refill()
  }
  return { ...system, open, openSync, closeSync }
}

/** Returns true if the process, or the whole host, has reached its limit of open files. */
export function lacksDescriptors(error: unknown): boolean {
  return hasCode(error, 'EMFILE', 'ENFILE')
}

/** How many descriptors must be free. SQLite opens three files, and does not report EMFILE. */
const neededDescriptors = 4
const descriptorWaitMaxMs = 300_000
const retryMs = 100

/** Runs an action that opens files, as soon as the process has free descriptors. */
export async function withDescriptors<Result>(
  action: () => Result | Promise<Result>,
): Promise<Result> {
  for (let waitedMs = 0; ; waitedMs += retryMs) {
    try {
      requireDescriptors(neededDescriptors)
      return await action()
    } catch (error) {
      if (!lacksDescriptors(error) || waitedMs >= descriptorWaitMaxMs) throw error
    }
    await delay(retryMs)
  }
}

function requireDescriptors(count: number): void {
  const opened: number[] = []
  try {
    while (opened.length < count) opened.push(openSync(devNull, 'r'))
  } catch (error) {
    if (lacksDescriptors(error)) throw error
  } finally {
    for (const descriptor of opened) closeSync(descriptor)
  }
}
