/**
 * Lets a server notice that it must drop committed entries, which happens only if other servers
 * have lost data. The file `committed` names an entry that was committed. It is only a hint: it is
 * not synced, and a damaged or missing one is ignored.
 */
import type { Checksum } from '../base/crc32.ts'
import type { Disk, ReadableDisk } from '../ports/index.ts'
import type { LogIndex, Term } from '../raft/index.ts'
import { getUint64, sectorBytes, setUint64, viewOf } from './format.ts'
import { type KeptSegment, segmentName } from './segments.ts'

export interface CommittedEntry {
  readonly index: LogIndex
  readonly term: Term
}

const committedName = 'committed'

/** The index and the term precede the checksum. */
const checkedBytes = 16

/** Returns the entry that the file names; null if it names none. */
export function readCommitted(disk: ReadableDisk, checksum: Checksum): CommittedEntry | null {
  try {
    const bytes = disk.read(committedName)
    const view = viewOf(bytes)
    const sum = checksum(bytes.subarray(0, checkedBytes), 0)
    if (view.getUint32(checkedBytes, true) !== sum) return null
    return { index: getUint64(view, 0), term: getUint64(view, 8) }
  } catch {
    return null
  }
}

/** Writes the file in the background. Calls `done` afterwards, or at once, even after a failure. */
export function writeCommitted(
  disk: Disk,
  { index, term }: CommittedEntry,
  checksum: Checksum,
  done: () => void,
): void {
  const bytes = new Uint8Array(sectorBytes)
  const view = viewOf(bytes)
  setUint64(view, 0, index)
  setUint64(view, 8, term)
  view.setUint32(checkedBytes, checksum(bytes.subarray(0, checkedBytes), 0), true)
  try {
    const file = disk.open(committedName)
    file.write([bytes], 0, done)
    file.close()
  } catch {
    disk.createLater(committedName, bytes, bytes.length, (_, file) => {
      file?.close()
      done()
    })
  }
}

/**
 * Copies the segments that hold the entries from the index `from` on. Returns the beginning of the
 * names of the copies. Throws if the disk has no space for them.
 */
export function copySegments(
  disk: Disk,
  kept: readonly KeptSegment[],
  from: LogIndex,
  term: Term,
): string {
  const prefix = `lost-in-term-${term}-`
  const first = kept.findLastIndex(({ startIndex }) => startIndex < from)
  for (const { number } of kept.slice(Math.max(0, first))) {
    const bytes = disk.read(segmentName(number))
    disk.create(prefix + segmentName(number), bytes, bytes.length)
  }
  return prefix
}
