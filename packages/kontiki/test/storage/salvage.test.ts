/** What `kontiki recover` reads from a damaged log, compared with what was saved. */
import { describe, expect, test } from 'vitest'
import { Random } from '../../src/base/random.ts'
import { writeCommitted } from '../../src/consensus/storage/committed.ts'
import { type SalvagedEntry, salvageLog } from '../../src/consensus/storage/index.ts'
import { segmentName } from '../../src/consensus/storage/segments.ts'
import { diskWith, FakeDisk, systemError } from './fake-disk.ts'
import { checksum, openLog } from './harness.ts'
import { emptyState, randomRun, stateAfter } from './model.ts'
import { wait } from './snapshot-harness.ts'

interface Frame {
  readonly name: string
  readonly position: number
  readonly currentTerm: number
  readonly entries: readonly SalvagedEntry[]
}

/** Writes a random log with truncations. Returns its files, and the content of each frame. */
function written(seed: number) {
  const disk = new FakeDisk(new Random(seed))
  const log = openLog(disk, 4096)
  log.recover()
  const frames: Frame[] = []
  let state = emptyState
  for (const batch of randomRun(new Random(seed), 6, 300).saves.flat()) {
    const { sequence } = log.extent
    wait(disk, (done) => log.save([batch], done))
    state = stateAfter(state, batch)
    const { lastFrame } = log.extent
    if (lastFrame === null || log.extent.sequence === sequence) continue
    const entries = batch.entries.map((entry) => {
      return { entry, previousTerm: state.entries[entry.index - 2]?.term ?? 0 }
    })
    const { number, position } = lastFrame
    frames.push({ name: segmentName(number), position, currentTerm: state.currentTerm, entries })
  }
  const { logId, extent } = log
  wait(disk, (done) => log.close(done))
  const salvage = (harm: (copy: FakeDisk) => void = () => {}) => {
    const copy = diskWith(disk.contents())
    harm(copy)
    return salvageLog(copy, logId, checksum)
  }
  return { disk, frames, extent, salvage, currentTerm: state.currentTerm }
}

function flip(disk: FakeDisk, name: string, at: number): void {
  disk.overwrite(name, Uint8Array.of((disk.read(name)[at] as number) ^ 1), at)
}

const linesOf = (entries: readonly SalvagedEntry[]): string[] =>
  entries.map(({ entry: { index, term, command } }) => `${index}@${term} ${checksum(command, 0)}`)

/** The entries of these frames are found, and no term of a previous entry is wrong. */
function expectEntries(found: readonly SalvagedEntry[], frames: readonly Frame[]): void {
  const saved = frames.flatMap(({ entries }) => entries)
  expect(linesOf(found)).toEqual(linesOf(saved))
  const wrong = found.filter(({ previousTerm }, at) => {
    return previousTerm !== null && previousTerm !== saved[at]?.previousTerm
  })
  expect(wrong).toEqual([])
}

describe.each([1, 2, 3, 4, 5, 6])('the salvaged log %i', (seed) => {
  test('is complete if only headers of segments are damaged', () => {
    const { frames, salvage, currentTerm } = written(seed)
    const intact = salvage()
    expectEntries(intact.entries, frames)
    expect(intact.entries.filter(({ previousTerm }) => previousTerm === null)).toEqual([])
    expect(intact).toMatchObject({ currentTerm, commitIndex: 0, hasEnd: true })
    for (const name of new Set(frames.map((frame) => frame.name))) {
      expect(salvage((disk) => flip(disk, name, 13))).toEqual(intact)
    }
  })

  test('lacks only a damaged frame, and has no end if that frame may hold later entries', () => {
    const { frames, salvage } = written(seed)
    for (const lost of frames) {
      // The first offset is in the frame's mark, and the second in its records.
      for (const offset of [9, 40]) {
        const found = salvage((disk) => flip(disk, lost.name, lost.position + offset))
        const others = frames.filter((frame) => frame !== lost)
        expectEntries(found.entries, others)
        expect(found.currentTerm).toBeLessThanOrEqual(frames.at(-1)?.currentTerm ?? 0)
        const hasLater = frames.slice(frames.indexOf(lost) + 1).some((one) => one.entries.length)
        if (hasLater || lost === frames.at(-1)) expect(found.hasEnd).toBe(hasLater)
      }
    }
  })

  test('lacks only a segment that is missing, cut short, unreadable, or from another log', () => {
    const { frames, salvage } = written(seed)
    const foreign = written(seed + 100).disk.read(segmentName(1))
    for (const name of new Set(frames.map((frame) => frame.name))) {
      const failReads = (code: string) => (disk: FakeDisk) => {
        disk.fate = (step) => {
          if (step.name === name) throw systemError(code)
        }
      }
      for (const harm of [
        (disk: FakeDisk) => disk.remove(name),
        (disk: FakeDisk) => disk.create(name, disk.read(name).subarray(0, 100), 100),
        (disk: FakeDisk) => disk.create(name, foreign, foreign.length),
        failReads('EIO'),
      ]) {
        const found = salvage(harm)
        const others = frames.filter((frame) => frame.name !== name)
        expectEntries(found.entries, others)
        if (name === frames.at(-1)?.name) expect(found.hasEnd).toBe(false)
      }
      expect(() => salvage(failReads('EACCES'))).toThrow('EACCES')
    }
  })
})

test.each([0, 1])('the file committed shows that %i later frames are lost', (lost) => {
  const { extent, salvage } = written(1)
  const { salt, number: segment } = extent.active
  const progress = { index: 2, term: 1, sequence: extent.sequence + lost, salt, segment }
  const found = salvage((disk) => {
    writeCommitted(disk, { ...progress, isClosed: true }, checksum, () => {})
    disk.run()
  })
  expect(found).toMatchObject({ commitIndex: 2, hasEnd: lost === 0 })
})
