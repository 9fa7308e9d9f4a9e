// Snapshots with their log: what is read is what was written, a crash at every step of writing,
// publishing, trimming and replacing leaves a complete state, and damage is found and located.
import { describe, expect, test, vi } from 'vitest'
import { crc32 } from '../../src/base/crc32.ts'
import { Random } from '../../src/base/random.ts'
import type { SnapshotChunk, SnapshotReader } from '../../src/consensus/ports/index.ts'
import {
  MemorySnapshots,
  openSegmentedLog,
  StorageError,
} from '../../src/consensus/storage/index.ts'
import { blockBytes, blockPosition } from '../../src/consensus/storage/snapshot-files.ts'
import { readBlocks } from '../../src/consensus/storage/snapshot-reader.ts'
import { diskWith, endsIn, FakeDisk, WorldEnd } from './fake-disk.ts'
import { checksum, identity, openLog } from './harness.ts'
import {
  type Books,
  contentAt,
  diskWithSnapshot,
  finished,
  operate,
  point,
  wait,
  wrongIn,
} from './snapshot-harness.ts'

function newBooks(): Books {
  return { entries: [], coveredFrom: 0, coveredTo: 0, lastIndex: 0, term: 1 }
}

function all(reader: SnapshotReader): Uint8Array {
  return Buffer.concat([...reader.readAll()])
}

function readChunk(disk: FakeDisk, reader: SnapshotReader, offset: number, bytesMax: number) {
  let chunk: SnapshotChunk | null = null
  wait(disk, (done) =>
    reader.read(offset, bytesMax, (error, read) => {
      chunk = read
      done(error)
    }),
  )
  return chunk as unknown as SnapshotChunk
}

// A sync of much data would delay the saves of the log.
test.each([
  [4 * 2 ** 20 - 1, 0],
  [4 * 2 ** 20, 1],
])('a snapshot that has grown to %i bytes has been synced %i times', (fileBytes, count) => {
  const disk = new FakeDisk()
  const log = openLog(disk)
  log.recover()
  const blocks = 63
  const configuration = new Uint8Array(fileBytes - blockPosition(0, blocks))
  const writer = log.snapshots.begin('own', { ...point(5), configuration })
  let syncs = 0
  disk.fate = ({ what }) => {
    if (what === 'sync') syncs++
  }
  wait(disk, (done) => writer.append(new Uint8Array(blocks * blockBytes()), done))
  expect(syncs).toBe(count)
})

test('closing a log completes the save that replaces it with a received snapshot', () => {
  const disk = new FakeDisk(new Random('closed'))
  const log = openLog(disk)
  log.recover()
  const writer = log.snapshots.begin('received', point(5))
  finished(disk, writer, contentAt(5, 1), 10_000)
  const { size, checksum: sum } = writer
  const ended: (Error | null)[] = []
  const snapshot = { ...point(5), size, checksum: sum }
  const save = { currentTerm: 1, votedFor: null, truncateFrom: null, entries: [], snapshot }
  log.save([save], (error) => ended.push(error))
  log.close((error) => ended.push(error))
  disk.run()
  expect(ended).toEqual([null, null])
  expect(openLog(disk.afterKill()).recover().snapshot).toMatchObject({ lastIndex: 5 })
})

test('a start checks all blocks of a snapshot in one buffer', () => {
  const disk = diskWithSnapshot(3, 2, contentAt(0, 20))
  const openToRead = disk.openToRead.bind(disk)
  const buffers: Uint8Array[] = []
  let isDamaged = false
  disk.openToRead = (name) => {
    const file = openToRead(name)
    const readNow = (position: number, length: number, buffer?: Uint8Array): Uint8Array => {
      if (buffer === undefined) return file.readNow(position, length)
      buffers.push(buffer)
      buffer.set(file.readNow(position, length))
      if (isDamaged && position + length === file.size) buffer.fill(1, 0, 4)
      return buffer.subarray(0, length)
    }
    return { ...file, readNow }
  }
  openLog(disk).close()
  disk.run()
  expect([buffers.length, new Set(buffers).size]).toEqual([3, 1])
  isDamaged = true
  expect(() => openLog(disk)).toThrow('block 16 is damaged')
})

