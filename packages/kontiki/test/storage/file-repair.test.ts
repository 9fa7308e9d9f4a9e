/** The background check of an open log, its repair from memory, and the repairs at a start. */
import { describe, expect, test } from 'vitest'
import { noBytes } from '../../src/base/bytes.ts'
import { entry } from '../../src/consensus/raft/index.ts'
import {
  countStart,
  FileRepair,
  openSegmentedLog,
  repairSmallFiles,
  SmallFiles,
} from '../../src/consensus/storage/index.ts'
import { FakeDisk, systemError } from './fake-disk.ts'
import { checksum, identity } from './harness.ts'

/** An open log with five frames in each of its three segments, and an empty segment after them. */
function running(commandBytes = 100) {
  const disk = new FakeDisk()
  const files = new SmallFiles(disk)
  const options = { identity, checksum, random: disk.random.fork('salts'), soon: disk.soon }
  const sizes = { segmentBytes: 7 * 512, reserveBytes: 1024 }
  const log = openSegmentedLog(files, { ...options, ...sizes, boundsTerms: true })
  log.recover()
  for (let index = 1; index <= 15; index++) {
    const entries = [entry(index, 1, 'command', new Uint8Array(commandBytes).fill(index))]
    log.save([{ currentTerm: 1, votedFor: 's2', truncateFrom: null, entries }], () => {})
    disk.run()
  }
  const repair = new FileRepair(files, log, checksum)
  /** Returns the problems that are found while all files are read at least once. */
  const check = (steps = 8): string[] => {
    return Array.from({ length: steps }).flatMap(() => {
      const { problems } = repair.step()
      disk.run()
      return problems
    })
  }
  const flip = (name: string, at: number): void => {
    disk.overwrite(name, Uint8Array.of((disk.read(name)[at] as number) ^ 1), at)
  }
  return { disk, log, repair, check, flip }
}

describe('the background check', () => {
  test('finds nothing in intact files', () => {
    const { repair, check } = running()
    expect(check()).toEqual([])
    expect(repair.step().needs).toBeNull()
  })

  test.each([1, 2, 3])('finds a flipped bit anywhere in the frames of segment %i, once', (n) => {
    const name = `segment-000000000${n}.log`
    for (let at = 0; at < 6 * 512; at += 23) {
      const { check, flip } = running()
      flip(name, at)
      expect(check(), `at ${at}`).toEqual([expect.stringContaining(name)])
    }
  })

  test.each([0, 1, 511, 512, 513, 1024, 6 * 512, 8 * 512])(
    'finds a segment of %i bytes',
    (size) => {
      for (const name of [1, 3, 4].map((number) => `segment-000000000${number}.log`)) {
        const { disk, check } = running()
        disk.create(name, disk.read(name).subarray(0, size), size)
        expect(check(1)).toEqual([expect.stringMatching(`${name} .*the file is cut short`)])
      }
    },
  )

  test('finds a flipped bit in a frame that takes several steps to read', () => {
    const { check, flip } = running(600_000)
    expect(check(700)).toEqual([])
    flip('segment-0000000009.log', 590_000)
    expect(check(700)).toEqual([expect.stringContaining('segment-0000000009.log')])
  })

  test('rests before it reads large files, but finds a deleted one in the next step', () => {
    const { disk, check, flip } = running(600_000)
    flip('segment-0000000009.log', 590_000)
    expect(check(200)).toEqual([])
    disk.remove('segment-0000000002.log')
    expect(check(1)).toEqual(['/fake/segment-0000000002.log is missing'])
    expect(check(450)).toEqual([expect.stringContaining('segment-0000000009.log')])
  })

  test('finds at once a snapshot that is overwritten before the next step', () => {
    const { disk, log, check, flip } = running(600_000)
    const name = 'snapshot-0000000000000003.snap'
    let ctimeMs = 1
    const stat = (one: string) => ({ ino: 1, mtimeMs: 1, ctimeMs: one === name ? ctimeMs : 1 })
    Object.assign(disk, { stat })
    const writer = log.snapshots.begin('own', { lastIndex: 3, lastTerm: 1, configuration: noBytes })
    writer.append(new Uint8Array(9000).fill(1), () => writer.finish(() => writer.publish(() => {})))
    disk.run()
    flip(name, 8000)
    ctimeMs += 1
    expect(check(3)).toEqual([expect.stringContaining(name)])
  })
})

