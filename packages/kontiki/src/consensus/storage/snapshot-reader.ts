/**
 * Reads a durable snapshot: the whole of it at a start, or the chunks that a leader sends. Every
 * block that is read is checked.
 */
import { assert } from '../../base/assert.ts'
import type { Checksum } from '../../base/crc32.ts'
import { defineLimit } from '../../base/limits.ts'
import type { ReadFile, SnapshotChunk, SnapshotReader } from '../ports/index.ts'
import type { Snapshot } from '../raft/index.ts'
import { corrupt, diskFailed, type StorageError } from './errors.ts'
import { viewOf } from './format.ts'
import { blockBytes, blockChecksumBytes, blockPosition, blocksOf } from './snapshot-files.ts'

type Done = (error: Error | null, chunk: SnapshotChunk | null) => void

export class SnapshotFileReader implements SnapshotReader {
  readonly snapshot: Snapshot
  readonly #path: string
  readonly #name: string
  readonly #file: ReadFile
  readonly #checksum: Checksum
  readonly #soon: (callback: () => void) => void

  constructor(
    path: string,
    name: string,
    file: ReadFile,
    snapshot: Snapshot,
    checksum: Checksum,
    soon: (callback: () => void) => void,
  ) {
    this.#path = path
    this.#name = name
    this.#file = file
    this.snapshot = snapshot
    this.#checksum = checksum
    this.#soon = soon
  }

  read(offset: number, bytesMax: number, done: Done): void {
    const { size } = this.snapshot
    assert(offset <= size, 'a chunk begins inside its snapshot')
    const length = Math.min(bytesMax, size - offset)
    if (length === 0) {
      this.#soon(() => done(null, { data: new Uint8Array(0), checksum: this.snapshot.checksum }))
      return
    }
    const { from, to } = blocksOf(offset, length)
    // The checksum of the preceding content is stored directly before the first block.
    const before = from === 0 ? 0 : blockChecksumBytes
    const position = this.#positionOf(from) - before
    const last = Math.min(size, to * blockBytes())
    const end = this.#positionOf(to - 1) + (last - (to - 1) * blockBytes()) + blockChecksumBytes
    this.#file.read(position, end - position, (error, bytes) => {
      if (bytes === null) {
        done(diskFailed(this.#path, 'read', this.#name, position, error), null)
        return
      }
      const checksum = from === 0 ? 0 : viewOf(bytes).getUint32(0, true)
      this.#extractChunk(bytes.subarray(before), from, checksum, offset, length, done)
    })
  }

  /** Checks the blocks and copies the chunk out of them. */
  #extractChunk(
    bytes: Uint8Array,
    from: number,
    before: number,
    offset: number,
    length: number,
    done: Done,
  ): void {
    const data = new Uint8Array(length)
    let checksum = before
    let through = before
    let block = from
    for (let at = 0; at < bytes.length; at += blockBytes() + blockChecksumBytes) {
      const content = this.#contentOf(bytes, at, block)
      const start = Math.max(0, offset - block * blockBytes())
      const stop = Math.min(content.length, offset + length - block * blockBytes())
      data.set(content.subarray(start, stop), block * blockBytes() + start - offset)
      through = this.#checksum(content.subarray(0, stop), checksum)
      checksum = stop === content.length ? through : this.#checksum(content, checksum)
      if (viewOf(bytes).getUint32(at + content.length, true) !== checksum) {
        done(blockError(this.#path, this.#name, this.#positionOf(block), block), null)
        return
      }
      block += 1
    }
    done(null, { data, checksum: through })
  }

  readAll(): Iterable<Uint8Array> {
    const read = (position: number, length: number) => this.#file.readNow(position, length)
    return readBlocks(this.#path, this.#name, this.snapshot, this.#checksum, read)
  }

  /** Throws if a block is damaged. All reads share one buffer, because new memory is slow. */
  check(): void {
    const buffer = new Uint8Array(blocksPerRead() * (blockBytes() + blockChecksumBytes))
    const read = (position: number, length: number) => this.#file.readNow(position, length, buffer)
    for (const _ of readBlocks(this.#path, this.#name, this.snapshot, this.#checksum, read)) {
      // Reading a block checks it.
    }
  }

  close(): void {
    this.#file.close()
  }

  #contentOf(bytes: Uint8Array, at: number, block: number): Uint8Array {
    const length = Math.min(blockBytes(), this.snapshot.size - block * blockBytes())
    return bytes.subarray(at, at + length)
  }

  #positionOf(block: number): number {
    return blockPosition(this.snapshot.configuration.length, block)
  }
}

/** The number of blocks in one read. Fewer, larger buffers are faster to allocate and decode. */
const blocksPerRead = defineLimit('snapshot.blocksPerRead', 8, 2)

/**
 * Reads the whole content of a snapshot, a few blocks at a time, and checks each block. Throws if
 * one is damaged. `read` returns bytes of the file `name` in the directory `path`.
 */
export function* readBlocks(
  path: string,
  name: string,
  { configuration, size, checksum: wanted }: Snapshot,
  checksum: Checksum,
  read: (position: number, length: number) => Uint8Array,
): Iterable<Uint8Array> {
  let sum = 0
  for (let first = 0; first * blockBytes() < size; first += blocksPerRead()) {
    const length = Math.min(blocksPerRead() * blockBytes(), size - first * blockBytes())
    const blocks = Math.ceil(length / blockBytes())
    const position = blockPosition(configuration.length, first)
    let bytes: Uint8Array
    try {
      bytes = read(position, length + blocks * blockChecksumBytes)
    } catch (error) {
      // The size was right when the file was opened, so the file has been cut since.
      if (Object(error).code === 'EOF') throw blockError(path, name, position, first)
      throw diskFailed(path, 'read', name, position, error)
    }
    for (let block = 0; block < blocks; block++) {
      const start = block * (blockBytes() + blockChecksumBytes)
      const end = start + Math.min(blockBytes(), length - block * blockBytes())
      sum = checksum(bytes.subarray(start, end), sum)
      if (viewOf(bytes).getUint32(end, true) !== sum) {
        throw blockError(path, name, position + start, first + block)
      }
      // Moves each block's content forward, over the checksums between the blocks.
      bytes.copyWithin(block * blockBytes(), start, end)
    }
    yield bytes.subarray(0, length)
  }
  if (sum !== wanted) throw blockError(path, name, blockPosition(configuration.length, 0), 0)
}

function blockError(path: string, name: string, position: number, block: number): StorageError {
  return corrupt(path, name, position, `block ${block} is damaged`)
}
