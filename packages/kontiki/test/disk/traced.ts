/** Records the system calls of a disk, and can replace some of them. */
import * as fs from 'node:fs'
import type { FileSystem } from '../../src/cluster/disk/node-file.ts'

/** node:fs with a list of calls and their files: files by name, directories as '.'. */
export function traced(
  directory: string,
  changes: Partial<FileSystem> = {},
): { system: FileSystem; calls: string[] } {
  const calls: string[] = []
  const open = new Map<number, string>()
  const nameOf = (path: unknown): string => {
    const name = String(path).slice(directory.length + 1)
    return name === '' ? '.' : name
  }
  const base = { ...fs, ...changes }
  const record = (what: string, descriptor: number): void => {
    calls.push(`${what} ${open.get(descriptor)}`)
  }
  const system = {
    ...base,
    openSync: (path: fs.PathLike, flags: fs.OpenMode, mode?: fs.Mode) => {
      const descriptor = base.openSync(path, flags, mode)
      open.set(descriptor, nameOf(path))
      return descriptor
    },
    open: ((path, flags, mode, done) => {
      base.open(path, flags, mode, (error, descriptor) => {
        open.set(descriptor, nameOf(path))
        done(error, descriptor)
      })
    }) as FileSystem['open'],
    fsync: (descriptor: number, done: fs.NoParamCallback) => {
      record('fsync', descriptor)
      base.fsync(descriptor, done)
    },
    fsyncSync: (descriptor: number) => {
      record('fsync', descriptor)
      base.fsyncSync(descriptor)
    },
    fdatasyncSync: (descriptor: number) => {
      record('fdatasync', descriptor)
      base.fdatasyncSync(descriptor)
    },
    writevSync: (descriptor: number, bytes: Uint8Array[], position: number) => {
      record('write', descriptor)
      return base.writevSync(descriptor, bytes, position)
    },
    writev: (descriptor: number, bytes: Uint8Array[], position: number, done: never) => {
      record('write', descriptor)
      base.writev(descriptor, bytes, position, done)
    },
    fdatasync: (descriptor: number, done: fs.NoParamCallback) => {
      record('fdatasync', descriptor)
      base.fdatasync(descriptor, done)
    },
    renameSync: (from: fs.PathLike, to: fs.PathLike) => {
      calls.push(`rename ${nameOf(from)} ${nameOf(to)}`)
      base.renameSync(from, to)
    },
    unlinkSync: (path: fs.PathLike) => {
      calls.push(`unlink ${nameOf(path)}`)
      base.unlinkSync(path)
    },
  }
  return { system: system as unknown as FileSystem, calls }
}
