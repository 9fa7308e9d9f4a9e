/** A start quarantines a damaged file only if the other files hold all entries. */
import { expect, test } from 'vitest'
import { quarantineRedundant } from '../../src/consensus/storage/index.ts'
import { segmentName } from '../../src/consensus/storage/segments.ts'
import { diskWith, FakeDisk } from './fake-disk.ts'
import { checksum, openLog, recoverState } from './harness.ts'
import { batch, contentAt, entries, finished, point, wait } from './snapshot-harness.ts'

const lastIndex = 8

/** Segments with two entries each, an unused one, and a snapshot through `covered`. */
function written(covered: number, count = lastIndex) {
  const disk = new FakeDisk()
  const log = openLog(disk)
  log.recover()
  for (const one of entries(count)) {
    wait(disk, (done) => log.save([{ ...batch, entries: [one] }], done))
  }
  if (covered > 0) {
    const writer = log.snapshots.begin('own', point(covered))
    finished(disk, writer, contentAt(covered, 0), 100)
    wait(disk, (done) => writer.publish(done))
  }
  wait(disk, (done) => log.close(done))
  return { files: disk.contents(), logId: log.logId }
}

test.each([
  [0, ['5']],
  [1, ['5', 'snapshot']],
  [2, ['1', '5', 'snapshot']],
  [5, ['1', '2', '5', 'snapshot']],
  [8, ['1', '2', '3', '5', 'snapshot']],
])('with a snapshot through entry %i, the files %j may be damaged', (covered, expected) => {
  const { files, logId } = written(covered)
  const redundant: string[] = []
  for (const [name, bytes] of files) {
    if (!/\.(log|snap)$/.test(name)) continue
    const damaged = new Map(files).set(name, bytes.with(20, (bytes[20] as number) ^ 1))
    const disk = diskWith(damaged)
    if (!quarantineRedundant(disk, logId, checksum)) {
      expect([...disk.contents().keys()]).toEqual([...files.keys()])
      continue
    }
    redundant.push(/(\d)\.log$/.exec(name)?.[1] ?? 'snapshot')
    expect(disk.list()).toContain(`damaged-${name}`)
    const found = recoverState(disk)
    expect(found.entries).toEqual(entries(lastIndex).slice(found.snapshot?.lastIndex ?? 0))
  }
  expect(redundant.sort()).toEqual(expected)
})

test.each<[string, (bytes: Uint8Array) => Uint8Array]>([
  ['a flipped bit in its header', (bytes) => bytes.with(114, 1)],
  ['a zeroed header', (bytes) => bytes.slice().fill(0, 0, 512)],
  ['a zeroed header and first frame', (bytes) => bytes.slice().fill(0, 0, 1024)],
  ['a cut after its first frame', (bytes) => bytes.slice(0, 1024)],
  ['a cut inside its first frame', (bytes) => bytes.slice(0, 520)],
])('a segment begun just before a kill is not taken for unused, with %s', (_, damage) => {
  // The kill came before the mark `continued` in segment 1, and before segment 3 was created.
  const { files, logId } = written(0, 3)
  const sealed = written(0, 2).files.get(segmentName(1)) as Uint8Array
  const left = new Map(files).set(segmentName(1), sealed)
  left.delete(segmentName(3))
  expect(recoverState(diskWith(left)).entries).toEqual(entries(3))

  left.set(segmentName(2), damage(left.get(segmentName(2)) as Uint8Array))
  expect(quarantineRedundant(diskWith(left), logId, checksum)).toBe(false)
})
