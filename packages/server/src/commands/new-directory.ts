/** Writes data directories outside of a server: for `kontiki recover`, `restore` and imports. */
import { randomBytes } from 'node:crypto'
import { existsSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { Random } from 'kontiki/internal/base/random.js'
import { lockDirectory, NodeDisk } from 'kontiki/internal/disk'
import type { SaveBatch } from 'kontiki/internal/ports'
import { type SnapshotPoint, snapshot } from 'kontiki/internal/raft'
import {
  type ClusterRecord,
  openSegmentedLog,
  type SegmentedLog,
  writeClusterRecord,
} from 'kontiki/internal/storage'
import { systemReason } from '../cli/errors.ts'

interface NewDirectory {
  readonly path: string
  /** The option with the path, for errors. */
  readonly flag: string
  /** The server that the directory is for. */
  readonly serverId: string
  /** Identifies the directory. By default it is random. */
  readonly incarnation?: number | undefined
}

/**
 * Creates a data directory, which must be missing or empty. `write` fills the log. The cluster's
 * record is written last, and servers reject a directory without it. If anything fails, the
 * directory is emptied again.
 */
export async function createDirectory(
  { path, flag, serverId, incarnation }: NewDirectory,
  write: (log: SegmentedLog) => Promise<ClusterRecord>,
): Promise<void> {
  requireEmpty(flag, path)
  const existed = existsSync(path)
  const disk = new NodeDisk(path)
  const lock = await lockDirectory(path)
  let isComplete = false
  try {
    const [logId, record] = await withLog(disk, { serverId, incarnation }, async (log) => {
      return [log.logId, await write(log)] as const
    })
    writeClusterRecord(disk, logId, record, crc32)
    isComplete = true
  } finally {
    lock.release()
    if (!isComplete) empty(path, existed)
  }
}

/** Opens or creates the log of a locked directory, for the time of `use`. */
export async function withLog<Result>(
  disk: NodeDisk,
  { serverId, incarnation }: Pick<NewDirectory, 'serverId' | 'incarnation'>,
  use: (log: SegmentedLog) => Promise<Result>,
): Promise<Result> {
  const log = openSegmentedLog(disk, {
    identity: { serverId, servers: [] },
    incarnation,
    checksum: crc32,
    random: new Random(randomBytes(16).toString('hex')),
    soon: (callback) => setImmediate(callback),
    boundsTerms: disk.list().includes('terms.json'),
  })
  try {
    log.recover()
    return await use(log)
  } finally {
    await calling((done) => log.close(done))
  }
}

/** The root of a new volume has `lost+found`, which belongs to the file system. */
function filesIn(path: string): string[] {
  return readdirSync(path).filter((name) => name !== 'lost+found')
}

function requireEmpty(flag: string, path: string): void {
  let isEmpty: boolean
  try {
    isEmpty = !existsSync(path) || filesIn(path).length === 0
  } catch (error) {
    throw new Error(`cannot use ${flag} ${path}: ${systemReason(error)}`)
  }
  if (!isEmpty) throw new Error(`${flag} ${path} is not empty`)
}

function empty(path: string, existed: boolean): void {
  const paths = existed ? filesIn(path).map((name) => join(path, name)) : [path]
  for (const one of paths) rmSync(one, { recursive: true, force: true })
}

type HardState = Pick<SaveBatch, 'currentTerm' | 'votedFor' | 'truncateFrom'>

/** Stores a snapshot with this content in a new log. */
export async function saveSnapshot(
  log: SegmentedLog,
  state: HardState,
  { lastIndex, lastTerm, configuration }: SnapshotPoint,
  content: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
): Promise<void> {
  const writer = log.snapshots.begin('received', { lastIndex, lastTerm, configuration })
  for await (const piece of content) await calling((done) => writer.append(piece, done))
  await calling((done) => writer.finish(done))
  const { size, checksum } = writer
  const saved = snapshot(lastIndex, lastTerm, configuration, size, checksum)
  await save(log, { ...state, snapshot: saved, entries: [] })
}

export function save(log: SegmentedLog, batch: SaveBatch): Promise<void> {
  return calling((done) => log.save([batch], done))
}

function calling(call: (done: (error: Error | null) => void) => void): Promise<void> {
  return new Promise((resolve, reject) => {
    call((error) => (error === null ? resolve() : reject(error)))
  })
}
