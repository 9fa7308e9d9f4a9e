/** Opens a small log on a fake disk, and performs a run of saves on it. */
import { crc32 } from 'node:zlib'
import type { Random } from '../../src/base/random.ts'
import type { Recovered } from '../../src/consensus/ports/index.ts'
import {
  type Identity,
  openSegmentedLog,
  type SegmentedLog,
} from '../../src/consensus/storage/index.ts'
import type { FakeDisk } from './fake-disk.ts'
import { type Run, text } from './model.ts'

export const identity: Identity = { serverId: 's1', servers: ['s1', 's2', 's3'] }

/** Small enough that a few saves fill a segment. */
export const smallSegmentBytes = 2048

export const checksum = (bytes: Uint8Array, previous: number): number => crc32(bytes, previous)

export function openLog(disk: FakeDisk, segmentBytes: number = smallSegmentBytes): SegmentedLog {
  const random = disk.random.fork('salts')
  return openSegmentedLog(disk, { identity, checksum, random, soon: disk.soon, segmentBytes })
}

/** How many saves of a run were begun and acknowledged. */
export interface Progress {
  begun: number
  acknowledged: number
  error: Error | null
}

/**
 * Saves one batch after the other, sometimes only when the disk is idle, and then closes the log.
 */
export function drive(disk: FakeDisk, run: Run, order: Random, progress: Progress): void {
  const log = openLog(disk)
  log.recover()
  driveLog(log, disk, run, order, progress)
}

/** Like {@link drive}, for a log that is open. */
export function driveLog(
  log: SegmentedLog,
  disk: FakeDisk,
  run: Run,
  order: Random,
  progress: Progress,
): void {
  const next = (): void => {
    const batches = run.saves[progress.begun]
    if (batches === undefined) return
    progress.begun++
    log.save(batches, (error) => {
      progress.error = error
      if (error !== null) return
      progress.acknowledged++
      if (order.chance(0.5)) next()
    })
  }
  while (progress.begun < run.saves.length && progress.error === null) {
    next()
    disk.run()
    // Saves without space wait, and continue after a check that finds some.
    for (let looks = 0; looks < 3 && progress.error === null; looks++) {
      if (progress.acknowledged === progress.begun) break
      log.space.recheck()
      disk.run()
    }
  }
  log.close()
  disk.run()
}

/** Opens the log, and returns what was recovered as a line like those of the model. */
export function recoverText(disk: FakeDisk): string {
  return text(recoverState(disk))
}

export function recoverState(disk: FakeDisk): Recovered {
  const log = openLog(disk)
  const recovered = log.recover()
  log.close()
  disk.run()
  return recovered
}

/**
 * Opens the log and returns what was recovered, without closing it, as if the process were killed
 * then.
 */
export function recoverAndDie(disk: FakeDisk): string {
  return text(openLog(disk).recover())
}
