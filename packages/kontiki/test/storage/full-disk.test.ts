// A full disk: a save that does not fit neither fails nor is acknowledged, the reserve is used for
// it, and it continues by itself when there is space.
import { describe, expect, test } from 'vitest'
import { Random } from '../../src/base/random.ts'
import type { SaveBatch } from '../../src/consensus/ports/index.ts'
import type { SegmentedLog } from '../../src/consensus/storage/index.ts'
import { FakeDisk, systemError } from './fake-disk.ts'
import { batch, open, Saving, SmallDisk, segmentBytes } from './small-disk.ts'

const vote: Omit<SaveBatch, 'currentTerm'> = { votedFor: 's2', truncateFrom: null, entries: [] }

/**
 * Saves entries of ten bytes one by one until a save waits. Returns that save and the last index
 * before it.
 */
function fill(log: SegmentedLog, disk: FakeDisk, from = 1): { waiting: Saving; last: number } {
  for (let index = from; ; index++) {
    const saving = new Saving(log, disk, batch(index))
    if (saving.result === undefined) return { waiting: saving, last: index - 1 }
    expect(saving.result).toBe(null)
  }
}

const lastOf = (log: SegmentedLog): number => log.recover().entries.at(-1)?.index ?? 0

describe('no space for another segment', () => {
  test('is detected and reported while the current one is nearly empty', () => {
    const disk = new SmallDisk()
    const log = open(disk)
    log.recover()
    const reports: boolean[] = []
    log.space.watch(() => reports.push(log.space.isFull))
    disk.isFull = true
    expect(new Saving(log, disk, batch(1)).result).toBe(null)
    expect(reports).toEqual([true])
    expect(log.space.roomBytes).toBeGreaterThanOrEqual(segmentBytes / 4)
    expect(log.space.roomBytes).toBeLessThan(segmentBytes)
    expect(disk.freed).toBe(0)
  })

  test('a save that does not fit uses the reserve, and the next such save waits', () => {
    const disk = new SmallDisk()
    const log = open(disk)
    log.recover()
    disk.isFull = true
    const { waiting, last } = fill(log, disk)
    expect(disk.freed).toBe(0)
    // Two segments: the first, and the one made from the reserve.
    expect(last).toBeGreaterThan(10)
    disk.run()
    expect(waiting.result).toBeUndefined()
    // Killed while a save waits: everything acknowledged is there.
    expect(lastOf(open(disk.afterKill()))).toBe(last)
    log.space.recheck()
    disk.run()
    expect(waiting.result).toBeUndefined()
    disk.isFull = false
    log.space.recheck()
    disk.run()
    expect(waiting.result).toBe(null)
    expect(lastOf(open(disk.afterKill()))).toBe(last + 1)
  })

  test('is over only when both the next segment and the reserve are there again', () => {
    const disk = new SmallDisk()
    const log = open(disk)
    log.recover()
    disk.isFull = true
    fill(log, disk)
    disk.freed = 1
    log.space.recheck()
    disk.run()
    // The save has continued with the free space.
    expect(log.space.isFull).toBe(true)
    disk.freed = 1
    log.space.recheck()
    disk.run()
    expect(log.space.isFull).toBe(true)
    expect(disk.list()).not.toContain('reserve')
    const reports: boolean[] = []
    log.space.watch(() => reports.push(log.space.isFull))
    disk.isFull = false
    log.space.recheck()
    disk.run()
    expect(log.space.isFull).toBe(false)
    expect(reports).toEqual([false])
    expect(disk.list()).toContain('reserve')
  })

  test('a process with too many open files waits in the same way, and continues by itself', () => {
    const disk = new SmallDisk()
    const log = open(disk, 0)
    log.recover()
    disk.fate = ({ what }) => {
      if (what === 'create') throw systemError('EMFILE')
    }
    const { waiting, last } = fill(log, disk)
    log.space.recheck()
    disk.run()
    expect(waiting.result).toBeUndefined()
    disk.fate = () => {}
    log.space.recheck()
    disk.run()
    expect(waiting.result).toBe(null)
    expect(lastOf(open(disk.afterKill(), 0))).toBe(last + 1)
  })

  test('terms and votes are saved in the room kept for them, thousands of times by default', () => {
    const disk = new SmallDisk()
    const log = open(disk, 0)
    log.recover()
    disk.isFull = true
    let index = 1
    while (index === 1 || log.space.roomBytes > 0) {
      expect(new Saving(log, disk, batch(index++)).result).toBe(null)
    }
    expect(new Saving(log, disk, { ...vote, currentTerm: 2 }).result).toBe(null)
    const recovered = open(disk.afterKill(), 0).recover()
    expect(recovered).toMatchObject({ currentTerm: 2, votedFor: 's2' })
  })

  test('a log that is closed while a save waits fails the save, and can be opened again', () => {
    const disk = new SmallDisk()
    const log = open(disk)
    log.recover()
    disk.isFull = true
    const { waiting, last } = fill(log, disk)
    let isClosed = false
    log.close(() => {
      isClosed = true
    })
    disk.run()
    expect(waiting.result).toMatchObject({ code: 'FULL' })
    expect(isClosed).toBe(true)
    expect(lastOf(open(disk))).toBe(last)
  })
})