describe('a snapshot', () => {
  test.each([0, 1, 511, 65_535, 65_536, 65_537, 200_000])('of %i bytes is read back', (size) => {
    const content = contentAt(size, 4).subarray(0, size)
    const disk = diskWithSnapshot(3, 2, content)
    const log = openLog(disk)
    const { snapshot, entries: rest } = log.recover()
    expect(snapshot).toMatchObject({ lastIndex: 2, size, checksum: checksum(content, 0) })
    expect(rest.map(({ index }) => index)).toEqual([3])
    const reader = log.snapshots.open()
    expect(Buffer.compare(all(reader), content)).toBe(0)
    for (const [offset, bytesMax] of [
      [0, 10],
      [0, 70_000],
      [65_530, 12],
      [65_536, 65_536],
      [100_000, 1_000_000],
    ] as const) {
      if (offset > size) continue
      const { data, checksum: through } = readChunk(disk, reader, offset, bytesMax)
      const end = Math.min(size, offset + bytesMax)
      expect(Buffer.compare(data, content.subarray(offset, end))).toBe(0)
      expect(through).toBe(checksum(content.subarray(0, end), 0))
    }
  })

  test('can be read back before it is durable', () => {
    const disk = new FakeDisk(new Random('aside'))
    const log = openLog(disk)
    log.recover()
    const content = contentAt(3, 2)
    const writer = log.snapshots.begin('received', point(5))
    finished(disk, writer, content, 999)
    expect(Buffer.compare(Buffer.concat([...writer.read()]), content)).toBe(0)
    expect(log.snapshots.latest).toBe(null)
  })

  test('stays readable while it is open, after a later one has replaced it', () => {
    const disk = diskWithSnapshot(4, 2, contentAt(2, 2))
    const log = openLog(disk)
    log.recover()
    const reader = log.snapshots.open()
    const writer = log.snapshots.begin('own', point(4))
    finished(disk, writer, contentAt(4, 1), 5000)
    wait(disk, (done) => writer.publish(done))
    expect(disk.list().filter((name) => name.endsWith('.snap'))).toEqual([
      'snapshot-0000000000000004.snap',
    ])
    expect(
      Buffer.compare(readChunk(disk, reader, 10, 100).data, contentAt(2, 2).subarray(10, 110)),
    ).toBe(0)
  })
})

describe('two snapshots that are written at once', () => {
  test('leave the later one in use, whichever is finished last', () => {
    const disk = new FakeDisk(new Random('two'))
    const log = openLog(disk)
    log.recover()
    const own = log.snapshots.begin('own', point(4))
    finished(disk, own, contentAt(4, 1), 5000)
    const received = log.snapshots.begin('received', point(9))
    finished(disk, received, contentAt(9, 1), 5000)
    wait(disk, (done) => received.publish(done))
    wait(disk, (done) => own.publish(done))
    expect(log.snapshots.latest?.lastIndex).toBe(9)
    disk.run()
    expect(disk.list().filter((name) => name.endsWith('.snap'))).toEqual([
      'snapshot-0000000000000009.snap',
    ])
  })

  test('are finished or abandoned by a close, which waits for the disk', () => {
    const disk = new FakeDisk(new Random('close'))
    const log = openLog(disk)
    log.recover()
    const writer = log.snapshots.begin('own', point(4))
    finished(disk, writer, contentAt(4, 1), 5000)
    finished(disk, log.snapshots.begin('received', point(9)), contentAt(9, 1), 5000)
    writer.publish(() => {})
    let isClosed = false
    log.close(() => {
      isClosed = true
    })
    expect(isClosed).toBe(false)
    disk.run()
    expect(isClosed).toBe(true)
    expect(disk.list().filter((name) => name.endsWith('.snap'))).toEqual([
      'snapshot-0000000000000004.snap',
    ])
  })
})

