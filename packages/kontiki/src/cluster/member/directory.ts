/**
 * The data directory of a member while its server runs: opens the log, repairs at the start what
 * needs no other server, and replaces the log when the member is rebuilt.
 */
import { noBytes, utf8Decode, utf8Encode } from '../../base/bytes.ts'
import type { Checksum } from '../../base/crc32.ts'
import type { Random } from '../../base/random.ts'
import { releaseVersion } from '../../base/versions.ts'
import type { Clock, SnapshotStore, Storage } from '../../consensus/ports/index.ts'
import type { LogIndex, Milliseconds, Term } from '../../consensus/raft/index.ts'
import type { ReplayStorage } from '../../consensus/replica/index.ts'
import {
  type ClusterRecord,
  type CommittedEntry,
  clusterCopyName,
  clusterExistsMarkerName,
  committedName,
  copySegments,
  countStart,
  decodeIdentity,
  defaultReserveSegments,
  defaultSegmentBytes,
  divergedName,
  FileRepair,
  type InspectedLog,
  identityName,
  inspectDirectory,
  isDamage,
  isUnreadable,
  isUnusableLog,
  knownLogId,
  markLogDiscarded,
  mayBeLiveCopy,
  openSegmentedLog,
  problemOf,
  quarantineRedundant,
  quarantineSnapshots,
  readClusterRecord,
  readCommitted,
  readReplayRecords,
  readStartRecord,
  readTermBound,
  removeQuarantined,
  repairSmallFiles,
  type SegmentedLog,
  type SegmentedLogOptions,
  type SmallFiles,
  type StartRecord,
  StorageError,
  staleMarkerName,
  startRecordName,
  type TermBound,
  type TermLimit,
  termBoundAfterRebuild,
  termBoundName,
  writeCommitted,
} from '../../consensus/storage/index.ts'
import { defaultFacts, planRepair } from './repair-plan.ts'

/** The options that determine how the log is opened. */
export interface DirectoryPlan {
  readonly id: string
  /** Whether a member with damaged or outdated files gets its data from the other servers. */
  readonly rebuild: boolean
  readonly segmentBytes: number | null
  readonly reserveBytes: number | null
  /** The memory for the newest entries: see {@link SegmentedLogOptions}. */
  readonly tailBytes?: number | undefined
}

/** Two segments of entries stay in memory, so a slightly lagging follower needs no disk reads. */
const defaultTailBytes = 2 * defaultSegmentBytes

export interface DataParts {
  readonly clock: Clock
  readonly random: Random
  /** Computes a CRC-32. */
  readonly checksum: Checksum
  /** See {@link SegmentedLogOptions}. */
  readonly later?: (callback: () => void) => void
  /** Called when the log fails outside of a save. */
  readonly failed: (error: Error) => void
  /** Recreates and locks the directory if it, or its lock, was deleted. May call back at once. */
  readonly keepLock?: (done: (error: Error | null) => void) => void
}

/** A log that has replaced a damaged one. */
export interface NewLog {
  readonly storage: Storage
  readonly snapshots: SnapshotStore
  readonly start: StartRecord
}

/** A log that cannot be opened, and that the other servers of its cluster can replace. */
export interface DamagedLog {
  readonly damage: StorageError
  readonly logId: string
}

const rebuildRemedy = 'start the server with the option rebuild, to get its data from the others'

type Done = (error: Error | null) => void

export class DataDirectory {
  /** The damage that was repaired at the start, one line each. */
  readonly mended: string[] = []
  /** The unfinished writes that were truncated at the start, one line each. */
  truncated: readonly string[] = []
  /** Distinguishes this process from others that use the directory, or a copy of it. */
  readonly startId: number
  /** An entry that was committed before this start; null if none is known. */
  committed: CommittedEntry | null
  /** Checks and repairs the files; null while no log is open. */
  repair: FileRepair | null = null
  readonly #disk: SmallFiles
  readonly #plan: DirectoryPlan
  readonly #parts: DataParts
  readonly #options: SegmentedLogOptions
  #log: SegmentedLog | null = null
  #logId = ''
  /** The start count that this process has written to disk; Infinity until then. */
  #startCount = Number.POSITIVE_INFINITY
  #termLimit: TermLimit | null = null
  #isClosed = false
  /** Whether the directory was marked as stale. The marker file may not fit on a full disk. */
  #isMarkedStale = false
  /** The number of writes in progress outside of the log, and the callbacks that wait for them. */
  #changesInProgress = 0
  readonly #idleCallbacks: (() => void)[] = []
  /** The latest entry that is known to be committed. */
  #committedEntry: CommittedEntry
  #replayRecords: Uint8Array
  /** The content of the file `committed`, including a write in progress. */
  #recordedProgress = { index: 0, sequence: 0 }