describe('a write without space', () => {
  /** Every durable write to a segment fails while the disk is full, after writing a part. */
  function onWrites(isMet: () => boolean): SmallDisk {
    const disk = new SmallDisk()
    const { fate } = disk
    disk.fate = (step) => {
      fate(step)
      const isWrite = step.what === 'write' && step.name.startsWith('segment')
      if (isWrite && disk.isFull && isMet()) throw systemError('ENOSPC')
    }
    return disk
  }

  test('is repeated at the same place with the space of the reserve', () => {
    const disk = onWrites(() => disk.freed === 0)
    const log = open(disk)
    log.recover()
    expect(new Saving(log, disk, batch(1)).result).toBe(null)
    disk.isFull = true
    expect(new Saving(log, disk, batch(2, 1500)).result).toBe(null)
    expect(log.space.isFull).toBe(true)
    expect(lastOf(open(disk.afterKill()))).toBe(2)
  })

  test('leaves a partly written frame, which is cut off if the process ends then', () => {
    const disk = onWrites(() => true)
    const log = open(disk, 0)
    log.recover()
    expect(new Saving(log, disk, batch(1)).result).toBe(null)
    disk.isFull = true
    const waiting = new Saving(log, disk, batch(2, 1500))
    log.space.recheck()
    disk.run()
    expect(waiting.result).toBeUndefined()
    for (let seed = 0; seed < 20; seed++) {
      expect(lastOf(open(disk.afterPowerLoss(new Random(seed)), 0))).toBe(1)
    }
    disk.isFull = false
    log.space.recheck()
    disk.run()
    expect(waiting.result).toBe(null)
    expect(lastOf(open(disk.afterPowerLoss(new Random(0)), 0))).toBe(2)
  })

  test('is skipped if it is only a seal', () => {
    const disk = onWrites(() => true)
    const log = open(disk, 0)
    log.recover()
    let result: Error | null | undefined
    log.save([batch(1)], (error) => {
      result = error
      disk.isFull = true
    })
    disk.run()
    disk.isFull = false
    expect(result).toBe(null)
    expect(new Saving(log, disk, batch(2)).result).toBe(null)
    expect(lastOf(open(disk.afterKill(), 0))).toBe(2)
  })
})

describe('at a start', () => {
  test('the reserve is really written, once, with its size', () => {
    const disk = new SmallDisk()
    open(disk, 4096).close()
    disk.run()
    expect(disk.openToRead('reserve').size).toBe(4096)
    open(disk, 8192).close()
    disk.run()
    expect(disk.openToRead('reserve').size).toBe(8192)
    open(disk, 0).close()
    disk.run()
    expect(disk.list()).not.toContain('reserve')
  })

  test('on a full disk the log opens with all of its entries, and reports the full disk', () => {
    const disk = new SmallDisk()
    const log = open(disk)
    log.recover()
    new Saving(log, disk, batch(1))
    disk.isFull = true
    fill(log, disk, 2)
    log.close()
    disk.run()
    const again = open(disk)
    expect(again.space.isFull).toBe(true)
    expect(lastOf(again)).toBeGreaterThan(10)
    disk.isFull = false
    again.space.recheck()
    disk.run()
    expect(again.space.isFull).toBe(false)
  })

  test('an invalid size of the reserve is refused', () => {
    expect(() => open(new FakeDisk(), -1)).toThrow('reserveBytes must be a number from 0 up')
  })
})