describe('a crash at any step', () => {
  test('leaves all that was durable, and never a mixture', () => {
    let crashes = 0
    for (let seed = 0; seed < 5; seed++) {
      for (let step = 0; ; step += 1 + (step > 60 ? seed % 3 : 0)) {
        const disk = new FakeDisk(new Random(`${seed}/disk`))
        const random = new Random(`${seed}/run`)
        const books = newBooks()
        disk.fate = ({ number }) => {
          if (number === step) throw new WorldEnd()
        }
        const hasCrashed = endsIn(() => {
          const log = openLog(disk)
          log.recover()
          operate(log, disk, random, books, 12)
        })
        if (!hasCrashed) break
        crashes++
        const after = random.fork(`${step}`)
        for (const left of [
          disk.afterKill(),
          disk.afterPowerLoss(after),
          disk.afterPowerLoss(after),
        ]) {
          const log = openLog(left)
          const recovered = log.recover()
          expect(wrongIn(books, recovered)).toBe(null)
          // The log continues from there, and what was found stays.
          const again = openLog(left.afterPowerLoss(after)).recover()
          expect(again.snapshot).toEqual(recovered.snapshot)
          expect(again.entries.length).toBe(recovered.entries.length)
        }
      }
    }
    expect(crashes).toBeGreaterThan(200)
  })

  test('leaves a directory that survives many further runs', () => {
    for (let seed = 0; seed < 30; seed++) {
      const random = new Random(`lives ${seed}`)
      let disk = new FakeDisk(random.fork('disk'))
      const books = newBooks()
      for (let life = 0; life < 6; life++) {
        const endAt = disk.steps + random.integer(0, 120)
        disk.fate = ({ number }) => {
          if (number === endAt) throw new WorldEnd()
        }
        endsIn(() => {
          const log = openLog(disk)
          const { snapshot, entries: rest } = log.recover()
          expect(
            wrongIn(books, {
              currentTerm: 0,
              votedFor: null,
              entries: rest,
              snapshot: snapshot ?? null,
            }),
          ).toBe(null)
          const covered = snapshot?.lastIndex ?? 0
          books.entries.length = covered + rest.length
          books.coveredFrom = covered
          books.coveredTo = covered
          books.lastIndex = covered + rest.length
          operate(log, disk, random, books, 6)
        })
        disk = random.chance(0.5) ? disk.afterKill() : disk.afterPowerLoss(random)
      }
      disk.fate = () => {}
      expect(wrongIn(books, openLog(disk).recover())).toBe(null)
    }
  })

  test('leaves unfinished snapshots, which are removed at the next start', () => {
    const disk = diskWithSnapshot(4, 2, contentAt(1, 1))
    const log = openLog(disk)
    log.recover()
    const writer = log.snapshots.begin('received', point(9))
    wait(disk, (done) => writer.append(new Uint8Array(70_000), done))
    const left = disk.afterKill()
    expect(left.list().some((name) => name.endsWith('.tmp'))).toBe(true)
    openLog(left)
    expect(left.list().filter((name) => name.endsWith('.tmp'))).toEqual([])
  })
})

test('a flipped bit anywhere in a snapshot stops the server with the file and the offset', () => {
  const disk = diskWithSnapshot(3, 2, contentAt(3, 2))
  const name = 'snapshot-0000000000000002.snap'
  const random = new Random('flips')
  for (let i = 0; i < 300; i++) {
    const files = disk.contents()
    const bytes = files.get(name) as Uint8Array
    // The unused bytes of the header are covered, too.
    const at = i < 100 ? random.integer(0, 600) : random.integer(0, bytes.length - 1)
    bytes[at] = (bytes[at] as number) ^ (1 << random.integer(0, 7))
    let found: unknown = null
    try {
      openLog(diskWith(files))
    } catch (error) {
      found = error
    }
    expect(found).toBeInstanceOf(StorageError)
    const { code, file, offset } = found as StorageError
    expect([['CORRUPT', 'FORMAT_UNKNOWN'].includes(code), file]).toEqual([true, name])
    expect(Math.abs((offset ?? at) - at)).toBeLessThan(65_536 + 512)
  }
})

