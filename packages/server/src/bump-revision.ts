/**
 * Raises the revision of a store that is restored. The old cluster has used the revisions after the
 * backup: they are in the caches of clients, and in other systems as fencing tokens.
 */
import { Option } from 'commander'
import { SectionReader, writeSection } from 'kontiki/internal/state-machine/session-encoding.js'
import { readStoreSnapshot, writeStoreSnapshot } from 'kontiki/internal/store/encoding.js'
import { wholeNumber } from './arguments.ts'

/** The changes of 115 days, at 100,000 a second. */
const defaultBump = 1e12

const bumpMax = 1e14

/** Leaves half of the safe integers for later changes. */
const revisionMax = 2 ** 52

export function bumpRevisionOption(): Option {
  return new Option(
    '--bump-revision <count>',
    'skips this many revisions of a store and compacts its history, so that no fencing token is ' +
      'used twice; 0 restores the revision and the history exactly',
  )
    .argParser(wholeNumber(0, bumpMax))
    .default(defaultBump)
}

/**
 * Returns a server's snapshot with a store whose revision is higher by `bump`. All revisions before
 * it are compacted, so watches from the old cluster fail instead of missing the loss of changes.
 */
export function* withBumpedRevision(
  snapshot: Iterable<Uint8Array>,
  bump: number,
): Generator<Uint8Array, void> {
  if (bump === 0) return yield* snapshot
  const reader = new SectionReader(snapshot)
  // The sessions come before the store.
  yield* writeSection(reader.section())
  yield* writeSection(bumpedStore(reader.section(), bump))
  while (!reader.isAtEnd) yield* writeSection(reader.section())
}

function bumpedStore(chunks: Iterable<Uint8Array>, bump: number): Iterable<Uint8Array> {
  const { header, entries } = readStoreSnapshot(chunks)
  const revision = header.revision + bump
  if (revision > revisionMax) {
    throw new Error(`the revision would be above ${revisionMax}: use a lower --bump-revision`)
  }
  return writeStoreSnapshot({ ...header, revision, compactRevision: revision }, entries)
}
