/** Runs clean-main.ts. It is a process, because only its end can stop a running statement. */
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { packageFile } from 'kontiki/internal/library'
import { helperEnvironment } from '../member/helper-process.ts'
import type { CleanFailure } from './clean-main.ts'

/**
 * Removes Kontiki's tables, except a record of migrations, and the words of deleted rows from the
 * file `copy`. With `compactPath`, also writes the result to that new file, without free pages.
 * Settles when the process has ended.
 */
export function cleanCopy(
  copy: string,
  compactPath: string | null,
  signal: AbortSignal,
): Promise<void> {
  signal.throwIfAborted()
  // The path goes through `dist`, so that it also works when running from the sources.
  const program = packageFile(import.meta.url, '../../dist/export/clean-main.js', 'an export')
  const args = ['--no-warnings', fileURLToPath(program), copy, compactPath ?? '']
  const options = { env: helperEnvironment(process.env), windowsHide: true }
  return new Promise((resolve, reject) => {
    const kill = (): void => void child.kill('SIGKILL')
    const child = execFile(process.execPath, args, options, (error, report) => {
      signal.removeEventListener('abort', kill)
      if (signal.aborted) reject(signal.reason)
      else if (error !== null) reject(new Error(`SQLite has ended: ${error.signal ?? error.code}`))
      else if (report !== '') reject(Object.assign(new Error(), JSON.parse(report) as CleanFailure))
      else resolve()
    })
    signal.addEventListener('abort', kill)
  })
}
