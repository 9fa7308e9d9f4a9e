/** Gives an exported database its final name, without destroying or corrupting another file. */
import { existsSync, readlinkSync, realpathSync, renameSync, statSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { isWindows, retryWhileInUse } from 'kontiki/internal/cluster/disk/index.js'
import { codeOf, refusal, type SqlError } from '../sql/errors.ts'
import { type Driver, type DriverName, openDriver } from './driver.ts'

/** Follows a symbolic link, which a rename would replace. Its target need not exist. */
export function linkTarget(path: string): string {
  let target: string
  try {
    target = readlinkSync(path)
  } catch {
    return path
  }
  // This throws for a cycle of links.
  statSync(path, { throwIfNoEntry: false })
  return linkTarget(resolve(realpathSync(dirname(path)), target))
}

/**
 * Renames `copy` to `path`. Throws if `path` is anything but an empty file or an idle database.
 * A member must not call this in its own process: closing a file drops the process's locks on it.
 */
export function replaceDatabase(copy: string, path: string, driver?: DriverName): void {
  const existing = statSync(path, { throwIfNoEntry: false })
  if (existing?.isFile() === false) throw refused(path, 'it is not a regular file')
  const old = existing === undefined ? null : openLocked(path, driver)
  // Windows cannot replace a file that is open, so it needs no lock either.
  if (isWindows()) old?.close()
  try {
    // SQLite would apply a log of the old file to the new one.
    const journal = statSync(`${path}-journal`, { throwIfNoEntry: false })
    if (existsSync(`${path}-wal`) || journal?.size) {
      throw refused(
        path,
        `an earlier database has left ${path}-${journal?.size ? 'journal' : 'wal'}`,
      )
    }
    retryWhileInUse(() => renameSync(copy, path))
  } finally {
    if (!isWindows()) old?.close()
  }
}

/**
 * Locks out readers and writers, and ends the WAL mode, which SQLite refuses while another
 * connection uses it. Outside that mode, a connection to the old file cannot change the new one.
 */
function openLocked(path: string, driver?: DriverName): Driver {
  let file: Driver | undefined
  try {
    file = openDriver(path, driver)
    const isOfMember = "SELECT 1 FROM sqlite_schema WHERE name = '_kontiki_results'"
    if (file.prepare(isOfMember).get()) throw refused(path, "it is a member's own database")
    file.exec('PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE')
    return file
  } catch (error) {
    file?.close()
    const code = codeOf(error) ?? ''
    if (code.startsWith('SQLITE_BUSY')) throw refused(path, 'a program is using it')
    if (code === 'SQLITE_NOTADB') throw refused(path, 'it is not a SQLite database')
    if (!code.startsWith('SQLITE_')) throw error
    throw refused(path, `SQLite cannot lock it (${(error as Error).message})`)
  }
}

function refused(path: string, reason: string): SqlError {
  return refusal(`replacing ${path}`, `${reason}; name another file`)
}
