/** Sending snapshots when the store has a problem. */
import { expect, test } from 'vitest'
import type { SnapshotStore } from '../../src/ports/index.ts'
import { type Input, snapshot } from '../../src/raft/index.ts'
import { SnapshotChunks } from '../../src/replica/snapshot-chunks.ts'
import { StorageError } from '../../src/storage/index.ts'

test('a snapshot that cannot be opened for lack of file descriptors is sent later', () => {
  const latest = snapshot(3, 1, new Uint8Array(0), 10, 0)
  const open = (): never => {
    throw new StorageError('FULL', 'EMFILE: too many open files')
  }
  const inputs: Input[] = []
  const chunks = new SnapshotChunks(
    { latest, open } as unknown as SnapshotStore,
    (input) => inputs.push(input),
    (error) => expect.fail(error.message),
  )
  chunks.perform({ kind: 'readChunk', peer: 'b', snapshot: latest, offset: 0, bytesMax: 10 })
  expect(inputs).toMatchObject([{ kind: 'chunkRead', peer: 'b', data: null }])
})
