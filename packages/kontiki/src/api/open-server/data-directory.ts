/**
 * Storage of the log and of the cluster's identity: a directory that is locked while the server
 * runs, or memory.
 */
import { randomBytes } from 'node:crypto'
import { utf8Decode, utf8Encode } from '../../base/bytes.ts'
import {
  closeToOthers,
  DirectoryError,
  type DirectoryLock,
  directoryProblem,
  later,
  lockDirectory,
  type NodeDisk,
  requireComplete,
} from '../../cluster/disk/index.ts'
import { type DataParts, type MemberData, openData } from '../../cluster/member/index.ts'
import type { Clock, Disk } from '../../consensus/ports/index.ts'
import {
  copyNames,
  incarnationOfLog,
  isDamage,
  MemoryStorage,
  requireReadableCopy,
  restoreFromCopy,
  StorageError,
} from '../../consensus/storage/index.ts'
import { makeRandom } from '../runtime/index.ts'
import { crc32, warnOnce } from '../settings/index.ts'
import type { MachineRecord } from './machine-record.ts'
import type { ServerPlan } from './options.ts'
import { ProgressDisk } from './progress-disk.ts'

export interface Data extends MemberData {
  readonly machine: MachineRecord
  /** Completes pending writes, closes the files and releases the directory. */
  close(): Promise<void>
}

/** A locked directory whose files have not been read yet, or memory. */
interface LockedStorage {
  /** Opens the log. Before it throws, it removes what it has created in an unused directory. */
  open(clock: Clock, failed: (error: Error) => void): Data
  /** Unlocks the directory without opening it, and removes it if this start has created it. */
  release(): void
  /** The lock on the data directory; null for storage in memory. */
  readonly lock: DirectoryLock | null
}

/** Locks the data directory. Rejects with a one-line error if that is impossible. */
export async function lockDataDirectory(
  plan: ServerPlan,
  machine: MachineRecord,
  isShared: boolean,
  signal?: AbortSignal,
): Promise<LockedStorage> {
  const { dataDir } = plan
  if (dataDir === null) {
    return { open: (clock) => openMemory(clock, machine), release: () => {}, lock: null }
  }
  const { disk, lock } = await createAndLockDirectory(dataDir, isShared, signal)
  disk.guardWith(lock)
  const open: LockedStorage['open'] = (clock, failed) => {
    requireComplete(dataDir)
    lock.onRevoked = failed
    if (!closeToOthers(dataDir) && !plan.insecure) throw exposedError(dataDir)
    const keepLock = createLockKeeper(disk, lock)
    const parts = { clock, random: makeRandom(), checksum: crc32, later, failed, keepLock }
    const data = openData(disk, plan, parts, (files, mended) => {
      if (plan.rebuild) repairMachineRecord(files, machine, mended)
      else machine.check(files)
    })
    ignoreInGit(disk)
    const close = (): Promise<void> => closeStorage(data).finally(() => lock.release())
    return { ...data, machine, close }
  }
  const release = (): void => {
    lock.release()
    disk.removeCreatedDirectories()
  }
  return { open, release, lock }
}

function exposedError(path: string): DirectoryError {
  const problem = `every user of this host can read the data directory ${path}`
  const remedy =
    `run chmod -R o= ${path} as its owner, or mount it with such modes; ` +
    'if you trust all users, set insecure'
  return new DirectoryError('UNUSABLE', `${problem}; ${remedy}`, null)
}

/** Returns the function that recreates and locks a deleted directory. */
function createLockKeeper(disk: NodeDisk, lock: DirectoryLock): NonNullable<DataParts['keepLock']> {
  const renew = async (): Promise<void> => {
    disk.recreateDirectory()
    await lock.renew()
    ignoreInGit(disk)
  }
  return (done) => {
    if (!lock.isLost) return done(lock.problem())
    const failed = (cause: Error): void => {
      const problem = `the data directory ${disk.path} was deleted, and cannot be made again`
      const text = `${problem}: ${cause.message}`
      done(lock.problem() ?? new StorageError('LOST', text, null, null, { cause }))
    }
    renew().then(() => done(null), failed)
  }
}

/** Checks the file `machine`, and restores it from its copy if it is missing or damaged. */
function repairMachineRecord(disk: Disk, machine: MachineRecord, mended: string[]): void {
  const names = disk.list()
  const copy = copyNames.get('machine') as string
  const restore = (problem: string): void => {
    restoreFromCopy(disk, 'machine')
    mended.push(`${disk.path}/machine is ${problem}; it was restored from its copy`)
  }
  const hasCopy = names.includes(copy)
  // Restore a missing file only if the store joined a migrated cluster: its data cannot show that.
  if (hasCopy && !names.includes('machine')) {
    requireReadableCopy(disk, 'machine')
    if (utf8Decode(disk.read(copy))?.startsWith('store, joined')) restore('missing')
  }
  try {
    machine.check(disk)
  } catch (error) {
    if (!hasCopy || !isDamage(error) || error.file !== 'machine') throw error
    requireReadableCopy(disk, 'machine')
    restore('damaged')
    machine.check(disk)
  }
}

/** Writes a .gitignore, because a Git checkout of the data directory would clone the member. */
function ignoreInGit(disk: Disk): void {
  const bytes = utf8Encode('*\n')
  try {
    // Skip this in a project's own folder, where it would make Git ignore the project's files.
    const isTaken = disk
      .list()
      .some((name) => ['.gitignore', '.git', 'package.json'].includes(name))
    if (!isTaken) disk.create('.gitignore', bytes, bytes.length)
  } catch {
    // The server also works without a .gitignore.
  }
}

async function createAndLockDirectory(
  path: string,
  isShared: boolean,
  signal?: AbortSignal,
): Promise<{ disk: NodeDisk; lock: DirectoryLock }> {
  let disk: NodeDisk
  try {
    disk = new ProgressDisk(path)
  } catch (error) {
    throw directoryProblem(path, error)
  }
  // No server exists yet that could emit a warning.
  const onWait = (text: string): void => warnOnce('KONTIKI_DIRECTORY_LOCKED', text)
  try {
    return { disk, lock: await lockDirectory(path, { isShared, signal, onWait }) }
  } catch (error) {
    // Remove a directory that was just created, unless another process is about to use it.
    if ((error as DirectoryError).code !== 'LOCKED') disk.removeCreatedDirectories()
    signal?.throwIfAborted()
    throw error instanceof DirectoryError ? error : directoryProblem(path, error)
  }
}

function openMemory(clock: Clock, machine: MachineRecord): Data {
  const storage = new MemoryStorage((callback) => clock.soon(callback))
  const closing: Pick<Data, 'closeStorage'> = { closeStorage: (done) => storage.close(done) }
  return {
    storage,
    snapshots: storage.snapshots,
    incarnation: incarnationOfLog(randomBytes(8).toString('hex')),
    start: null,
    damage: null,
    machine,
    record: null,
    backup: null,
    settle: () => {},
    hasMetCluster: false,
    noteCluster: () => {},
    ...closing,
    close: () => closeStorage(closing),
  }
}

function closeStorage(data: Pick<Data, 'closeStorage'>): Promise<void> {
  return new Promise((resolve, reject) => {
    data.closeStorage((error) => {
      if (error === null) resolve()
      else reject(error)
    })
  })
}
