/** Opens a backup, and reads its header. */
import { closeSync, fstatSync, openSync, readSync, statSync } from 'node:fs'
import {
  type BackupHeader,
  backupFormat,
  backupHashBytes,
  backupUnit,
  damaged,
  paddingAfter,
  partsOf,
  type ReadableFile,
} from 'kontiki/internal/api/open-client/index.js'
import { systemReason } from '../cli/errors.ts'

function withReadError<Result>(file: string, action: () => Result): Result {
  try {
    return action()
  } catch (error) {
    throw new Error(`cannot read ${file}: ${systemReason(error)}`)
  }
}

export function openBackupFile(name: string): ReadableFile & { close(): void } {
  // The file is read more than once, which a pipe does not allow.
  if (!withReadError(name, () => statSync(name)).isFile()) {
    throw new Error(`${name} is not a regular file; save the backup in one, and restore that`)
  }
  const descriptor = withReadError(name, () => openSync(name, 'r'))
  const read = (position: number, length: number): Buffer => {
    const buffer = Buffer.alloc(length)
    for (let filled = 0; filled < length; ) {
      const rest = length - filled
      const bytes = withReadError(name, () =>
        readSync(descriptor, buffer, filled, rest, position + filled),
      )
      if (bytes === 0) throw new Error(`${name} became shorter while it was read`)
      filled += bytes
    }
    return buffer
  }
  return {
    name,
    size: withReadError(name, () => fstatSync(descriptor).size),
    read,
    close: () => closeSync(descriptor),
  }
}

/** Upper bound on the size of a backup's header. */
const headerBytesMax = 16 * backupUnit

interface Backup {
  readonly header: BackupHeader
  /** Reads the snapshot. */
  readonly content: () => Iterable<Uint8Array>
}

/** Returns null if the file is no backup of Kontiki. Checks its size, but not its checksum. */
export function readBackup(file: ReadableFile): Backup | null {
  const line = firstLineOf(file)
  const start = line.length
  const header = parseHeader(line)
  if (header === null) return null
  const expected = start + header.size + paddingAfter(header.size) + backupHashBytes
  if (file.size !== expected)
    throw damaged(file, `it has ${file.size} bytes instead of ${expected}`)
  return { header, content: () => partsOf(file, start, start + header.size) }
}

/** Whether a file begins as a backup of Kontiki does. The rest may be damaged. */
export function isBackupFile(name: string): boolean {
  const file = openBackupFile(name)
  try {
    return parseHeader(firstLineOf(file)) !== null
  } finally {
    file.close()
  }
}

function firstLineOf(file: ReadableFile): Buffer {
  const beginning = file.read(0, Math.min(file.size, headerBytesMax))
  return beginning.subarray(0, beginning.indexOf('\n') + 1)
}

function parseHeader(line: Buffer): BackupHeader | null {
  try {
    const header = JSON.parse(line.toString()) as Partial<BackupHeader> | null
    return header?.format === backupFormat ? (header as BackupHeader) : null
  } catch {
    return null
  }
}
