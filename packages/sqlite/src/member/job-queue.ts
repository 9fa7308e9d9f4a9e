/** Runs the jobs of a database file one after the other. */
import { codeOf } from '../sql/errors.ts'

export class JobQueue {
  /** Resolves when the last job has ended; null if the queue is empty. */
  end: Promise<void> | null = null
  /** Called when a new job or a command has to wait for the queued jobs. */
  onWait: () => void = () => {}

  add<Result>(job: () => Promise<Result>): Promise<Result> {
    if (this.end !== null) this.onWait()
    const result = (this.end ?? Promise.resolve()).then(job)
    const ended = (): void => {
      if (this.end === end) this.end = null
    }
    const end: Promise<void> = result.then(ended, ended)
    this.end = end
    return result.catch((error) => Promise.reject(withSystemCode(error)))
  }
}

/**
 * Gives an error the code that makes the server wait for disk space, or replace a damaged file.
 * `node:sqlite` reports SQLite's codes only as numbers.
 */
export function withSystemCode(error: unknown): unknown {
  const code = codeOf(error)
  const isDamage = code === 'SQLITE_CORRUPT' || code === 'SQLITE_NOTADB'
  if (isDamage) return Object.assign(error as Error, { code })
  if (code !== 'SQLITE_FULL' && !cannotGrowIndex(error)) return error
  return Object.assign(new Error('the disk of the database is full'), { code: 'ENOSPC' })
}

/** SQLite reports a lack of space for the index of its write-ahead log as an I/O error. */
function cannotGrowIndex(error: unknown): boolean {
  const { errcode, code } = Object(error)
  return errcode === 4874 || code === 'SQLITE_IOERR_SHMSIZE'
}
