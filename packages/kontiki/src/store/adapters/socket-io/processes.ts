/** Distinguishes a crashed server from a paused one, if it has run on this host. */
import { createHash } from 'node:crypto'
import { readFileSync, readlinkSync } from 'node:fs'
import { hostname } from 'node:os'

/** The process of a server, as its heartbeats describe it. */
export interface ProcessId {
  /** Equal for processes that share their pids. The containers of one host usually do not. */
  readonly scope: string
  readonly pid: number
}

export const ownProcess: ProcessId | undefined = describeOwnProcess()

/** Returns the pid of a process that is running now and is visible from here; otherwise null. */
export function visiblePid(other: ProcessId | undefined): number | null {
  if (ownProcess === undefined || other?.scope !== ownProcess.scope) return null
  return hasExited(other.pid) ? null : other.pid
}

export function hasExited(pid: number): boolean {
  try {
    // The signal 0 only tests whether the process exists.
    process.kill(pid, 0)
    return false
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ESRCH'
  }
}

function describeOwnProcess(): ProcessId | undefined {
  try {
    const scope = createHash('sha256').update(hostname())
    if (process.platform === 'linux') {
      scope.update(readFileSync('/proc/sys/kernel/random/boot_id'))
      scope.update(readlinkSync('/proc/self/ns/pid'))
    }
    return { scope: scope.digest('base64url').slice(0, 12), pid: process.pid }
  } catch {
    // A sandbox can hide these files. Its servers then count as those of other hosts.
    return undefined
  }
}
