/** Gets a private copy of a database's file, from a cluster or from a backup. */
import { createHash } from 'node:crypto'
import { createReadStream, statfsSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { revision2 } from '@kontiki/sqlite/internal'
import { openAdmin } from 'kontiki'
import {
  backupHashBytes,
  damaged,
  type ReadableFile,
} from 'kontiki/internal/api/open-client/index.js'
import { sizeText } from 'kontiki/internal/base/space.js'
import { diskFeature } from 'kontiki/internal/consensus/state-machine/index.js'
import { accessSettings, addressList, type ClusterFlags } from '../cli/arguments.ts'
import { isSqliteFile } from './backup-databases.ts'
import { openBackupFile, readBackup } from './backup-file.ts'
import { diskSections } from './disk-sections.ts'

export interface ExportSource extends ClusterFlags {
  /** The name of the database. Default: the only one. */
  readonly machine?: string | undefined
  /** A backup to read instead of the cluster. */
  readonly fromBackup?: string
}

/** What the steps of an export share. */
export interface ExportRun {
  /** The folder for temporary files. */
  readonly folder: string
  readonly signal: AbortSignal
  /** The size of the backup; 0 until it is known. */
  backupBytes: number
  /** Describes the running step. */
  progress: () => string
}

/** At most two copies exist at a time: the backup, the unpacked file, or the compact one. */
export const copiesMax = 2

/** Resolves with the path of the copy, which is in the run's folder. */
export async function copyDatabase(source: ExportSource, run: ExportRun): Promise<string> {
  const { fromBackup, machine } = source
  const downloaded = join(run.folder, 'backup')
  if (fromBackup === undefined) await download(source, downloaded, run)
  const file = openBackupFile(fromBackup ?? downloaded)
  try {
    const backup = readBackup(file)
    if (backup === null) throw new Error(`${file.name} is not a file of kontiki backup`)
    // The parts of a download have been checked as they arrived.
    if (fromBackup !== undefined) {
      requireSpace(run, file.size)
      await verifyChecksum(file, run)
    }
    return await unpack(backup.content(), machine, run)
  } finally {
    file.close()
    await rm(downloaded, { force: true })
  }
}

async function download(flags: ClusterFlags, path: string, run: ExportRun): Promise<void> {
  const admin = openAdmin({ servers: addressList(flags.servers), ...accessSettings(flags) })
  const onProgress = (bytes: number, totalBytes: number): void => {
    if (run.backupBytes === 0) requireSpace(run, totalBytes)
    run.progress = () => `downloading: ${sizeText(bytes)} of ${sizeText(totalBytes)}`
  }
  run.progress = () => 'waiting for a server to copy its database'
  try {
    await writeFile(path, admin.backup({ signal: run.signal, onProgress }))
  } finally {
    await admin.close()
  }
}

/** Throws before the export fills its disk, which in a container also holds the member's log. */
function requireSpace(run: ExportRun, backupBytes: number): void {
  run.backupBytes = backupBytes
  const { blocks, bavail, bsize } = statfsSync(run.folder)
  // Some file systems report a size of 0.
  if (blocks === 0 || bavail * bsize >= copiesMax * backupBytes) return
  throw Object.assign(new Error('the disk has no space'), { code: 'ENOSPC' })
}

/** Unlike `checkedDigest`, this lets a signal end the command meanwhile. */
async function verifyChecksum(file: ReadableFile, run: ExportRun): Promise<void> {
  const end = file.size - backupHashBytes
  const input = createReadStream(file.name, { end: end - 1, signal: run.signal })
  run.progress = () => `checking: ${sizeText(input.bytesRead)} of ${sizeText(file.size)}`
  const hash = createHash('sha256')
  for await (const part of input) hash.update(part)
  if (hash.digest().equals(file.read(end, backupHashBytes))) return
  throw damaged(file, 'its checksum is wrong')
}

async function unpack(
  content: Iterable<Uint8Array>,
  machine: string | undefined,
  run: ExportRun,
): Promise<string> {
  run.progress = () => 'unpacking the database'
  const paths = new Map<string, string>()
  for (const { name, features, mark, chunks } of diskSections(content)) {
    if (machine !== undefined && name !== machine) continue
    const path = join(run.folder, `copy-${paths.size}`)
    await writeFile(path, chunks, { signal: run.signal })
    // A database that has applied no command may have no file yet.
    const isUnused = mark.index === 0 && features.includes(`${diskFeature}.${revision2}`)
    if (isUnused || (await isSqliteFile(path))) paths.set(name, path)
  }
  const [only, ...others] = paths.values()
  if (others.length > 0) {
    throw new Error(`choose a database with --machine: ${[...paths.keys()].join(', ')}`)
  }
  if (only !== undefined) return only
  throw new Error(
    `there is no database${machine === undefined ? '' : ` named ${machine}`} to export`,
  )
}
