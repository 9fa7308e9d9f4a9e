/**
 * A directory on a disk that a test can fill and empty: a small file system if it may be mounted,
 * otherwise one that full-disk.mjs reports as full to its processes.
 */
import { spawnSync } from 'node:child_process'
import { closeSync, mkdirSync, openSync, rmSync, writeFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const preload = fileURLToPath(new URL('./full-disk.mjs', import.meta.url))

/** The environment for processes that must find the disk full where none can be mounted. */
export const preloaded: NodeJS.ProcessEnv = { NODE_OPTIONS: `--import ${preload}` }

export class SmallDisk {
  readonly folder: string
  /**
   * Whether it is a file system. Otherwise it is full only for processes with {@link environment}.
   */
  readonly isMounted: boolean

  constructor(folder: string, bytes: number) {
    this.folder = folder
    mkdirSync(folder)
    const args = ['-t', 'tmpfs', '-o', `size=${bytes}`, 'tmpfs', folder]
    this.isMounted = spawnSync('mount', args, { stdio: 'ignore' }).status === 0
  }

  get environment(): NodeJS.ProcessEnv {
    return this.isMounted ? {} : preloaded
  }

  /** `directory` is that of the server, in the folder. */
  fill(directory: string): void {
    if (!this.isMounted) {
      writeFileSync(join(this.folder, `${directory}.full`), '')
      return
    }
    const ballast = openSync(join(this.folder, 'ballast'), 'a')
    const page = new Uint8Array(4096).fill(1)
    try {
      for (;;) writeSync(ballast, page)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error
    } finally {
      closeSync(ballast)
    }
  }

  empty(directory: string): void {
    rmSync(join(this.folder, this.isMounted ? 'ballast' : `${directory}.full`))
  }

  /** Requires that no process has a file open on it. */
  remove(): void {
    if (this.isMounted) spawnSync('umount', ['-l', this.folder], { stdio: 'ignore' })
  }
}
