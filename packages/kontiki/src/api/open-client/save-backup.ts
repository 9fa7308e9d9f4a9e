/** Writes a backup to a file. A failure leaves an earlier backup at that path as it was. */
import { open, rm } from 'node:fs/promises'
import {
  newPartialPath,
  renameDurably,
  requireReplaceable,
  syncFile,
} from '../../cluster/disk/index.ts'
import { backupFormat } from './backup.ts'

/** The first bytes of each backup, because the format is the first field of its header. */
const beginning = Buffer.from(JSON.stringify({ format: backupFormat }).slice(0, -1))

/** The file gets its final name once it is durable. */
export async function saveBackup(file: string, parts: AsyncIterable<Uint8Array>): Promise<void> {
  await requireReplaceable(file, { name: 'a file of kontiki backup', matches: beginsAsBackup })
  const partial = newPartialPath(file)
  const output = await open(partial, 'w', 0o600)
  try {
    try {
      for await (const part of parts) await output.writeFile(part)
      await syncFile(output)
    } finally {
      await output.close()
    }
    await renameDurably(partial, file)
  } catch (error) {
    await rm(partial, { force: true })
    throw error
  }
}

async function beginsAsBackup(file: string): Promise<boolean> {
  const input = await open(file)
  try {
    const { buffer } = await input.read({ buffer: Buffer.alloc(beginning.length) })
    return buffer.equals(beginning)
  } finally {
    await input.close()
  }
}
