/** Reads the files of backups and of etcd's snapshots. Both end with the same checksum. */
import { createHash } from 'node:crypto'
import { backupHashBytes } from './backup.ts'

/** A file that can be read at any position. */
export interface ReadableFile {
  readonly name: string
  readonly size: number
  read(position: number, length: number): Buffer
}

export function damaged({ name }: ReadableFile, problem: string): Error {
  return new Error(`${name} is damaged: ${problem}; use another backup`)
}

const readChunkBytes = 1024 * 1024

export function* partsOf(file: ReadableFile, start: number, end: number): Generator<Buffer> {
  for (let at = start; at < end; at += readChunkBytes)
    yield file.read(at, Math.min(readChunkBytes, end - at))
}

/** Returns the SHA-256 at the end of a file. Throws if it does not match the content. */
export function checkedDigest(file: ReadableFile): Buffer {
  const hash = createHash('sha256')
  const end = file.size - backupHashBytes
  for (const part of partsOf(file, 0, end)) hash.update(part)
  const digest = hash.digest()
  if (!digest.equals(file.read(end, backupHashBytes))) throw damaged(file, 'its checksum is wrong')
  return digest
}
