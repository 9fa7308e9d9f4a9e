/** What processes and their descendants use, as Linux reports it in /proc. */
import { readdirSync, readFileSync } from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'

export interface Resources {
  processes: number
  /** The proportional set size, in which a page that processes share counts once. */
  memoryMiB: number
  descriptors: number
  /** Includes the time of children that have ended. */
  cpuMs: number
}

const msPerTick = 10

export function childrenOf(pid: number): number[] {
  try {
    return readdirSync(`/proc/${pid}/task`)
      .flatMap((task) => readFileSync(`/proc/${pid}/task/${task}/children`, 'utf8').split(' '))
      .filter((child) => child !== '')
      .map(Number)
  } catch (error) {
    if (hasEnded(error)) return []
    throw error
  }
}

/** Returns the ids of a process's children, of their children, and so on. */
export function descendantsOf(pid: number): number[] {
  return childrenOf(pid).flatMap((child) => [child, ...descendantsOf(child)])
}

export async function resourcesOf(pids: readonly number[]): Promise<Resources> {
  const total = { processes: 0, memoryMiB: 0, descriptors: 0, cpuMs: 0 }
  for (const pid of pids) {
    try {
      const memory = await readFile(`/proc/${pid}/smaps_rollup`, 'utf8')
      const stat = await readFile(`/proc/${pid}/stat`, 'utf8')
      total.descriptors += (await readdir(`/proc/${pid}/fd`)).length
      total.processes++
      total.memoryMiB += Number(/^Pss:\s+(\d+)/m.exec(memory)?.[1] ?? 0) / 1024
      const { ownMs, endedChildrenMs } = cpuTimesIn(stat)
      total.cpuMs += ownMs + endedChildrenMs
    } catch (error) {
      if (!hasEnded(error)) throw error
    }
  }
  return total
}

/** Reads the CPU times in the text of a process's file `stat`. */
export function cpuTimesIn(stat: string): { ownMs: number; endedChildrenMs: number } {
  // After the program's name: utime, stime, cutime and cstime, as proc(5) describes them.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  const msAt = (at: number): number => msPerTick * Number(fields[at])
  return { ownMs: msAt(11) + msAt(12), endedChildrenMs: msAt(13) + msAt(14) }
}

export function hasEnded(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException
  return code === 'ENOENT' || code === 'ESRCH'
}
