/** Reads and changes the store's header in a server's snapshot, for a restore or a recovery. */
import {
  checkedContinuation,
  SectionReader,
  writeSection,
} from '../../consensus/state-machine/index.ts'
import { readStoreSnapshot, type SnapshotHeader, writeStoreSnapshot } from './snapshot.ts'

/** Returns the revision in the snapshot of a store's server. */
export function revisionIn(snapshot: Iterable<Uint8Array>): number {
  return storeHeaderIn(snapshot).revision
}

/** Returns the store's header in the snapshot of a store's server. */
export function storeHeaderIn(snapshot: Iterable<Uint8Array>): SnapshotHeader {
  const reader = new SectionReader(snapshot)
  // Skip the first section, which holds the sessions. The store follows it.
  for (const _ of reader.section());
  return readStoreSnapshot(reader.section()).header
}

/**
 * Returns the snapshot of a store's server with a higher revision. All revisions before it are
 * compacted, so watches from an earlier cluster fail instead of missing changes.
 */
export function withRevision(
  snapshot: Iterable<Uint8Array>,
  revision: number,
): Generator<Uint8Array, void> {
  return withStoreHeader(snapshot, (header) => {
    // Drop the lease checkpoints, because the leases may have been renewed since.
    const renewed = { ...header, checkpoints: undefined }
    return { ...renewed, revision: checkedContinuation(revision), compactRevision: revision }
  })
}

/** Returns the snapshot of a store's server with a changed header. */
export function* withStoreHeader(
  snapshot: Iterable<Uint8Array>,
  change: (header: SnapshotHeader) => SnapshotHeader,
): Generator<Uint8Array, void> {
  const reader = new SectionReader(snapshot)
  yield* writeSection(reader.section())
  const { header, entries } = readStoreSnapshot(reader.section())
  yield* writeSection(writeStoreSnapshot(change(header), entries))
  while (!reader.isAtEnd) yield* writeSection(reader.section())
}