describe('a received snapshot', () => {
  const temporary = 'snapshot-received.tmp'

  test('is not restored after a bit has flipped: the error names file and offset', () => {
    const content = contentAt(3, 2)
    const disk = new FakeDisk(new Random('flipped'))
    const log = openLog(disk)
    log.recover()
    const writer = log.snapshots.begin('received', point(5))
    finished(disk, writer, content, 7000)
    const begin = 512 + point(5).configuration.length
    const whole = disk.contents().get(temporary) as Uint8Array
    // In the first block, in its checksum, in the second block, and in the last byte.
    for (const at of [begin, begin + 65_536, begin + 70_000, whole.length - 1]) {
      disk.overwrite(temporary, new Uint8Array([(whole[at] as number) ^ 4]), at)
      let error: unknown = null
      try {
        for (const _ of writer.read());
      } catch (thrown) {
        error = thrown
      }
      const offset = begin + Math.floor((at - begin) / 65_540) * 65_540
      expect(error).toMatchObject({ code: 'CORRUPT', file: temporary, offset })
      disk.overwrite(temporary, whole.subarray(at, at + 1), at)
    }
    expect(Buffer.compare(Buffer.concat([...writer.read()]), content)).toBe(0)
  })

  test('is not confused with an older one whose checksums are correct', () => {
    const disk = new FakeDisk(new Random('stale'))
    const log = openLog(disk)
    log.recover()
    finished(disk, log.snapshots.begin('received', point(4)), contentAt(7, 1), 7000)
    const stale = disk.contents().get(temporary) as Uint8Array
    const writer = log.snapshots.begin('received', point(5))
    finished(disk, writer, contentAt(14, 1), 7000)
    disk.overwrite(temporary, stale, 0)
    expect(() => [...writer.read()]).toThrow(expect.objectContaining({ code: 'CORRUPT' }))
  })

  test('continues after an empty chunk, with any checksum of no bytes', () => {
    const disk = new FakeDisk(new Random('nothing'))
    const log = openSegmentedLog(disk, {
      identity,
      checksum: (bytes, previous) => (bytes.length === 0 ? 0 : crc32(bytes, previous)),
      random: new Random('salts'),
      soon: disk.soon,
    })
    log.recover()
    const writer = log.snapshots.begin('received', point(5))
    wait(disk, (done) => writer.append(new Uint8Array([1, 2, 3]), done))
    expect(writer.checksum).not.toBe(0)
    expect(writer.checksumWith(new Uint8Array(0))).toBe(writer.checksum)
  })
})

test.each(['in memory', 'on disk'])('an abandoned snapshot %s calls back no more', (where) => {
  for (const step of ['append', 'finish']) {
    const disk = new FakeDisk()
    const store = where === 'on disk' ? openLog(disk).snapshots : new MemorySnapshots(disk.soon)
    const writer = store.begin('own', point(3, 1))
    wait(disk, (done) => writer.append(Uint8Array.of(1), done))
    const done = vi.fn()
    if (step === 'append') writer.append(Uint8Array.of(2), done)
    else writer.finish(done)
    writer.abandon()
    disk.run()
    expect([done.mock.calls, store.latest], step).toEqual([[], null])
  }
})

test.each([
  ['EOF', 'CORRUPT'],
  ['EIO', 'IO'],
])('a read that fails with %s during a restore is reported as %s', (cause, code) => {
  const snapshot = { ...point(5), size: 10, checksum: 0 }
  const read = (): never => {
    throw Object.assign(new Error('it has failed'), { code: cause })
  }
  const readAll = () => [...readBlocks('disk', 'file', snapshot, () => 0, read)]
  expect(readAll).toThrow(expect.objectContaining({ code }))
})
