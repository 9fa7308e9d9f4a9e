/** Problems with a data directory, each in one line with its remedy. */
import { readdirSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { KontikiError } from '../../base/errors.ts'
import { isWindows } from './system.ts'

/**
 * The data directory cannot be used. The code `LOCKED` means that another process uses the
 * directory, and `UNUSABLE` that the system denies access to it.
 */
export class DirectoryError extends KontikiError<'LOCKED' | 'UNUSABLE'> {
  static override readonly brand: string = 'kontiki.DirectoryError'
  override readonly name = 'DirectoryError'
  declare readonly code: 'LOCKED' | 'UNUSABLE'
  /** The process id of the lock's holder, in the holder's own PID namespace; null if unknown. */
  readonly pid: number | null

  constructor(code: DirectoryError['code'], message: string, pid: number | null, cause?: unknown) {
    super(code, 'notApplied', message, cause)
    this.pid = pid
  }
}

/** Returns the error for a directory that is in use. `detail` follows the name of its holder. */
export function lockedBy(path: string, pid: number | null, detail = ''): DirectoryError {
  const other = pid === null ? 'another process' : `process ${pid}`
  // A process in another container can have the same id as this one.
  const own = lockedHere.has(resolve(path))
    ? 'another server in this process'
    : `another thread of this process, or by ${other} of another container`
  const isOwn = pid === process.pid
  const holder = isOwn ? own : other
  const remedy = `${isOwn ? 'close' : 'stop'} it first, or give this server a directory of its own`
  const text = `the data directory ${path} is in use by ${holder}${detail}; ${remedy}`
  return new DirectoryError('LOCKED', text, pid)
}

/** Returns the error for a directory that is in use through another mount. */
export function lockedElsewhere(path: string, pid: number, host: string): DirectoryError {
  const problem = `the data directory ${path} is in use by process ${pid} on ${host}`
  const remedy = 'stop it first, or give this server a directory of its own'
  return new DirectoryError('LOCKED', `${problem}; ${remedy}`, pid)
}

/** Returns the error for a lock whose socket this user may not connect to. */
export function lockedByOtherUser(path: string, pid: number): DirectoryError {
  const problem = `the data directory ${path} has a lock of another user, which may be left over`
  const owner = process.getuid?.()
  const then = owner === undefined ? '' : `, then run as root: chown -R ${owner} ${path}`
  return new DirectoryError('LOCKED', `${problem}; stop process ${pid} if it runs${then}`, pid)
}

/** The directories that this process has locked. All copies of the package share the set. */
export const lockedHere: Set<string> = processWideSet(Symbol.for('kontiki.lockedDirectories'))

function processWideSet(name: symbol): Set<string> {
  const shared = globalThis as Record<symbol, Set<string> | undefined>
  shared[name] ??= new Set()
  return shared[name]
}

const reasonsByErrorCode: Readonly<Record<string, (path: string) => string>> = {
  EACCES: (path) => `this user may not write to ${path}`,
  EPERM: (path) => `this user may not write to ${path}`,
  EEXIST: (path) => `${path} exists, and is not a directory`,
  ENOTDIR: (path) => `a part of ${path} exists, and is not a directory`,
  EROFS: (path) => `${path} is on a file system that is read-only`,
  ENOSPC: (path) => `no space is left for ${path}`,
  EMFILE: () => 'the process has too many open files; raise its limit (ulimit -n)',
  ENAMETOOLONG: (path) => `the name ${path} is too long`,
}

/**
 * Describes in one line why the directory `path` cannot be used. The error may concern a parent.
 */
export function directoryProblem(path: string, error: unknown): DirectoryError {
  const { code, path: where, message } = error as NodeJS.ErrnoException
  const reason = reasonsByErrorCode[code ?? '']?.(where ?? path) ?? message ?? String(error)
  const problem = `cannot use the data directory ${path}: ${reason}`
  return new DirectoryError('UNUSABLE', problem, null, error)
}

/** The mode bits that let every user enter a directory, and read a file. */
const othersExecuteBit = 0o001
const othersReadBit = 0o004

/**
 * Returns a warning if every user of this host can read files of the directory, otherwise null.
 * Directories that Kontiki creates are closed to other users, but an existing one can be open.
 */
export function permissionWarningOf(path: string): string | null {
  const has = (at: string, right: number): boolean => {
    return ((statSync(at, { throwIfNoEntry: false })?.mode ?? 0) & right) !== 0
  }
  // On Windows, modes do not show which users have access.
  if (isWindows() || !has(path, othersExecuteBit)) return null
  const files = readdirSync(path, { withFileTypes: true }).filter((entry) => entry.isFile())
  if (!files.some(({ name }) => has(join(path, name), othersReadBit))) return null
  return `every user of this machine can read the data directory ${path}; run: chmod -R go= ${path}`
}
