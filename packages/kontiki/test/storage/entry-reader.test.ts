/** A log that is opened with a short tail has the same entries as one that is opened whole. */
import { expect, test } from 'vitest'
import { Random } from '../../src/base/random.ts'
import type { Recovered } from '../../src/consensus/ports/index.ts'
import type { Entry } from '../../src/consensus/raft/index.ts'
import { openSegmentedLog } from '../../src/consensus/storage/index.ts'
import { FakeDisk } from './fake-disk.ts'
import { checksum, drive, identity, recoverState } from './harness.ts'
import { type Run, randomRun, text } from './model.ts'

/** Makes entries with the same index and term equal, as they are in Raft (Log Matching). */
function matching(run: Run): Run {
  const known = new Map<string, Entry>()
  const firstOf = (one: Entry): Entry => {
    const place = `${one.index}@${one.term}`
    return known.set(place, known.get(place) ?? one).get(place) as Entry
  }
  const saves = run.saves.map((batches) =>
    batches.map((batch) => ({ ...batch, entries: batch.entries.map(firstOf) })),
  )
  return { ...run, saves }
}

test('each entry can be read back, also after truncations in later segments', () => {
  let onDisk = 0
  for (let seed = 0; seed < 40; seed++) {
    const random = new Random(seed)
    const disk = new FakeDisk(random.fork('disk'))
    drive(disk, matching(randomRun(random, 30, 300)), random, {
      begun: 0,
      acknowledged: 0,
      error: null,
    })
    const whole = recoverState(disk)
    const options = { identity, checksum, random, soon: disk.soon, tailBytes: 500 }
    const recovered = openSegmentedLog(disk, options).recover()
    const { tail, configurations, read } = (recovered as Required<Recovered>).stored
    expect(tail.length).toBeLessThanOrEqual(2)
    expect(text(recovered)).toBe(text(whole))
    const textOf = (entries: readonly Entry[]) => text({ ...whole, entries })
    const expected = whole.entries.filter(({ kind }) => kind === 'configuration')
    expect(textOf(configurations)).toBe(textOf(expected))
    const found: Entry[] = []
    for (const first of whole.entries) {
      read(first, (_, entries) => found.push(...entries.slice(0, 1)))
      disk.run()
    }
    expect(textOf(found)).toBe(text(whole))
    onDisk += whole.entries.length - tail.length
  }
  expect(onDisk).toBeGreaterThan(200)
})
