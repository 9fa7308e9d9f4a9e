/** Writes data directories outside of a server: for `kontiki recover`, `restore` and imports. */
import { randomBytes } from 'node:crypto'
import { existsSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { Random } from 'kontiki/internal/base/random.js'
import { isOutOfSpace, noSpaceText } from 'kontiki/internal/base/space.js'
import {
  incompleteName,
  isIncomplete,
  lockDirectory,
  NodeDisk,
  syncPath,
} from 'kontiki/internal/cluster/disk/index.js'
import type { SaveBatch } from 'kontiki/internal/consensus/ports/index.js'
import { type SnapshotPoint, snapshot } from 'kontiki/internal/consensus/raft/index.js'
import {
  type ClusterRecord,
  clusterRecordName,
  defaultSegmentBytes,
  openSegmentedLog,
  type SegmentedLog,
  writeClusterRecord,
} from 'kontiki/internal/consensus/storage/index.js'
import { systemReason } from '../cli/errors.ts'

interface NewDirectory {
  readonly path: string
  /** The command-line flag that supplied `path`, for error messages. */
  readonly flag: string
  /** The server that the directory is for. */
  readonly serverId: string
  /** Identifies the directory. By default it is random. */
  readonly incarnation?: number | undefined
  /** The approximate size of the data, for the error on a disk that is too small. */
  readonly dataBytes?: number
}

/** The size of a new server's log on disk: two segments, and reserved space for two more. */
export const emptyLogBytes: number = 4 * defaultSegmentBytes

/** Margin for small files and the first writes, added when an error states the needed space. */
export const spareBytes: number = defaultSegmentBytes

/**
 * Creates a data directory, which must be missing, empty, or left by an interrupted call. `write`
 * fills the log, and writes all other files. Servers refuse the directory until it is complete. If
 * anything fails, the new files are removed.
 */
export async function createDirectory(
  directory: NewDirectory,
  write: (log: SegmentedLog) => Promise<ClusterRecord>,
): Promise<void> {
  const { path, flag, dataBytes = 0 } = directory
  requireUsable(flag, path)
  const wasIncomplete = isIncomplete(path)
  const disk = new NodeDisk(path)
  try {
    writeFileSync(join(path, incompleteName), '', { mode: 0o600 })
    await syncPath(path)
    await fillDirectory(disk, directory, write, wasIncomplete)
  } catch (error) {
    disk.removeCreatedDirectories()
    if (!isOutOfSpace(error)) throw error
    const neededBytes = dataBytes + emptyLogBytes + spareBytes
    throw new Error(noSpaceText(path, 'the new data directory', neededBytes))
  }
}

async function fillDirectory(
  disk: NodeDisk,
  directory: NewDirectory,
  write: (log: SegmentedLog) => Promise<ClusterRecord>,
  wasIncomplete: boolean,
): Promise<void> {
  const { path, flag } = directory
  const lock = await lockDirectory(path)
  try {
    // Check again: another process may have written to the directory before it was locked.
    requireUsable(flag, path)
    try {
      removeData(path)
      const [logId, record] = await withLog(disk, directory, async (log) => {
        return [log.logId, await write(log)] as const
      })
      writeClusterRecord(disk, logId, record, crc32)
    } catch (error) {
      removeData(path)
      if (!wasIncomplete) disk.remove(incompleteName)
      throw error
    }
    disk.remove(incompleteName)
  } finally {
    lock.release()
  }
}

/** Opens or creates the log of a locked directory, calls `use`, and closes the log. */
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
    await promisified((done) => log.close(done))
  }
}

/** Lists a directory without its lock files, the marker of an incomplete write and `lost+found`. */
function listDataFiles(path: string): string[] {
  return readdirSync(path).filter((name) => {
    return name !== 'lost+found' && name !== incompleteName && !/^lock\.\d+\./.test(name)
  })
}

/** The file names that `restore` and `recover` write. A retry may delete only these files. */
const ownFilePatterns: readonly RegExp[] = [
  /^(segment-\d+\.log|snapshot-\d+\.snap|identity\.json|cluster\.json)(\.tmp)?$/,
  /^(snapshot-received\.tmp|machines|former-members|store|committed)$/,
]

function requireUsable(flag: string, path: string): void {
  let names: string[]
  try {
    names = existsSync(path) ? listDataFiles(path) : []
  } catch (error) {
    throw new Error(`cannot use ${flag} ${path}: ${systemReason(error)}`)
  }
  const areWritten = names.every((name) => ownFilePatterns.some((pattern) => pattern.test(name)))
  if (names.length === 0 || (areWritten && isIncomplete(path))) return
  const isComplete = areWritten && names.includes(clusterRecordName)
  const why = isComplete ? ': an earlier restore or recovery has completed it' : ''
  throw new Error(`${flag} ${path} is not empty${why}`)
}

function removeData(path: string): void {
  for (const name of listDataFiles(path)) rmSync(join(path, name), { recursive: true, force: true })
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
  for await (const piece of content) await promisified((done) => writer.append(piece, done))
  await promisified((done) => writer.finish(done))
  const { size, checksum } = writer
  const saved = snapshot(lastIndex, lastTerm, configuration, size, checksum)
  await save(log, { ...state, snapshot: saved, entries: [] })
}

export function save(log: SegmentedLog, batch: SaveBatch): Promise<void> {
  return promisified((done) => log.save([batch], done))
}

function promisified(call: (done: (error: Error | null) => void) => void): Promise<void> {
  return new Promise((resolve, reject) => {
    call((error) => (error === null ? resolve() : reject(error)))
  })
}

/** Returns the size of all files in a folder, at any depth; 0 if the folder is missing. */
export function folderBytes(folder: string): number {
  const names = existsSync(folder) ? readdirSync(folder, { recursive: true, encoding: 'utf8' }) : []
  const sizes = names.map((name) => statSync(join(folder, name), { throwIfNoEntry: false })?.size)
  return sizes.reduce((sum: number, size = 0) => sum + size, 0)
}

/** Ends the instructions for a new directory. */
export const securityReminder =
  'If the old cluster had TLS or a secret, pass that setting too: the directory does not keep it.'
