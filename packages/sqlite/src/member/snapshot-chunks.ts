/**
 * Reads the file of a database for a snapshot, without the remains of deleted rows. Unused space is
 * replaced by zeros, so a backup is as large as the database, but compresses well.
 */
import type { FileHandle } from 'node:fs/promises'
import type { CallClock } from 'kontiki/internal/api/calls/index.js'
import { waitAtMost } from 'kontiki/internal/api/runtime/index.js'
import { defineLimit } from 'kontiki/internal/base/limits.js'
import type { FileHealth } from './file-health.ts'
import type { HelperPool } from './helper-pool.ts'
import { eraseUnused, firstPageMap, type PageMap } from './page-map.ts'

const chunkBytes = defineLimit('sql.chunkBytes', 256 * 1024, 5000)

/** While a helper maps the pages, the copy advances by one byte at this interval. */
const progressEveryMs = 500

/** A file that no checkpoint changes until its chunks have ended. */
export interface PinnedFile {
  readonly handle: FileHandle
  readonly bytes: number
  readonly pageBytes: number
  /** The first page of each table and index. */
  readonly rootPages: readonly number[]
  readonly helpers: HelperPool
  readonly health: FileHealth
  /** Throws if the file has been closed or replaced. */
  checkCurrent(): void
  /** Lets checkpoints change the file again. */
  unpin(): void
}

/** Yields the bytes of the file. Throws before their end if the file is damaged. */
export async function* snapshotChunks(
  file: PinnedFile,
  clock: CallClock,
): AsyncGenerator<Uint8Array> {
  const stop = new AbortController()
  const mapping = file.helpers.run(['mapPages', file.rootPages], stop.signal)
  let isMapping = true
  const onEnd = (): void => {
    isMapping = false
  }
  const ended = mapping.then(onEnd, onEnd)
  try {
    const firstPage = await readPages(file, 0, file.pageBytes, firstPageMap(file.pageBytes))
    // Send single bytes meanwhile, because a membership change abandons a stalled copy.
    let sentBytes = 0
    while (isMapping && sentBytes < firstPage.length - 1) {
      await waitAtMost(clock, progressEveryMs, ended)
      if (isMapping) yield firstPage.subarray(sentBytes, ++sentBytes)
    }
    yield* file.health.checkedCopy(chunksFrom(file, sentBytes, await mapping))
  } catch (error) {
    file.checkCurrent()
    // If damage is the cause, let SQLite confirm it, so that the file gets repaired.
    if (error !== file.health.damage) await file.health.checkPages()
    throw error
  } finally {
    stop.abort()
  }
}

/** `start` is within the first page. */
async function* chunksFrom(file: PinnedFile, start: number, map: PageMap): AsyncGenerator<Buffer> {
  const step = Math.ceil(chunkBytes() / map.pageBytes) * map.pageBytes
  for (let offset = 0; offset < file.bytes; offset += step) {
    const pages = await readPages(file, offset, Math.min(step, file.bytes - offset), map)
    yield offset === 0 ? pages.subarray(start) : pages
  }
}

async function readPages(
  file: PinnedFile,
  offset: number,
  length: number,
  map: PageMap,
): Promise<Buffer> {
  const pages = Buffer.allocUnsafe(length)
  const { bytesRead } = await file.handle.read(pages, 0, length, offset)
  file.checkCurrent()
  if (bytesRead < length) throw new Error('the file of the database has shrunk')
  eraseUnused(pages, offset, map)
  return pages
}
