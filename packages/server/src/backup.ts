/** `kontiki backup` copies a running cluster, and `kontiki restore` creates a new one from it. */
import { createHash } from 'node:crypto'
import { readSync } from 'node:fs'
import { type FileHandle, open, rename, rm, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { Command, Option } from 'commander'
import { type Admin, openAdmin } from 'kontiki'
import {
  type BackupHeader,
  backupFormat,
  backupHashBytes,
  backupUnit,
  paddingAfter,
} from 'kontiki/internal/library/backup.js'
import { markStore } from 'kontiki/internal/library/open-store.js'
import { emptyConfiguration, encodeConfiguration } from 'kontiki/internal/raft'
import { addressList, serverName, serversOption } from './arguments.ts'
import { bumpRevisionOption, withBumpedRevision } from './bump-revision.ts'
import { createDirectory, saveSnapshot } from './new-directory.ts'
import { complain, systemReason } from './program.ts'
import { sizeText } from './terminal.ts'
import { interruption } from './waiting.ts'

export function backupCommand(): Command {
  return new Command('backup')
    .description(
      'Writes a consistent copy of a running cluster to a file. It contains every change that ' +
        'was completed before. `kontiki restore` creates a new cluster from it.',
    )
    .argument('<file>', 'the file to write; an existing one is replaced when the copy is complete')
    .addOption(serversOption().makeOptionMandatory())
    .action((file: string, { servers }: { servers: string }) => backup(file, addressList(servers)))
}

async function backup(file: string, servers: readonly string[]): Promise<void> {
  const signal = interruption()
  const admin = openAdmin({ servers })
  try {
    const bytes = await writeBackup(file, admin, signal)
    process.stdout.write(`${file}: ${sizeText(bytes)}\n`)
  } catch (error) {
    signal.throwIfAborted()
    throw error
  } finally {
    await admin.close()
  }
}

/** Interval between two lines of progress. Most backups are complete before the first. */
const progressMs = 2000

/** Returns the size of the file. It gets its name when everything is on the disk. */
async function writeBackup(file: string, admin: Admin, signal: AbortSignal): Promise<number> {
  const partial = `${file}.part`
  let shownAt = performance.now()
  const onProgress = (bytes: number, total: number): void => {
    if (performance.now() < shownAt + progressMs) return
    shownAt = performance.now()
    complain('kontiki backup', `${sizeText(bytes)} of ${sizeText(total)}`)
  }
  const output = await writing(file, () => open(partial, 'w', 0o600))
  let size = 0
  try {
    try {
      for await (const part of admin.backup({ signal, onProgress })) {
        await writing(file, () => output.writeFile(part))
        size += part.length
      }
      await writing(file, () => output.sync())
    } finally {
      await output.close()
    }
    await writing(file, () => rename(partial, file))
  } catch (error) {
    await rm(partial, { force: true })
    throw error
  }
  await syncDirectory(dirname(file))
  return size
}

async function writing<Result>(file: string, action: () => Promise<Result>): Promise<Result> {
  try {
    return await action()
  } catch (error) {
    throw new Error(`cannot write ${file}: ${systemReason(error)}`)
  }
}

/** Makes the new name of a file durable. */
async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path)
  try {
    await directory.sync()
  } finally {
    await directory.close()
  }
}

interface RestoreGiven {
  readonly id: string
  readonly dataDir: string
  readonly bumpRevision: number
}

export function restoreCommand(): Command {
  return new Command('restore')
    .description(
      'Creates a data directory from a backup. Run it once for each server of the new cluster, ' +
        'with the same file. Then start the servers together: they create a cluster with the ' +
        'data. Their number, names and addresses can differ from those of the old cluster.',
    )
    .argument('<file>', 'a file that `kontiki backup` has written')
    .addOption(
      new Option('--id <name>', 'name of the server that will use the directory')
        .argParser(serverName)
        .makeOptionMandatory(),
    )
    .addOption(new Option('--data-dir <dir>', 'the directory to create').makeOptionMandatory())
    .addOption(bumpRevisionOption())
    .action((file: string, given: RestoreGiven) => restore(file, given))
}

async function restore(file: string, given: RestoreGiven): Promise<void> {
  const { id, dataDir } = given
  const input = await reading(file, () => open(file))
  try {
    const found = await checkBackup(file, input)
    const { clusterId, createdAt, size } = found.header
    await writeDirectory(file, input, found, given)
    const lines = [
      `${dataDir} is server ${id} with the data of cluster ${clusterId} from ${createdAt} ` +
        `(${sizeText(size)}).`,
      'Restore the same file for each server of the new cluster. Then start all of them:',
      `  kontiki serve --id ${id} --servers ${id}=<host:port>,... --data-dir ${dataDir}`,
    ]
    process.stdout.write(`${lines.join('\n')}\n`)
  } finally {
    await input.close()
  }
}

