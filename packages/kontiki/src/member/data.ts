/**
 * Opens a server's data directory at its start: the log, the record of its cluster, and the number
 * of starts. A server with data continues with it. A server without data must be started either to
 * found a cluster or to join one.
 */
import { noBytes } from '../base/bytes.ts'
import type { Checksum } from '../base/crc32.ts'
import { OptionError } from '../base/options.ts'
import type { Random } from '../base/random.ts'
import type { Clock, Disk, SnapshotStore, Storage } from '../ports/index.ts'
import {
  type ClusterRecord,
  countStart,
  defaultReserveSegments,
  defaultSegmentBytes,
  incarnationOfLog,
  isUnused,
  openSegmentedLog,
  readClusterRecord,
  type SegmentedLog,
  type StartRecord,
  StorageError,
  writeClusterRecord,
} from '../storage/index.ts'

/**
 * What a server with an empty data directory does. With `discover`, the caller decides later.
 * `alone` is `bootstrap` for a server without a port.
 */
export type Start = 'bootstrap' | 'join' | 'discover' | 'alone'

/** An empty file: the server has met a cluster that it should belong to, and never founds one. */
export const metClusterName = 'met-cluster'

/** The stored data of a server, and the functions to store more. */
export interface MemberData {
  readonly storage: Storage
  readonly snapshots: SnapshotStore
  /** A random number that identifies the data directory. Chosen once, when the log is created. */
  readonly incarnation: number
  /** The number and id of this start; null if nothing is stored on disk. */
  readonly start: StartRecord | null
  /**
   * The damage found in the log at this start, if the log is rebuilt from the other servers because
   * of it.
   */
  readonly damage: StorageError | null
  /** The cluster to which the server belongs; null if there is none yet. */
  readonly record: ClusterRecord | null
  /** The backup with which the server founds a new cluster; null if there is none. */
  readonly backup: string | null
  /** Stores the record of the cluster. It is durable when this returns. */
  settle(record: ClusterRecord): void
  /** Whether `noteCluster` was called before this start. */
  readonly hasMetCluster: boolean
  /** Stores that a cluster exists which this server does not belong to yet. */
  noteCluster(): void
}

/** The options that determine how the data is opened. */
export interface DataPlan {
  readonly id: string
  /** Null if the server must have data. */
  readonly start: Start | null
  /** The configured id of the cluster; '' if there is none. */
  readonly clusterId: string
  /** Whether a damaged log is discarded and rebuilt from the other servers. */
  readonly rebuild: boolean
  readonly segmentBytes: number | null
  readonly reserveBytes: number | null
}

export interface DataParts {
  readonly clock: Clock
  readonly random: Random
  /** Computes a CRC-32. */
  readonly checksum: Checksum
  /** See {@link SegmentedLogOptions}. */
  readonly later?: (callback: () => void) => void
  /** Called when the log fails outside of a save. */
  readonly failed: (error: Error) => void
}

/**
 * Opens or creates the data in `disk`. If this fails in an unused directory, the new files are
 * removed.
 */
export function openData(disk: Disk, plan: DataPlan, parts: DataParts): MemberData {
  if (!isUnused(disk)) return openUsed(disk, plan, parts)
  requireStart(plan, disk.path)
  const before = disk.list()
  try {
    return openUsed(disk, plan, parts)
  } catch (error) {
    for (const name of disk.list()) {
      if (!before.includes(name) && !name.startsWith('lock.')) disk.remove(name)
    }
    throw error
  }
}

function openUsed(disk: Disk, plan: DataPlan, parts: DataParts): MemberData {
  const { clock, random, checksum, later, failed } = parts
  const segmentBytes = plan.segmentBytes ?? defaultSegmentBytes
  let damage: StorageError | null = null
  const log = openSegmentedLog(disk, {
    // The other members are in the log, and may change.
    identity: { serverId: plan.id, servers: [] },
    checksum,
    random: random.fork('log'),
    soon: (callback) => clock.soon(callback),
    ...(later === undefined ? {} : { later }),
    failed,
    segmentBytes,
    reserveBytes: plan.reserveBytes ?? defaultReserveSegments * segmentBytes,
    boundsTerms: true,
    rebuild: plan.rebuild,
    rebuilt: (error) => {
      damage = error
    },
  })
  let record: ClusterRecord | null
  let start: StartRecord
  try {
    record = recordOf(disk, log, plan, checksum)
    start = countStart(disk, log.logId, random.uint32(), checksum)
  } catch (error) {
    log.close()
    throw error
  }
  const backup = record?.backup ?? null
  return {
    storage: log,
    snapshots: log.snapshots,
    incarnation: incarnationOfLog(log.logId),
    start,
    damage,
    record: backup === null ? record : null,
    backup,
    settle: (settled) => writeClusterRecord(disk, log.logId, settled, checksum),
    hasMetCluster: disk.list().includes(metClusterName),
    noteCluster: () => void disk.create(metClusterName, noBytes, 0),
  }
}

function recordOf(
  disk: Disk,
  log: SegmentedLog,
  plan: DataPlan,
  checksum: Checksum,
): ClusterRecord | null {
  const record = readClusterRecord(disk, log.logId, checksum)
  if (record === null) {
    if (!log.isBlank) throw lost(`${disk.path} has a log, but no matching cluster.json`)
    requireStart(plan, disk.path)
    return null
  }
  if (record.backup !== undefined) {
    if (plan.start === 'discover') {
      const remedy = 'start once without it, to create a new cluster with the backup'
      throw new OptionError('discover', `must not be set: ${disk.path} was restored; ${remedy}`)
    }
    if (plan.start !== 'join') return record
    const remedy = `${disk.path} was restored from a backup, to create a new cluster with it`
    throw new OptionError('join', `must not be set: ${remedy}`)
  }
  if (plan.clusterId === '' || plan.clusterId === record.clusterId) return record
  throw new OptionError(
    'clusterId',
    `must be ${record.clusterId}, which ${disk.path} belongs to; it is ${plan.clusterId}`,
  )
}

function requireStart({ id, start }: DataPlan, path: string): void {
  if (start !== null) return
  throw new OptionError(
    'bootstrap',
    `or join must be given, since the data directory ${path} of server ${id} is empty: bootstrap ` +
      'creates a new cluster of the listed servers, join waits to be added to an existing one; ' +
      'a server that has lost its data must join',
  )
}

function lost(what: string): StorageError {
  const remedy = 'restore the file, or let the server join again with an empty directory'
  return new StorageError('LOST', `${what}; ${remedy}`)
}
