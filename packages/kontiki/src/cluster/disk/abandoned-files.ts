/** Removes the temporary files that killed commands have left. */
import { readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'

/**
 * Removes the files and folders whose process has ended. `pidIn` extracts the process id from a
 * name, or returns undefined to keep the file. A process on another host counts as ended.
 */
export function removeAbandoned(folder: string, pidIn: (name: string) => string | undefined): void {
  ignoringErrors(() => {
    for (const name of readdirSync(folder)) {
      const pid = pidIn(name)
      if (pid === undefined || isOtherLiveProcess(Number(pid))) continue
      ignoringErrors(() => rmSync(join(folder, name), { recursive: true }))
    }
  })
}

function ignoringErrors(action: () => void): void {
  try {
    action()
  } catch {
    // Cleanup is optional, and the files may belong to another user.
  }
}

function isOtherLiveProcess(pid: number): boolean {
  try {
    // A file with this process's own id is from an earlier run: in a container, ids repeat.
    return pid !== process.pid && process.kill(pid, 0)
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM'
  }
}