test('a snapshot that replaces one with the same index is no damage', () => {
  const { disk, log, repair } = running()
  const problems: string[] = []
  for (const size of [10, 20]) {
    const writer = log.snapshots.begin('own', { lastIndex: 3, lastTerm: 1, configuration: noBytes })
    writer.append(new Uint8Array(size).fill(1), () => writer.finish(() => writer.publish(() => {})))
    // The check runs between the renaming of the file and the end of that call.
    disk.fate = ({ what }) => {
      if (what === 'sync names') problems.push(...repair.step().problems)
    }
    disk.run()
  }
  expect(log.snapshots.latest?.size).toBe(20)
  expect([...problems, ...repair.step().problems]).toEqual([])
})

describe('a repair', () => {
  test('keeps a damaged segment until a snapshot covers its entries', () => {
    const { disk, repair, check, flip } = running()
    flip('segment-0000000002.log', 600)
    check()
    expect(repair.step().needs).toEqual({ save: false, snapshotThrough: 10 })
    expect(disk.list()).toContain('segment-0000000001.log')
  })

  test('leaves the current segment before it can be removed', () => {
    const { disk, repair, check } = running()
    disk.remove('segment-0000000003.log')
    expect(check()).toEqual(['/fake/segment-0000000003.log is missing'])
    expect(repair.step().needs?.save).toBe(true)
  })

  test.each([
    ['deleted', false],
    ['shortened', false],
    ['deleted', true],
  ])('creates a reserve again that was %s, unless the disk is full: %s', (how, isFull) => {
    const { disk, log, check } = running()
    if (how === 'deleted') disk.remove('reserve')
    else disk.create('reserve', noBytes, 512)
    disk.fate = ({ what }) => {
      if (isFull && what === 'create') throw systemError('ENOSPC')
    }
    expect(check(2)).toEqual([])
    const size = disk.contents().get('reserve')?.length
    expect([size, log.space.isFull]).toEqual([isFull ? undefined : 1024, isFull])
  })

  test('writes a small file again', () => {
    const { disk, check, flip } = running()
    const before = disk.read('terms.json')
    flip('terms.json', 30)
    expect(check()).toEqual(['/fake/terms.json is damaged or missing'])
    expect(disk.read('terms.json')).toEqual(before)
  })

  test('of a small file ends when it is written, so that new damage is reported', () => {
    const { disk, repair, flip } = running()
    const problems = ['/fake/terms.json is damaged or missing']
    for (let times = 0; times < 2; times++) {
      flip('terms.json', 30)
      expect(repair.step()).toEqual({ problems, needs: null })
    }
    flip('terms.json', 30)
    disk.fate = ({ what }) => {
      if (what === 'create') throw systemError('ENOSPC')
    }
    const needs = { save: false, snapshotThrough: 0 }
    expect(repair.step()).toEqual({ problems, needs })
    expect(repair.step()).toEqual({ problems: [], needs })
    disk.fate = () => {}
    expect(repair.step()).toEqual({ problems: [], needs: null })
  })
})

test.each(['intact', 'damaged', 'missing'])(
  'a start repairs its count if identity.json is %s',
  (state) => {
    for (const name of ['starts', 'starts.json']) {
      const { disk, log, flip } = running()
      const before = disk.read('identity.json').slice()
      countStart(disk, log.logId, 7, checksum)
      flip(name, 0)
      if (state === 'damaged') flip('identity.json', 0)
      if (state === 'missing') disk.remove('identity.json')
      repairSmallFiles(disk, checksum)
      expect(disk.read('identity.json')).toEqual(before)
      expect(countStart(disk, log.logId, 8, checksum).start, name).toBeGreaterThan(1)
    }
  },
)

test('a start without identity.json blames the disk while the copy is unreadable', () => {
  const { disk } = running()
  const before = disk.read('identity.json').slice()
  disk.remove('identity.json')
  disk.fate = ({ what }) => {
    if (what === 'read') throw systemError('EIO')
  }
  expect(() => repairSmallFiles(disk, checksum)).toThrow(/identity\.copy: EIO.*check the disk/)
  disk.fate = () => {}
  repairSmallFiles(disk, checksum)
  expect(disk.read('identity.json')).toEqual(before)
})
