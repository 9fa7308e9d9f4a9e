/**
 * A damaged log that is given up and replaced by an empty one (storage/open-log.ts), and the limit
 * of terms, which shows in which terms it may have voted.
 */
import { describe, expect, test } from 'vitest'
import { Random } from '../../src/base/random.ts'
import type { Recovered, SaveBatch } from '../../src/consensus/ports/index.ts'
import { entry } from '../../src/consensus/raft/index.ts'
import {
  openSegmentedLog,
  type SegmentedLog,
  type StorageError,
} from '../../src/consensus/storage/index.ts'
import { diskWith, endsIn, FakeDisk, WorldEnd } from './fake-disk.ts'
import { checksum, identity, smallSegmentBytes } from './harness.ts'

const margin = 2 ** 20

interface Opened {
  readonly log: SegmentedLog
  readonly recovered: Recovered
  readonly damage: StorageError | null
}

function open(disk: FakeDisk, rebuild = false): Opened {
  let damage: StorageError | null = null
  const log = openSegmentedLog(disk, {
    identity,
    checksum,
    random: disk.random.fork('salts'),
    soon: disk.soon,
    segmentBytes: smallSegmentBytes,
    boundsTerms: true,
    rebuild,
    rebuilt: (error) => {
      damage = error
    },
  })
  return { log, recovered: log.recover(), damage }
}

function save(disk: FakeDisk, log: SegmentedLog, batch: Partial<SaveBatch>): Error | null {
  let failure: Error | null = new Error('not done')
  const all = { currentTerm: 1, votedFor: null, truncateFrom: null, entries: [], ...batch }
  log.save([all], (error) => {
    failure = error
  })
  disk.run()
  return failure
}

function close(disk: FakeDisk, log: SegmentedLog): void {
  log.close()
  disk.run()
}

/** Some segments with entries of term 7, and a vote in term 9. */
function written(): FakeDisk {
  const disk = new FakeDisk()
  const { log } = open(disk)
  for (let index = 1; index <= 12; index++) {
    const entries = [entry(index, 7, 'command', new Uint8Array(200))]
    expect(save(disk, log, { currentTerm: 7, entries })).toBeNull()
  }
  expect(save(disk, log, { currentTerm: 9, votedFor: 's3' })).toBeNull()
  close(disk, log)
  return disk
}

/** The log with one changed bit in its first frame. */
function damaged(name = 'segment-0000000001.log', at = 560): FakeDisk {
  const files = written().contents()
  const bytes = (files.get(name) as Uint8Array).slice()
  bytes[at] = (bytes[at] as number) ^ 1
  return diskWith(new Map(files).set(name, bytes))
}

