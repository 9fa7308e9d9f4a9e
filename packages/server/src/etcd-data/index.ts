/** Reads the data directory of a stopped member of etcd, and changes nothing in it. */
import { createHash } from 'node:crypto'
import { join } from 'node:path'
import { openBackupFile, openEtcdSnapshot } from '../commands/backup.ts'
import { type EtcdMember, lastRaftSnapshot, membersOf } from './members.ts'
import { replay } from './replay.ts'
import { type Position, readWal } from './wal.ts'

export type { EtcdMember } from './members.ts'

export interface EtcdDirectory {
  readonly clusterId: bigint
  readonly memberId: bigint
  readonly members: readonly EtcdMember[]
  /** The end of the log. */
  readonly last: Position
  /** The last entry in the database, and its revision. */
  readonly appliedIndex: number
  readonly revision: number
  /** Whether it has keys of etcd's API version 2, which are not in `content`. */
  readonly hasOldKeys: boolean
  /** Returns the snapshot of a server with the database and the whole log, or throws. */
  content(): Iterable<Uint8Array>
  close(): void
}

/** Makes etcd apply its log, and record that in its database. */
export const catchUp =
  'start etcd again on all members, write one key, stop the clients, and stop etcd with SIGTERM'

const corruptAlarm = 2

function databaseIn(dataDir: string): string {
  return join(dataDir, 'member', 'snap', 'db')
}

/** Contains the first two pages of a database, whatever their size. */
const fingerprintBytes = 128 * 1024

/** Returns a text that changes when etcd runs, because each transaction writes a first page. */
export function fingerprintOf(dataDir: string): string {
  const file = openBackupFile(databaseIn(dataDir))
  try {
    const beginning = file.read(0, Math.min(file.size, fingerprintBytes))
    return createHash('sha256').update(beginning).digest('hex')
  } finally {
    file.close()
  }
}

/** Throws if a file is missing or damaged. */
export function openEtcdDirectory(dataDir: string, walDir: string): EtcdDirectory {
  const file = openBackupFile(databaseIn(dataDir))
  try {
    const database = openEtcdSnapshot(file)
    if (database.alarms().includes(corruptAlarm)) throw new Error('it has the alarm CORRUPT')
    const { lastIndex: appliedIndex, header } = database
    const snapshot = lastRaftSnapshot(join(dataDir, 'member', 'snap'), appliedIndex)
    const wal = readWal(walDir, snapshot?.index ?? 0, appliedIndex)
    const { clusterId, memberId, last, entries } = wal
    const content = (): Iterable<Uint8Array> => {
      const later = entries.filter(({ index }) => index > appliedIndex)
      const isComplete = later.length >= last.index - appliedIndex
      const result = isComplete ? replay(database, later) : 'a snapshot or a gap'
      if (typeof result !== 'string') return result
      throw new Error(
        `the write-ahead log of etcd in ${walDir} has ${result}, which its database lacks; ` +
          `nothing was imported: ${catchUp}`,
      )
    }
    return {
      clusterId,
      memberId,
      members: membersOf(database, snapshot, entries),
      last,
      appliedIndex,
      revision: header.revision,
      hasOldKeys: snapshot?.hasOldKeys === true || wal.hasOldKeys,
      content,
      close: () => file.close(),
    }
  } catch (error) {
    file.close()
    throw error
  }
}
