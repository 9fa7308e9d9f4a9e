/** Keeps a process that has lost its lock from changing the directory or acknowledging writes. */
import type { FileSystem } from './node-file.ts'

type Callback = (error: Error | null, result?: unknown) => void

/**
 * Returns `system` with calls that fail while `problem` returns an error. A write or a sync is also
 * checked when it ends, because the process may have been paused in between.
 */
export function guardedSystem(system: FileSystem, problem: () => Error | null): FileSystem {
  const confirm = (): void => {
    const error = problem()
    if (error !== null) throw error
  }
  const guarded = { ...system }
  for (const name of ['openSync', 'renameSync', 'unlinkSync', 'writevSync'] as const) {
    guarded[name] = (...args: unknown[]) => {
      confirm()
      return Reflect.apply(system[name], system, args)
    }
  }
  for (const name of ['fsyncSync', 'fdatasyncSync'] as const) {
    guarded[name] = (descriptor) => {
      system[name](descriptor)
      confirm()
    }
  }
  for (const name of ['open', 'writev', 'fsync', 'fdatasync'] as const) {
    const call = (...args: unknown[]): void => {
      const done = args.pop() as Callback
      const checked: Callback = (error, result) => done(problem() ?? error, result)
      const error = problem()
      if (error !== null) setImmediate(done, error)
      else Reflect.apply(system[name], system, [...args, name === 'open' ? done : checked])
    }
    Object.assign(guarded, { [name]: call })
  }
  // `promises` needs no guard: each of its changes follows a guarded `openSync` of the directory.
  return guarded
}
