/** The count of starts is increased at each opening, durably, and refused if it is damaged. */
import { crc32 } from 'node:zlib'
import { describe, expect, test, vi } from 'vitest'
import { Random } from '../../src/base/random.ts'
import {
  countStart,
  isUnused,
  readStartRecord,
  StorageError,
} from '../../src/consensus/storage/index.ts'
import { endsIn, FakeDisk, WorldEnd } from './fake-disk.ts'

const logId = '0123456789abcdef'
const name = 'starts'

describe('the starts of a directory', () => {
  test('are counted, each with its random number', () => {
    const disk = new FakeDisk()
    expect(readStartRecord(disk, logId, crc32)).toBeNull()
    expect(countStart(disk, logId, 7, crc32)).toEqual({ start: 1, startId: 7 })
    expect(countStart(disk, logId, 0xffff_ffff, crc32)).toEqual({ start: 2, startId: 0xffff_ffff })
    expect(countStart(disk, logId, 0, crc32)).toEqual({ start: 3, startId: 1 })
    expect(readStartRecord(disk, logId, crc32)).toEqual({ start: 3, startId: 1 })
    expect(isUnused(disk)).toBe(false)
  })

  test('are read without listing the directory, whose sync would block a running server', () => {
    const disk = new FakeDisk()
    countStart(disk, logId, 7, crc32)
    const list = vi.spyOn(disk, 'list')
    expect(readStartRecord(disk, logId, crc32)).toEqual({ start: 1, startId: 7 })
    expect(list).not.toHaveBeenCalled()
  })

  test('are counted durably or not at all, wherever power fails', () => {
    for (let step = 1; ; step++) {
      const disk = new FakeDisk()
      countStart(disk, logId, 7, crc32)
      const first = disk.steps
      disk.fate = ({ number }) => {
        if (number === first + step) throw new WorldEnd()
      }
      const ended = endsIn(() => countStart(disk, logId, 8, crc32))
      disk.fate = () => {}
      const after = readStartRecord(disk.afterPowerLoss(new Random(step)), logId, crc32)
      if (!ended) {
        expect(after).toEqual({ start: 2, startId: 8 })
        return
      }
      expect([7, 8]).toContain(after?.startId)
    }
  })

  test('change no file that nodemon watches, after the first', () => {
    const disk = new FakeDisk()
    countStart(disk, logId, 7, crc32)
    const before = disk.read('starts.json').slice()
    countStart(disk, logId, 8, crc32)
    expect(disk.read('starts.json')).toEqual(before)
  })

  test('rise through upgrades and downgrades, also if the disk is full at the upgrade', () => {
    const disk = new FakeDisk()
    const startEarlierRelease = (): number => {
      const text = disk.list().includes('starts.json') ? disk.read('starts.json') : null
      const start = text === null ? 1 : JSON.parse(Buffer.from(text).toString()).start + 1
      const content = { format: 1, logId, start, startId: 5 }
      const checksum = crc32(JSON.stringify(content)).toString(16).padStart(8, '0')
      const file = `${JSON.stringify({ ...content, checksum }, null, 2).padEnd(511)}\n`
      disk.create('starts.json', Buffer.from(file), file.length)
      return start
    }
    const start = (): number => countStart(disk, logId, 7, crc32).start
    expect([startEarlierRelease(), startEarlierRelease()]).toEqual([1, 2])
    disk.fate = ({ what }) => {
      if (what === 'create') throw Object.assign(new Error('no space'), { code: 'ENOSPC' })
    }
    expect(start()).toBe(3)
    disk.fate = () => {}
    expect([start(), start()]).toEqual([4, 5])
    for (let last = 5, round = 0; round < 2; round++) {
      const earlier = startEarlierRelease()
      expect(earlier).toBeGreaterThan(last)
      last = earlier + 2
      expect([start(), start()]).toEqual([earlier + 1, last])
    }
  })

  test('are counted on a full disk, since the file does not grow', () => {
    const disk = new FakeDisk()
    const full = Object.assign(new Error('no space'), { code: 'ENOSPC' })
    const fill = (): void => {
      disk.fate = ({ what }) => {
        if (what === 'create') throw full
      }
    }
    fill()
    expect(() => countStart(disk, logId, 7, crc32)).toThrow(/make room on the disk/)
    disk.fate = () => {}
    countStart(disk, logId, 7, crc32)
    fill()
    expect(countStart(disk, logId, 8, crc32)).toEqual({ start: 2, startId: 8 })
    expect(readStartRecord(disk, logId, crc32)).toEqual({ start: 2, startId: 8 })
  })

  test('are refused in a file of another log, or with any flipped bit', () => {
    const disk = new FakeDisk()
    countStart(disk, logId, 7, crc32)
    expect(() => readStartRecord(disk, 'fedcba9876543210', crc32)).toThrow(/another log/)
    const bytes = disk.read(name)
    for (let bit = 0; bit < bytes.length * 8; bit++) {
      const damaged = bytes.slice()
      damaged[bit >> 3] = (damaged[bit >> 3] as number) ^ (1 << (bit & 7))
      const other = new FakeDisk()
      other.create(name, damaged, damaged.length)
      expect(() => countStart(other, logId, 8, crc32)).toThrow(StorageError)
    }
  })
})
