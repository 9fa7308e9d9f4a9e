/** A disk without room for new files while a test asks for it, and a log on it. */
import { crc32 } from '../../src/base/crc32.ts'
import { Random } from '../../src/base/random.ts'
import type { SaveBatch } from '../../src/consensus/ports/index.ts'
import { entry } from '../../src/consensus/raft/index.ts'
import { openSegmentedLog, type SegmentedLog } from '../../src/consensus/storage/index.ts'
import { FakeDisk, type Step, systemError } from './fake-disk.ts'

/** No file can be created while it is full. A removed reserve makes room for one. */
export class SmallDisk extends FakeDisk {
  isFull = false
  /** The number of files that may still be created, because others were removed. */
  freed = 0
  refusals = 0

  constructor() {
    super(new Random(1))
    this.fate = (step) => this.#step(step)
  }

  #step({ what, name }: Step): void {
    if (what === 'remove' && name === 'reserve') this.freed += 1
    if (what !== 'create' || !this.isFull) return
    if (this.freed > 0) this.freed -= 1
    else this.#refuse()
  }

  #refuse(): never {
    this.refusals += 1
    throw systemError('ENOSPC')
  }
}

export const segmentBytes = 8 * 512

export function open(disk: FakeDisk, reserveBytes = 4096): SegmentedLog {
  return openSegmentedLog(disk, {
    identity: { serverId: 's1', servers: ['s1'] },
    checksum: crc32,
    random: new Random(disk.steps),
    soon: disk.soon,
    segmentBytes,
    reserveBytes,
  })
}

export function batch(index: number, bytes = 10): SaveBatch {
  const command = new Uint8Array(bytes).fill(1)
  const entries = [entry(index, 1, 'command', command)]
  return { currentTerm: 1, votedFor: null, truncateFrom: null, entries }
}

/** A save with the argument of `done`, which is undefined until it is called. */
export class Saving {
  result: Error | null | undefined

  constructor(log: SegmentedLog, disk: FakeDisk, ...batches: SaveBatch[]) {
    log.save(batches, (error) => {
      this.result = error
    })
    disk.run()
  }
}