describe('a damaged log', () => {
  test('stops the server with a message that names the remedy', () => {
    const disk = damaged()
    const before = disk.contents()
    expect(() => open(disk)).toThrow(
      /^\/fake\/segment-0000000001\.log at offset 512: .*; nothing was changed; .* with the option/,
    )
    expect(disk.contents()).toEqual(before)
  })

  test('is replaced if the option asks for it, after every term in which it may have voted', () => {
    const disk = damaged()
    const { log, recovered, damage } = open(disk, true)
    expect(damage?.message).toContain('segment-0000000001.log at offset 512')
    const replaced = { currentTerm: margin, votedFor: null, entries: [], rebuildTerm: margin }
    expect(recovered).toMatchObject(replaced)
    const names = [...disk.contents().keys()].sort()
    expect(names).toContain('damaged-segment-0000000001.log')
    expect(names.filter((name) => !name.startsWith('damaged-'))).toEqual([
      'identity.json',
      'segment-0000000001.log',
      'terms.json',
    ])
    // All of that is kept, and later saves are there again, too.
    close(disk, log)
    const again = open(disk)
    expect(again.recovered).toMatchObject(replaced)
    const entries = [entry(1, 7, 'command', new Uint8Array(9))]
    expect(save(disk, again.log, { currentTerm: margin + 5, entries })).toBeNull()
    close(disk, again.log)
    const filled = open(disk)
    expect(filled.recovered).toMatchObject({ currentTerm: margin + 5, rebuildTerm: margin })
    expect(filled.recovered.entries).toHaveLength(1)
  })

  test('can be replaced again, each time after the terms since then', () => {
    const disk = damaged()
    close(disk, open(disk, true).log)
    disk.overwrite('segment-0000000001.log', Uint8Array.of(0), 0)
    expect(() => open(disk)).toThrow(/with the option rebuild/)
    expect(open(disk, true).recovered.rebuildTerm).toBe(2 * margin)
  })

  test('is never regarded as a log again, wherever power fails in the meantime', () => {
    for (let step = 1; ; step++) {
      const disk = damaged()
      const first = disk.steps
      disk.fate = ({ number }) => {
        if (number === first + step) throw new WorldEnd()
      }
      const ended = endsIn(() => open(disk, true))
      const after = disk.afterPowerLoss(new Random(step))
      if (!ended) return
      // Either the replacement has not begun, or every opening continues it.
      try {
        expect(open(after).recovered).toMatchObject({ rebuildTerm: margin, entries: [] })
      } catch (error) {
        expect(error).toMatchObject({ isRebuildable: true })
        expect(open(after, true).recovered).toMatchObject({ rebuildTerm: margin, entries: [] })
      }
    }
  })

  test.each(['terms.json', 'identity.json'])('is not replaced if %s is damaged, too', (name) => {
    const files = damaged().contents()
    const bytes = (files.get(name) as Uint8Array).slice()
    bytes[30] = (bytes[30] as number) ^ 1
    const disk = diskWith(new Map(files).set(name, bytes))
    expect(() => open(disk, true)).toThrow(`/fake/${name} at offset 0`)
    expect(disk.contents().size).toBe(files.size)
  })

  test('without a limit of its terms cannot be replaced', () => {
    const files = new Map(damaged().contents())
    files.delete('terms.json')
    const disk = diskWith(files)
    expect(() => open(disk, true)).toThrow(/segment-0000000001\.log at offset 512: (?!.*rebuild)/)
    expect(disk.contents().size).toBe(files.size)
  })
})

describe('the limit of terms', () => {
  test('is durable before a term is saved that reaches it, wherever power fails', () => {
    for (let step = 1; ; step++) {
      const disk = new FakeDisk()
      const { log } = open(disk)
      const first = disk.steps
      disk.fate = ({ number }) => {
        if (number === first + step) throw new WorldEnd()
      }
      const term = margin + 3
      const ended = endsIn(() => save(disk, log, { currentTerm: term, votedFor: 's2' }))
      const after = disk.afterPowerLoss(new Random(step))
      const { recovered, log: read } = open(after)
      close(after, read)
      // As if the log were damaged then: its replacement begins after the terms that it has saved.
      after.overwrite('segment-0000000001.log', Uint8Array.of(0), 0)
      const { rebuildTerm } = open(after, true).recovered
      expect(rebuildTerm).toBeGreaterThan(recovered.currentTerm)
      if (ended) continue
      expect(recovered).toMatchObject({ currentTerm: term, votedFor: 's2' })
      return
    }
  })

  test('fails the save if it cannot be raised', () => {
    const disk = new FakeDisk()
    const { log } = open(disk)
    disk.fate = ({ what }) => {
      if (what === 'create') throw Object.assign(new Error('no disk'), { code: 'EIO' })
    }
    expect(save(disk, log, { currentTerm: margin })?.message).toContain('terms.json')
  })

  test('is written for a log without one, after that has been found undamaged', () => {
    const disk = written()
    disk.remove('terms.json')
    close(disk, open(disk).log)
    expect([...disk.contents().keys()]).toContain('terms.json')
  })
})
