/** The file that a backup or an export writes. It has a temporary name until it is complete. */
import { randomBytes } from 'node:crypto'
import { stat } from 'node:fs/promises'
import { basename, dirname } from 'node:path'
import { KontikiError } from '../../base/errors.ts'
import { removeAbandoned } from './abandoned-files.ts'

/** Tells this program's temporary files from those of an earlier process with the same id. */
const ownTag = randomBytes(2).toString('hex')

/** Returns a new temporary path beside `file`, and removes those that earlier runs have left. */
export function newPartialPath(file: string): string {
  removeAbandonedPartFiles(file)
  // Two backups to the same path may run at once, so each writes its own temporary file.
  return `${file}.${process.pid}.${ownTag}${randomBytes(2).toString('hex')}.part`
}

/** A kind of file that the caller writes, and so may replace. */
interface FileKind {
  readonly name: string
  matches(file: string): boolean | Promise<boolean>
}

/** Throws if a rename to the path would destroy a device, a pipe, or a file of another kind. */
export async function requireReplaceable(file: string, kind: FileKind): Promise<void> {
  const existing = await stat(file).catch(() => null)
  if (existing === null) return
  if (existing.isDirectory()) throw refusal(`${file} is a directory; name a file in it`)
  // Exclude /dev/stdout and the like, which are links to a regular file if output is redirected.
  if (!existing.isFile() || /^\/dev\/(std(out|err)$|fd\/)/.test(file)) {
    throw refusal(`${file} is not a regular file; save the backup in one, and copy that`)
  }
  if (existing.size === 0 || (await kind.matches(file))) return
  throw refusal(`${file} exists, and is not ${kind.name}; name another file`)
}

function refusal(problem: string): KontikiError {
  return new KontikiError('REFUSED', 'notApplied', problem)
}

/**
 * Removes the `.part` files of backups whose process has ended. A backup that runs on another host
 * looks ended too and may lose its file; it then fails without causing damage.
 */
function removeAbandonedPartFiles(file: string): void {
  const prefix = basename(file)
  removeAbandoned(dirname(file), (name) => {
    const ending = name.startsWith(prefix) ? name.slice(prefix.length) : ''
    if (ending.startsWith(`.${process.pid}.${ownTag}`)) return undefined
    return /^\.(\d+)\.[0-9a-f]{8}\.part$/.exec(ending)?.[1]
  })
}
