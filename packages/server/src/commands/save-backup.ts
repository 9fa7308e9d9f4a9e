/** `kontiki backup` copies a running cluster into a file. */
import { stat } from 'node:fs/promises'
import { Command } from 'commander'
import { type Admin, openAdmin } from 'kontiki'
import { isOutOfSpace, noSpaceText, sizeText } from 'kontiki/internal/base/space.js'
import {
  accessSettings,
  addressList,
  type ClusterFlags,
  withClusterOptions,
} from '../cli/arguments.ts'
import { complain, systemReason } from '../cli/errors.ts'
import { interruption } from '../cli/signals.ts'

export function backupCommand(): Command {
  return withClusterOptions(new Command('backup'))
    .description(
      'Writes a consistent copy of a running cluster to a file. It contains every change that ' +
        'was completed before. `kontiki restore` creates a new cluster from it.',
    )
    .argument(
      '<file>',
      'the file to write; an earlier backup is replaced when the copy is complete',
    )
    .action(backup)
}

async function backup(file: string, given: ClusterFlags): Promise<void> {
  const signal = interruption()
  const admin = openAdmin({ servers: addressList(given.servers), ...accessSettings(given) })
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
const progressIntervalMs = 2000

/** Writes a backup, shows its progress, and returns its size. */
async function writeBackup(file: string, admin: Admin, signal: AbortSignal): Promise<number> {
  let shownAt = performance.now()
  let totalBytes = 0
  const onProgress = (bytes: number, total: number): void => {
    totalBytes = total
    if (performance.now() < shownAt + progressIntervalMs) return
    shownAt = performance.now()
    complain('kontiki backup', `${sizeText(bytes)} of ${sizeText(total)}`)
  }
  await admin.backup(file, { signal, onProgress }).catch((error) => {
    if (!('syscall' in error)) throw error
    if (isOutOfSpace(error)) throw new Error(noSpaceText(file, 'the backup', totalBytes))
    throw new Error(`cannot write ${file}: ${systemReason(error)}`)
  })
  return (await stat(file)).size
}
