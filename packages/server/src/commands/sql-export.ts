/**
 * The shell's `.backup` and `.dump`. Both take the database out of a backup of the cluster. So they
 * need the same right, and see one state.
 */
import { once } from 'node:events'
import { mkdirSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import {
  cleanCopy,
  dumpOf,
  linkTarget,
  openDriver,
  replaceDatabase,
} from '@kontiki/sqlite/internal'
import { isOutOfSpace, noSpaceText, sizeText } from 'kontiki/internal/base/space.js'
import {
  newPartialPath,
  requireReplaceable,
  syncPath,
} from 'kontiki/internal/cluster/disk/index.js'
import { complain, systemReason } from '../cli/errors.ts'
import { printSql, showProgress } from '../cli/output.ts'
import { interruptible } from '../cli/signals.ts'
import { isSqliteFile } from './backup-databases.ts'
import { copiesMax, copyDatabase, type ExportRun, type ExportSource } from './sql-export-copy.ts'
import type { ExportRequest } from './sql-export-request.ts'

/** `cancel` is the signal of Ctrl-C at the prompt, where that key sends no SIGINT. */
export async function exportDatabase(
  request: ExportRequest,
  source: ExportSource,
  cancel?: AbortSignal,
): Promise<void> {
  // Report a missing driver before a server has copied its database.
  openDriver(':memory:').close()
  await interruptible(async (interruption) => {
    const signal = AbortSignal.any(cancel === undefined ? [interruption] : [interruption, cancel])
    if (request.kind === 'file') await saveFile(request.path, source, signal)
    else await printDump(source, signal)
  })
}

async function saveFile(path: string, source: ExportSource, signal: AbortSignal): Promise<void> {
  await requireReplaceable(path, { name: 'a SQLite database', matches: isSqliteFile })
  const target = linkTarget(path)
  const place = { folder: newPartialPath(resolve(target)), name: path, remedy: '' }
  await inTemporaryFolder(place, signal, async (run) => {
    const compact = join(run.folder, 'compact')
    const copy = copyDatabase(source, run).finally(() => {
      run.progress = () => `compacting: ${sizeText(sizeOf(compact))} written`
    })
    await cleanCopy(copy, compact, signal)
    await syncPath(compact)
    signal.throwIfAborted()
    replaceDatabase(compact, target)
    await syncPath(dirname(target))
  })
  // Standard output may be receiving a dump or JSON from the same script.
  complain(path, sizeText(sizeOf(path)))
}

async function printDump(source: ExportSource, signal: AbortSignal): Promise<void> {
  const folder = newPartialPath(join(tmpdir(), 'kontiki-export'))
  const place = { folder, name: dirname(folder), remedy: ', or set TMPDIR' }
  await inTemporaryFolder(place, signal, async (run, hideProgress) => {
    const copy = copyDatabase(source, run).finally(() => {
      run.progress = () => 'preparing the dump'
    })
    await cleanCopy(copy, null, signal)
    let bytes = 0
    run.progress = () => `dumping: ${sizeText(bytes)} written`
    if (process.stdout.isTTY) hideProgress()
    for (const piece of dumpOf(await copy)) {
      bytes += Buffer.byteLength(piece)
      if (!printSql(piece)) await once(process.stdout, 'drain', { signal })
      // Writes to a file do not wait, so let signals and errors of the output arrive.
      await nextTurn()
      signal.throwIfAborted()
    }
  })
}

interface TemporaryPlace {
  readonly folder: string
  /** The path by which messages refer to the folder's disk. */
  readonly name: string
  /** Ends the messages about that disk. */
  readonly remedy: string
}

/** Runs `work` with a display of its progress, and removes the folder however it ends. */
async function inTemporaryFolder(
  place: TemporaryPlace,
  signal: AbortSignal,
  work: (run: ExportRun, hideProgress: () => void) => Promise<void>,
): Promise<void> {
  const { folder } = place
  const run: ExportRun = { folder, signal, backupBytes: 0, progress: () => '' }
  const remove = (): void => rmSync(folder, { recursive: true, force: true })
  const hideProgress = showProgress(() => run.progress())
  // A second signal, or an error of the output, ends the process at once.
  process.once('exit', remove)
  try {
    mkdirSync(folder, { mode: 0o700 })
    await work(run, hideProgress)
  } catch (error) {
    throw signal.aborted ? new Error('the export was aborted') : explained(error, place, run)
  } finally {
    hideProgress()
    process.off('exit', remove)
    remove()
  }
}

function explained(error: unknown, { name, remedy }: TemporaryPlace, run: ExportRun): unknown {
  const { code, syscall } = error as NodeJS.ErrnoException
  if (isOutOfSpace(error) || code === 'SQLITE_FULL') {
    return new Error(noSpaceText(name, 'the export', copiesMax * run.backupBytes) + remedy)
  }
  if (syscall === undefined) return error
  return new Error(`cannot write ${name}: ${systemReason(error)}`)
}

function sizeOf(path: string): number {
  return statSync(path, { throwIfNoEntry: false })?.size ?? 0
}
