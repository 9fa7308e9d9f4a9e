// The acceptance suite for storage on the machine's disk, with each way of making a write durable.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Random } from '../../src/base/random.ts'
import { type Durability, NodeDisk } from '../../src/cluster/disk/index.ts'
import { openSegmentedLog } from '../../src/consensus/storage/index.ts'
import { storageAcceptance } from '../ports/storage-acceptance.ts'
import { checksum, identity } from '../storage/harness.ts'

/**
 * A log that was left open may still be creating a segment in the directory. That ends by itself.
 */
async function removeDirectory(path: string): Promise<void> {
  const deadline = performance.now() + 20_000
  for (;;) {
    try {
      rmSync(path, { recursive: true, force: true })
      return
    } catch (error) {
      // Before Windows 10, and under Wine, an open file keeps its name until it is closed.
      if (process.platform === 'win32') return
      if (performance.now() > deadline) throw error
      await new Promise((turn) => setImmediate(turn))
    }
  }
}

for (const durability of ['fdatasync', 'dsync', 'blocking'] satisfies Durability[]) {
  storageAcceptance(`segmented log on the machine's disk, ${durability}`, () => {
    const directory = mkdtempSync(join(tmpdir(), 'kontiki-storage-'))
    const random = new Random(directory)
    return {
      open: () =>
        openSegmentedLog(new NodeDisk(directory, { durability }), {
          identity,
          checksum,
          random,
          soon: setImmediate,
          segmentBytes: 4096,
        }),
      end: () => removeDirectory(directory),
    }
  })
}
