/** Facts about the operating system. */
import { execFile } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import * as fs from 'node:fs'
import { hostname } from 'node:os'
import { isError } from '../../base/realms.ts'

export function isWindows(): boolean {
  return process.platform === 'win32'
}

/** Whether an error of the system has one of these codes. */
export function hasCode(error: unknown, ...codes: string[]): boolean {
  return isError(error) && 'code' in error && codes.includes(String(error.code))
}

/** The host and the mounted file system through which a process accesses a directory. */
export interface Mount {
  readonly host: string
  /** The device number, with the boot id on Linux, or the directory's inode on Windows. */
  readonly id: string
  /** Whether the file system is known to be mounted by one kernel at a time. */
  readonly isLocal: boolean
}

/** The magic numbers of local file systems, as Linux's statfs(2) reports them. */
const localFileSystems = {
  ext4: 0xef53,
  xfs: 0x58465342,
  btrfs: 0x9123683e,
  zfs: 0x2fc12fc1,
  f2fs: 0xf2f52010,
  bcachefs: 0xca451a4e,
  overlay: 0x794c7630,
  tmpfs: 0x01021994,
}

/** Returns the inode of a directory, which distinguishes it from its copies. */
export function inodeOf(directory: string): bigint {
  return fs.statSync(directory, { bigint: true }).ino
}

export function mountOf(directory: string): Mount {
  const isLinux = process.platform === 'linux'
  const type = isLinux ? fs.statfsSync(directory).type >>> 0 : 0
  const boot = isLinux ? readTextOrEmpty('/proc/sys/kernel/random/boot_id').trim() : ''
  // On Windows the inode is part of the id, because the name of the lock's pipe depends on it.
  const scope = isWindows() ? inodeOf(directory) : boot
  return {
    host: hostname(),
    id: `${scope}:${fs.statSync(directory).dev}`,
    isLocal: Object.values(localFileSystems).includes(type),
  }
}

/**
 * Adds the network namespace to a mount, for a lock that is an abstract socket. Only processes in
 * the same namespace can reach that socket, even on a local file system.
 */
export function withNamespace(mount: Mount): Mount {
  const namespace = fs.statSync('/proc/self/ns/net', { throwIfNoEntry: false })?.ino ?? randomUUID()
  return { host: mount.host, id: `${mount.id}:${namespace}`, isLocal: false }
}

/** Whether this process could reach the lock socket of a running process with mount `theirs`. */
export function sharesSockets(own: Mount, theirs: Mount | null): boolean {
  // If the other mount is unknown, assume a local file system, unless Linux reports otherwise.
  if (theirs === null) return own.isLocal || process.platform !== 'linux'
  return (own.isLocal && theirs.isLocal) || (own.host === theirs.host && own.id === theirs.id)
}

/**
 * Whether the process that has created a socket still exists, although the socket refuses
 * connections. macOS and the BSDs refuse them while the backlog of a paused process is full.
 */
export async function mayHaveFullBacklog(pid: number, socket: string): Promise<boolean> {
  if (process.platform === 'linux' || isWindows() || pid === process.pid) return false
  const stats = fs.statSync(socket, { throwIfNoEntry: false })
  if (!stats?.isSocket()) return false
  const args = ['-o', 'stat=', '-o', 'lstart=', '-p', String(pid)]
  const line = await new Promise<string>((resolve) => {
    execFile('/bin/ps', args, { env: { TZ: 'UTC' } }, (_, output) => resolve(output))
  })
  // Ignore a zombie, and a process that started after the socket was created (a reused id).
  const [, startedAt] = /^\s*[^Z\s]\S*\s+(.+)/.exec(line) ?? []
  return Date.parse(`${startedAt} UTC`) <= stats.mtimeMs
}

/** Returns the lowest memory limit of the cgroups of this process and above it, or Infinity. */
export function cgroupBytes(read: (path: string) => string = readTextOrEmpty): number {
  const groups = read('/proc/self/cgroup')
  const inVersion1 = /^\d+:memory:(.*)/m.exec(groups)
  const names = (inVersion1 ?? /^0::(.*)/m.exec(groups))?.[1]?.split('/') ?? []
  const limits = names.map((_, depth) => {
    const group = names.slice(0, depth + 1).join('/')
    const file = inVersion1 ? `/memory${group}/memory.limit_in_bytes` : `${group}/memory.max`
    return Number(read(`/sys/fs/cgroup${file}`)) || Infinity
  })
  return Math.min(...limits)
}

/** Returns the text of a file, or '' if it cannot be read. */
export function readTextOrEmpty(path: string): string {
  try {
    return fs.readFileSync(path, 'utf8')
  } catch {
    return ''
  }
}
