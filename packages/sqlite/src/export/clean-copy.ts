/** Runs clean-main.ts. It is a process, because only its end can stop a running statement. */
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { packageFile } from 'kontiki/internal/api/runtime/index.js'
import { helperEnvironment } from '../member/helper-process.ts'
import type { CleanFailure } from './clean-main.ts'

/**
 * Removes Kontiki's tables, except a record of migrations, and the words of deleted rows from the
 * file `copy`. With `compactPath`, also writes the result to that new file, without free pages.
 * The process starts while `copy` is pending. Settles when both have ended.
 */
export async function cleanCopy(
  copy: string | Promise<string>,
  compactPath: string | null,
  signal: AbortSignal,
): Promise<void> {
  // The path goes through `dist`, so that it also works when running from the sources.
  const program = packageFile(import.meta.url, '../../dist/export/clean-main.js', 'an export')
  const args = ['--no-warnings', fileURLToPath(program), compactPath ?? '']
  const options = { env: helperEnvironment(process.env), windowsHide: true }
  let onEnd = (_failure: unknown): void => {}
  const ended = new Promise((resolve) => {
    onEnd = resolve
  })
  const child = execFile(process.execPath, args, options, (error, report) => {
    if (error !== null) onEnd(new Error(`SQLite has ended: ${error.signal ?? error.code}`))
    else onEnd(report && Object.assign(new Error(), JSON.parse(report) as CleanFailure))
  })
  const kill = (): void => void child.kill('SIGKILL')
  signal.addEventListener('abort', kill)
  try {
    const path = await copy
    signal.throwIfAborted()
    // If the process has ended already, its status explains that better than a broken pipe.
    child.stdin?.on('error', () => {}).end(path)
    const failure = await ended
    signal.throwIfAborted()
    if (failure) throw failure
  } finally {
    signal.removeEventListener('abort', kill)
    kill()
    await ended
  }
}
