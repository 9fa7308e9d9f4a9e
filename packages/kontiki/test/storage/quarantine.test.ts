/** A start quarantines a damaged file only if the other files hold all entries. */
import { expect, test } from 'vitest'
import { quarantineRedundant } from '../../src/storage/index.ts'
import { diskWith, FakeDisk } from './fake-disk.ts'
import { checksum, openLog, recoverState } from './harness.ts'
import { batch, contentAt, entries, finished, point, wait } from './snapshot-harness.ts'

const lastIndex = 8

/** Four segments with two entries each, an unused one, and a snapshot through `covered`. */
function written(covered: number) {
  const disk = new FakeDisk()
  const log = openLog(disk)
  log.recover()
  for (const one of entries(lastIndex)) {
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
