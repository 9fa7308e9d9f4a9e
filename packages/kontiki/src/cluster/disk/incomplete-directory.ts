/**
 * A command that creates a data directory writes the file `incomplete` first, and removes it last.
 * So a server can distinguish the remains of an interrupted command from a new or a usable
 * directory.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { StorageError, startRecordName } from '../../consensus/storage/index.ts'

export const incompleteName = 'incomplete'

/** Whether the directory's creation was interrupted. False once a server has run in it. */
export function isIncomplete(path: string): boolean {
  return existsSync(join(path, incompleteName)) && !existsSync(join(path, startRecordName))
}

/** Throws if a command has begun to create this directory, and has not finished. */
export function requireComplete(path: string): void {
  if (!isIncomplete(path)) return
  const problem = `${path} is incomplete, because kontiki restore or recover has not finished`
  const remedy = 'repeat that command, or empty the directory to start without its data'
  throw new StorageError('LOST', `${problem}; ${remedy}`, incompleteName)
}
