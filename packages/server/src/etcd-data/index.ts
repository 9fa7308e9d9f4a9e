/** Reads the data directory of a stopped member of etcd, and changes nothing in it. */
import { createHash } from 'node:crypto'
import { join } from 'node:path'
import { firstQuotaBytes } from 'kontiki/internal/store/machine/index.js'
import { openEtcdSnapshot } from '../commands/backup.ts'
import { openBackupFile } from '../commands/backup-file.ts'
import { type EtcdMember, lastRaftSnapshot, membersOf } from './members.ts'
import { alarmTypes, replay } from './replay.ts'
import { type Position, readWal } from './wal.ts'

export type { EtcdMember } from './members.ts'

export interface EtcdDirectory {
  readonly clusterId: bigint
  readonly memberId: bigint
  readonly members: readonly EtcdMember[]
  /** The term and index of the last entry in etcd's log. */
  readonly last: Position
  /** The index of the last entry that the database has applied. `revision` is as of that entry. */
  readonly appliedIndex: number
  readonly revision: number
  /** Whether the directory has keys of etcd's v2 API, which `content` leaves out. */
  readonly hasV2Keys: boolean
  /** Returns a Kontiki snapshot of the database with the whole log applied. Throws if it cannot. */
  content(): Iterable<Uint8Array>
  close(): void
}

/** Advice for error messages: how to make etcd apply its whole log and save its database. */
export const catchUpAdvice: string =
  'start etcd again on all members, write or delete one key, stop the clients, and stop etcd ' +
  'with SIGTERM'

interface ReadSettings {
  /** The quota of the imported store. A smaller quota could make its server compact the history. */
  readonly quotaBytes?: number | undefined
  /** etcd's `--max-learners`, needed to recognize the additions of learners that etcd rejected. */
  readonly learnersMax?: number | undefined
  readonly onProgress?: (step: string, doneBytes: number, totalBytes: number) => void
}

export function databaseIn(dataDir: string): string {
  return join(dataDir, 'member', 'snap', 'db')
}

/** The number of bytes to hash: enough for the database's two meta pages at any page size. */
const fingerprintBytes = 128 * 1024

/** Returns a hash that changes whenever etcd runs, because each transaction writes a meta page. */
export function fingerprintOf(dataDir: string): string {
  const file = openBackupFile(databaseIn(dataDir))
  try {
    const beginning = file.read(0, Math.min(file.size, fingerprintBytes))
    return createHash('sha256').update(beginning).digest('hex')
  } finally {
    file.close()
  }
}

/** Opens the data directory of a stopped etcd. Throws if a file is missing or damaged. */
export function openEtcdDirectory(
  dataDir: string,
  walDir: string,
  settings: ReadSettings = {},
): EtcdDirectory {
  const { quotaBytes = firstQuotaBytes, learnersMax = 1, onProgress = () => {} } = settings
  const file = openBackupFile(databaseIn(dataDir))
  let pass = { step: "checking etcd's database", bytes: 0, totalBytes: file.size }
  const count = (bytes: number): void => {
    pass.bytes += bytes
    onProgress(pass.step, pass.bytes, pass.totalBytes)
  }
  const read = (position: number, length: number): Buffer => {
    count(length)
    return file.read(position, length)
  }
  try {
    const database = openEtcdSnapshot({ ...file, read })
    const isCorrupt = database.alarms().some(({ alarm }) => alarm === alarmTypes.corrupt)
    if (isCorrupt) throw new Error('it has the alarm CORRUPT')
    // Free pages are never read, so the bytes read so far estimate the size of the later passes.
    const usedBytes = Math.min(pass.bytes, file.size)
    const { lastIndex: appliedIndex, header } = database
    const snapshot = lastRaftSnapshot(join(dataDir, 'member', 'snap'), appliedIndex)
    const wal = readWal(walDir, snapshot?.index ?? 0, appliedIndex, (bytes, totalBytes) => {
      onProgress("reading etcd's write-ahead log", bytes, totalBytes)
    })
    const { clusterId, memberId, last, entries } = wal
    function* counted(pieces: Iterable<Uint8Array>): Generator<Uint8Array> {
      pass = { step: 'writing the imported data', bytes: 0, totalBytes: usedBytes }
      let bytes = 0
      for (const piece of pieces) {
        bytes += piece.length
        // Count only the bytes that `read` has not counted already.
        count(Math.max(0, bytes - pass.bytes))
        yield piece
      }
    }
    const content = (): Iterable<Uint8Array> => {
      pass = { step: "loading etcd's database", bytes: 0, totalBytes: usedBytes }
      const later = entries.filter(({ index }) => index > appliedIndex)
      const isComplete = later.length >= last.index - appliedIndex
      const result = isComplete ? replay(database, later, quotaBytes) : 'a snapshot or a gap'
      if (typeof result !== 'string') return counted(result)
      throw new Error(
        `the write-ahead log of etcd in ${walDir} has ${result}, which its database lacks; ` +
          `nothing was imported: ${catchUpAdvice}`,
      )
    }
    return {
      clusterId,
      memberId,
      members: membersOf(database, snapshot, entries, learnersMax),
      last,
      appliedIndex,
      revision: header.revision,
      hasV2Keys: snapshot?.hasV2Keys === true || wal.hasV2Keys,
      content,
      close: () => file.close(),
    }
  } catch (error) {
    file.close()
    throw error
  }
}