  constructor(disk: SmallFiles, plan: DirectoryPlan, parts: DataParts) {
    const { clock, random, checksum, later, failed } = parts
    const segmentBytes = plan.segmentBytes ?? defaultSegmentBytes
    this.#disk = disk
    this.#plan = plan
    this.#parts = parts
    this.#options = {
      // `servers` is empty, because the members are stored in the log and may change.
      identity: { serverId: plan.id, servers: [] },
      checksum,
      random: random.fork('log'),
      soon: (callback) => clock.soon(callback),
      ...(later === undefined ? {} : { later }),
      failed,
      segmentBytes,
      reserveBytes: plan.reserveBytes ?? defaultReserveSegments * segmentBytes,
      tailBytes: plan.tailBytes ?? defaultTailBytes,
      boundsTerms: true,
      bounded: (limit) => {
        this.#termLimit = limit
      },
    }
    this.committed = readCommitted(disk, checksum)
    this.#replayRecords = readReplayRecords(disk, checksum)
    this.#committedEntry = this.committed ?? { index: 0, term: 0 }
    this.startId = random.uint32() || 1
  }

  /**
   * Opens the log at the start. Throws if it is damaged and no other server can replace it.
   * `isAlone`: the server has no port.
   */
  open(isAlone: boolean): SegmentedLog | DamagedLog {
    const { rebuild } = this.#plan
    const logId = knownLogId(this.#disk, this.#options)
    const record =
      logId === null ? null : readClusterRecord(this.#disk, logId, this.#parts.checksum)
    if (logId === null || record === null || record.backup !== undefined) return this.#open()
    this.#logId = logId
    const hasOthers = !isAlone && this.#hasHadOtherMembers(record)
    try {
      this.#requireNotStale()
      this.#repairTermBound(hasOthers)
      const open = (): SegmentedLog => (hasOthers ? this.#open() : this.#openAsSoleMember())
      return rebuild ? this.#openWithRepair(open) : open()
    } catch (error) {
      const isOfMarks =
        isDamage(error) && [termBoundName, staleMarkerName].includes(error.file ?? '')
      if (!isOfMarks && !isUnusableLog(error)) throw error
      const damage = error as StorageError
      const facts = { ...defaultFacts, rebuild, voters: hasOthers ? 'others' : 'onlySelf' } as const
      const plan = planRepair({ kind: 'log', problem: problemOf(damage) }, facts)
      if (plan !== 'stop') return { damage, logId }
      throw rebuild ? noOtherMembersError(damage) : damage
    }
  }

  /**
   * Recreates and locks the directory if it was deleted. Fails if the path now leads to the
   * directory of another server, which a repair would destroy. `done` may be called at once.
   */
  keepLock(done: Done): void {
    const foreign = this.#foreignDirectoryError()
    if (foreign !== null || this.#parts.keepLock === undefined) done(foreign)
    else this.#parts.keepLock(done)
  }

  /** Marks the directory as stale on disk, so that it stays so after a restart. */
  markStale(): void {
    this.#isMarkedStale = true
    try {
      this.#disk.create(staleMarkerName, noBytes, 0)
    } catch {
      // The flag in memory covers this process. After a restart, peers probably refuse us again.
    }
  }

  /**
   * When this release last replaced diverged state machines: `pending` if still to do, NaN if
   * never. A repair by another release does not count, because an upgrade can remove the cause.
   */
  get divergedAt(): Milliseconds | 'pending' {
    if (!this.#disk.list().includes(divergedName)) return Number.NaN
    const text = utf8Decode(this.#disk.read(divergedName)) ?? ''
    if (text === 'pending\n') return 'pending'
    return text.endsWith(` ${releaseVersion}\n`) ? Number.parseInt(text, 10) : Number.NaN
  }

  noteDivergence(at: Milliseconds | 'pending'): void {
    const bytes = utf8Encode(at === 'pending' ? 'pending\n' : `${at} ${releaseVersion}\n`)
    try {
      this.#disk.create(divergedName, bytes, bytes.length)
    } catch {
      // A full disk must not stop the repair. After a restart, the comparison finds the divergence.
    }
  }

  /** Increases the start count, and sets up the file checks. Call it once the log is accepted. */
  begin(log: SegmentedLog, startMin = 1): StartRecord {
    const start = countStart(this.#disk, log.logId, this.startId, this.#parts.checksum, startMin)
    this.#startCount = start.start
    this.#disk.remember()
    this.#log = log
    this.truncated = log.notes
    this.#logId = log.logId
    this.repair = new FileRepair(this.#disk, log, this.#parts.checksum)
    return start
  }

  /**
   * Quarantines the log, and opens an empty one with a rebuild term of at least `termMin`. `done`
   * may be called at once. It is not called if the directory is closed meanwhile.
   */
  rebuild(termMin: Term, done: (result: NewLog | Error) => void): void {
    this.#withClosedLog(done, () => {
      const before = this.#termBound()
      // Without `terms.json`, exceed the log's own term: an earlier rebuild may have raised it.
      const saved = before === null ? this.#readableLog()?.currentTerm : 0
      const bound = termBoundAfterRebuild(before, Math.max(termMin, (saved ?? 0) + 1))
      markLogDiscarded(this.#disk, this.#logId, bound, this.#parts.checksum)
      // A stale directory's snapshot may hold entries that only this server, as sole voter, had.
      if (this.isStale) quarantineSnapshots(this.#disk)
      this.#unmarkStale()
      const log = this.#open()
      return { storage: log, snapshots: log.snapshots, start: this.#recordNewStart(log, bound) }
    })
  }

  /** Closes the log, and opens it again as a start does. `done` is called as by `rebuild`. */
  reopen(done: (result: NewLog | DamagedLog | Error) => void): void {
    this.#withClosedLog(done, () => {
      const log = this.open(false)
      if ('damage' in log) return log
      return { storage: log, snapshots: log.snapshots, start: this.begin(log) }
    })
  }

  /** Whether the log has found the disk full. */
  get isFull(): boolean {
    return this.#log?.space.isFull === true
  }

  /** Deletes the segments and snapshots that a repair has quarantined. */
  removeQuarantined(): void {
    removeQuarantined(this.#disk)
  }

  /**
   * Records that the open log is intact, but stale: it is an old copy that lacks later saves. No
   * save may be in progress. Returns the new rebuild term, which is at least `termMin`.
   */
  markOutdated(termMin: Term): { readonly rebuildTerm: Term; readonly start: StartRecord } {
    this.repairSmallFiles()
    const limit = this.#termLimit as TermLimit
    const bound = termBoundAfterRebuild(limit.bound, termMin)
    limit.replace(bound)
    const start = this.#recordNewStart(this.#log as SegmentedLog, bound)
    return { rebuildTerm: bound.rebuildTerm, start }
  }

  /**
   * Completes `markOutdated` if the log has saved the rebuild term, and returns whether it has.
   * Before that, a log without the marker would look complete if `terms.json` were lost.
   */
  tryUnmarkStale(durableTerm: Term): boolean {
    if (durableTerm < (this.#termLimit as TermLimit).bound.rebuildTerm) return false
    this.#unmarkStale()
    return true
  }

  /** The snapshots of the open log; null if no log is open. */
  get snapshots(): SnapshotStore | null {
    return this.#log?.snapshots ?? null
  }

  /**
   * Records in the background how far the log is durable, unless a write is in progress. `entry`
   * is committed; null if no new entry is known to be.
   */
  recordProgress(entry: CommittedEntry | null): void {
    this.#committedEntry = entry ?? this.#committedEntry
    if (this.#log !== null && this.#changesInProgress === 0) this.#writeProgress(this.#log)
  }

  get replayStorage(): ReplayStorage {
    const store = (records: Uint8Array): void => {
      this.#replayRecords = records
      this.#recordedProgress = { index: 0, sequence: 0 }
      this.#whenIdle(() => this.recordProgress(null))
    }
    return { stored: this.#replayRecords, store }
  }

  /** Copies the segments with the entries from `from` on. Returns the copies' paths. */
  copyEntries(from: LogIndex, term: Term): string {
    const kept = this.#log?.extent.kept ?? []
    return `${this.#disk.path}/${copySegments(this.#disk, kept, from, term)}*`
  }

  /** Closes the open log, if there is one. `done` may be called at once. */
  close(done: Done): void {
    this.#isClosed = true
    this.#closeLog(done)
  }

  #withClosedLog<Result>(done: (result: Result | Error) => void, open: () => Result): void {
    const attempt = (): Result | Error => {
      try {
        this.repairSmallFiles()
        return open()
      } catch (error) {
        return error as Error
      }
    }
    this.#closeLog(() => {
      if (!this.#isClosed) done(attempt())
    })
  }

  #writeProgress({ extent: { sequence, active } }: SegmentedLog): void {
    const progress = { ...this.#committedEntry, sequence, salt: active.salt }
    const isKnown =
      progress.index === this.#recordedProgress.index &&
      sequence === this.#recordedProgress.sequence
    if (isKnown || sequence === 1 || this.#foreignDirectoryError() !== null) return
    this.#recordedProgress = progress
    const writer = { segment: active.number, isClosed: this.#isClosed }
    writeCommitted(
      this.#disk,
      { ...progress, ...writer, replayRecords: this.#replayRecords },
      this.#parts.checksum,
      this.#trackChange(),
    )
  }

  #whenIdle(then: () => void): void {
    if (this.#changesInProgress === 0) then()
    else this.#idleCallbacks.push(then)
  }

  /** Marks a write to the directory as in progress, until the returned function is called. */
  #trackChange(): () => void {
    this.#changesInProgress += 1
    return () => {
      if (--this.#changesInProgress > 0) return
      // Run the newest callback first: it may begin a write for which the others must wait.
      for (const then of this.#idleCallbacks.splice(0).reverse()) this.#whenIdle(then)
    }
  }

  #closeLog(done: Done): void {
    const log = this.#log
    this.repair?.close()
    this.repair = null
    this.#log = null
    if (log === null) {
      this.#whenIdle(() => done(null))
      return
    }
    const ended = this.#trackChange()
    log.close((error) => {
      this.#whenIdle(() => {
        // Force a rewrite of `committed`, which may have been deleted since its last write.
        this.#recordedProgress = { index: 0, sequence: 0 }
        if (error === null) this.#writeProgress(log)
        this.#whenIdle(() => done(error))
      })
      ended()
    })
  }

  /**
   * Records a new start, with a start count of at least the rebuild term. Peers refuse a start
   * count that they have already seen, and a stale directory's own count is too low.
   */
  #recordNewStart(log: SegmentedLog, { rebuildTerm }: TermBound): StartRecord {
    if (log !== this.#log) return this.begin(log, rebuildTerm)
    return countStart(this.#disk, log.logId, this.startId, this.#parts.checksum, rebuildTerm)
  }

  /** Rewrites damaged small files. Call it before a repair, when the background check is paused. */
  repairSmallFiles(): void {
    const foreign = this.#foreignDirectoryError()
    if (foreign !== null) throw foreign
    for (const name of this.#disk.damaged()) this.#disk.rewrite(name)
    repairSmallFiles(this.#disk, this.#parts.checksum)
  }

  /** Returns an error if another directory or process has replaced this one; otherwise null. */
  #foreignDirectoryError(): StorageError | null {
    const { path } = this.#disk
    try {
      const { logId } = decodeIdentity(path, this.#disk.read(identityName), this.#parts.checksum)
      if (logId === this.#logId) return this.#otherProcessError()
    } catch {
      return null
    }
    const problem = `${path} was replaced by another data directory while the server ran`
    const remedy = 'put its own directory back, and start it again'
    return new StorageError('IDENTITY_MISMATCH', `${problem}; ${remedy}`, identityName)
  }

  /** Returns an error if another process has opened the directory despite the lock; else null. */
  #otherProcessError(): StorageError | null {
    const found = readStartRecord(this.#disk, this.#logId, this.#parts.checksum)
    if (found === null || found.start < this.#startCount) return null
    if (found.startId === 0 || found.startId === this.startId) return null
    const problem = `another process has started with ${this.#disk.path} while the server ran`
    return new StorageError('IDENTITY_MISMATCH', `${problem}; run only one of them`)
  }

  #readableLog(): InspectedLog | null {
    return inspectDirectory(this.#disk, this.#parts.checksum).log.value
  }

  get isStale(): boolean {
    return this.#isMarkedStale || this.#disk.list().includes(staleMarkerName)
  }

  #unmarkStale(): void {
    this.#isMarkedStale = false
    if (this.isStale) this.#disk.remove(staleMarkerName)
  }

  #requireNotStale(): void {
    if (!this.isStale) return
    const problem = `${this.#disk.path}/${staleMarkerName} marks the data directory as stale`
    throw new StorageError('LOST', `${problem}; ${rebuildRemedy}`, staleMarkerName)
  }

  #open(): SegmentedLog {
    return openSegmentedLog(this.#disk, this.#options)
  }

  /** Opens a sole member's log. Tolerates missing last writes in a copy of a running server. */
  #openAsSoleMember(): SegmentedLog {
    try {
      return this.#open()
    } catch (error) {
      if (!isDamage(error) || !error.lacksLastWrites) throw error
      if (!mayBeLiveCopy(this.#disk, error.file ?? '', this.#parts.checksum)) throw error
      this.#disk.remove(committedName)
      this.committed = null
      this.#committedEntry = { index: 0, term: 0 }
      this.mended.push(
        `${problemOf(error)}; the server starts without its last writes; that is normal for a ` +
          'copy that was made while the server ran; otherwise, check the disk',
      )
      return this.#open()
    }
  }

  #openWithRepair(open: () => SegmentedLog): SegmentedLog {
    try {
      return open()
    } catch (error) {
      if (!isUnusableLog(error)) throw error
      if (!quarantineRedundant(this.#disk, this.#logId, this.#parts.checksum)) throw error
      this.mended.push(
        `${problemOf(error)}; it was quarantined, since other files hold all entries`,
      )
      return this.#open()
    }
  }

  /** Whether the cluster ever had other members. A sole initial member records that in a file. */
  #hasHadOtherMembers({ founders }: ClusterRecord): boolean {
    return (
      founders?.length !== 1 || this.isStale || this.#disk.list().includes(clusterExistsMarkerName)
    )
  }

  /** Returns the content of `terms.json`; null if the file is damaged or missing. */
  #termBound(): TermBound | null {
    try {
      return readTermBound(this.#disk, this.#logId, this.#parts.checksum)
    } catch (error) {
      if (isDamage(error) || isUnreadable(error)) return null
      throw error
    }
  }

  /**
   * Prepares the rewrite of a lost `terms.json`. That file also shows whether the log is being
   * rebuilt. So with other members, this throws unless the log ends with an entry of its current
   * term, which proves that no rebuild is in progress.
   */
  #repairTermBound(hasOthers: boolean): void {
    const disk = this.#disk
    const names = disk.list()
    const exists = names.includes(termBoundName)
    // Expect `terms.json` only beside these files: early releases and commands write none of them.
    const hadBound = exists || names.includes(startRecordName) || names.includes(clusterCopyName)
    // Without `rebuild`, a damaged file stays, and opening the log fails.
    if (!hadBound || (exists && !this.#plan.rebuild) || this.#termBound() !== null) return
    const problem = `${disk.path}/${termBoundName} is ${exists ? 'damaged' : 'missing'}`
    const log = this.#readableLog()
    const isComplete = log !== null && !log.isBlank && log.lastTerm === log.currentTerm
    if (hasOthers && !isComplete) {
      throw new StorageError('LOST', `${problem}; ${rebuildRemedy}`, termBoundName)
    }
    if (exists && log !== null) disk.remove(termBoundName)
    this.mended.push(`${problem}; it was written again`)
  }
}

function noOtherMembersError(error: StorageError): StorageError {
  const lastResort = error.lacksLastWrites
    ? `; to start without the last writes, delete the file ${committedName}`
    : ''
  const remedy =
    'nothing was changed; this server has no other members to get its data from: put an exact ' +
    `copy of the file back, or restore a backup (kontiki restore)${lastResort}`
  const { code, file, offset } = error
  return new StorageError(code, `${problemOf(error)}; ${remedy}`, file, offset, { cause: error })
}
