/**
 * Storage of the log and of the cluster's identity: a directory that is locked while the server
 * runs, or memory.
 */
import { randomBytes } from 'node:crypto'
import { crc32 } from 'node:zlib'
import {
  DirectoryError,
  type DirectoryLock,
  directoryProblem,
  exposureOf,
  later,
  lockDirectory,
  NodeDisk,
} from '../disk/index.ts'
import { type MemberData, openData } from '../member/index.ts'
import type { Clock, Storage } from '../ports/index.ts'
import { incarnationOfLog, MemoryStorage } from '../storage/index.ts'
import type { MachineRecord } from './machine-record.ts'
import { makeRandom, type ServerPlan } from './options.ts'

export interface Data extends MemberData {
  readonly machine: MachineRecord
  /** A warning that other users can read the directory, with the remedy; null if they cannot. */
  readonly exposure: string | null
  /** Completes pending writes, closes the files and releases the directory. */
  close(): Promise<void>
}

/** A locked directory whose files have not been read yet, or memory. */
interface Place {
  /**
   * Opens the log. If it throws, it first removes the files that it created in an unused directory.
   */
  open(clock: Clock, failed: (error: Error) => void): Data
  /** Releases the directory without opening it, and restores its former state. */
  release(): void
  /** Null for memory. */
  readonly lock: DirectoryLock | null
}

/** Locks the data directory. Rejects with a one-line error if that is impossible. */
export async function takePlace(
  plan: ServerPlan,
  machine: MachineRecord,
  isShared: boolean,
): Promise<Place> {
  const { dataDir } = plan
  if (dataDir === null) {
    return { open: (clock) => openMemory(clock, machine), release: () => {}, lock: null }
  }
  const { disk, lock } = await takeDirectory(dataDir, isShared)
  const open: Place['open'] = (clock, failed) => {
    const exposure = exposureOf(dataDir)
    machine.check(disk)
    const data = openData(disk, plan, {
      clock,
      random: makeRandom(),
      checksum: crc32,
      later,
      failed,
    })
    const close = (): Promise<void> => closeStorage(data.storage).finally(() => lock.release())
    return { ...data, machine, exposure, close }
  }
  const release = (): void => {
    lock.release()
    disk.unmake()
  }
  return { open, release, lock }
}

async function takeDirectory(
  path: string,
  isShared: boolean,
): Promise<{ disk: NodeDisk; lock: DirectoryLock }> {
  let disk: NodeDisk
  try {
    disk = new NodeDisk(path)
  } catch (error) {
    throw directoryProblem(path, error)
  }
  try {
    return { disk, lock: await lockDirectory(path, { isShared }) }
  } catch (error) {
    // Another process may be about to lock the new directory.
    if ((error as DirectoryError).code !== 'LOCKED') disk.unmake()
    throw error instanceof DirectoryError ? error : directoryProblem(path, error)
  }
}

function openMemory(clock: Clock, machine: MachineRecord): Data {
  const storage = new MemoryStorage((callback) => clock.soon(callback))
  return {
    storage,
    snapshots: storage.snapshots,
    incarnation: incarnationOfLog(randomBytes(8).toString('hex')),
    start: null,
    damage: null,
    machine,
    exposure: null,
    record: null,
    backup: null,
    settle: () => {},
    hasMetCluster: false,
    noteCluster: () => {},
    close: () => closeStorage(storage),
  }
}

function closeStorage(storage: Storage): Promise<void> {
  return new Promise((resolve, reject) => {
    storage.close((error) => {
      if (error === null) resolve()
      else reject(error)
    })
  })
}