async function reading<Result>(file: string, action: () => Promise<Result>): Promise<Result> {
  try {
    return await action()
  } catch (error) {
    throw new Error(`cannot read ${file}: ${systemReason(error)}`)
  }
}

interface CheckedBackup {
  readonly header: BackupHeader
  /** Position of the snapshot in the file. */
  readonly start: number
  /** The beginning of its SHA-256. Servers with different backups cannot create a cluster. */
  readonly hash: string
}

/** Longer than any header. */
const headerBytesMax = 16 * backupUnit

const readBytes = 1024 * 1024

/** Reads the whole file, and throws if it is not a complete and correct backup. */
async function checkBackup(file: string, input: FileHandle): Promise<CheckedBackup> {
  const { size: fileSize } = await reading(file, () => stat(file))
  const beginning = await readAt(file, input, 0, Math.min(fileSize, headerBytesMax))
  const start = beginning.indexOf('\n') + 1
  const header = headerIn(beginning.subarray(0, start))
  if (header === null) throw new Error(`${file} is not a backup of kontiki`)
  const hashedBytes = start + header.size + paddingAfter(header.size)
  const expected = hashedBytes + backupHashBytes
  if (fileSize !== expected) {
    throw new Error(`${file} is damaged: it has ${fileSize} bytes instead of ${expected}`)
  }
  const hash = createHash('sha256')
  for (let at = 0; at < hashedBytes; at += readBytes) {
    hash.update(await readAt(file, input, at, Math.min(readBytes, hashedBytes - at)))
  }
  const digest = hash.digest()
  if (!digest.equals(await readAt(file, input, hashedBytes, backupHashBytes))) {
    throw new Error(`${file} is damaged: its checksum is wrong`)
  }
  return { header, start, hash: digest.toString('hex').slice(0, 16) }
}

function headerIn(line: Buffer): BackupHeader | null {
  try {
    const header = JSON.parse(line.toString()) as Partial<BackupHeader> | null
    return header?.format === backupFormat ? (header as BackupHeader) : null
  } catch {
    return null
  }
}

async function readAt(
  file: string,
  input: FileHandle,
  position: number,
  length: number,
): Promise<Buffer> {
  const buffer = Buffer.alloc(length)
  for (let filled = 0; filled < length; ) {
    const rest = length - filled
    const { bytesRead } = await reading(file, () => {
      return input.read(buffer, filled, rest, position + filled)
    })
    if (bytesRead === 0) throw new Error(`${file} became shorter while it was read`)
    filled += bytesRead
  }
  return buffer
}

/**
 * The log of the new cluster continues so far behind the backup that no entry gets an index that
 * the old cluster has used. Clients of the old cluster could otherwise use the sessions of others,
 * and fencing tokens would be repeated.
 */
const skippedEntries = 1e12

async function writeDirectory(
  file: string,
  input: FileHandle,
  { header, start, hash }: CheckedBackup,
  { id, dataDir, bumpRevision }: RestoreGiven,
): Promise<void> {
  const { lastIndex, lastTerm, size, isStore } = header
  const point = {
    lastIndex: lastIndex + skippedEntries,
    lastTerm,
    // The servers that are started with the directories become the members.
    configuration: encodeConfiguration(emptyConfiguration),
  }
  function* content(): Generator<Uint8Array> {
    for (let at = 0; at < size; ) {
      const buffer = Buffer.alloc(Math.min(readBytes, size - at))
      const length = readSync(input.fd, buffer, { position: start + at })
      if (length === 0) throw new Error(`${file} became shorter while it was read`)
      yield buffer.subarray(0, length)
      at += length
    }
  }
  const bump = isStore ? bumpRevision : 0
  await createDirectory({ flag: '--data-dir', path: dataDir, serverId: id }, async (log) => {
    const state = { currentTerm: lastTerm, votedFor: null, truncateFrom: null }
    await saveSnapshot(log, state, point, withBumpedRevision(content(), bump))
    // Servers with different revisions must not create a cluster either.
    return { clusterId: '', founders: null, backup: bump === 0 ? hash : `${hash}+${bump}` }
  })
  if (isStore) markStore(dataDir)
}
