/**
 * Lets several systems take turns on one host, so that a drift of its speed affects all alike.
 * Outside its turn, a system's processes are stopped: even idle ones would use CPU time.
 */
import { existsSync } from 'node:fs'
import { MissingPeer } from '../peers/line-process.mjs'
import { childrenOf, descendantsOf, hasEnded } from './resources.ts'

/** Kontiki would adapt its election timeouts to the stops, and then elect a leader only slowly. */
export const fixedTimeouts = { adaptiveTimeoutMaxMs: null }

export interface System<Handle> {
  readonly name: string
  /** Starts the system's processes, runs the action, and ends them. */
  readonly start: (action: (handle: Handle) => Promise<void>) => Promise<void>
}

export class StartedSystem<Handle> {
  readonly name: string
  readonly #handle: Handle
  /** The children of this process that belong to the system. */
  readonly #roots: readonly number[]

  constructor(name: string, handle: Handle, roots: readonly number[]) {
    this.name = name
    this.#handle = handle
    this.#roots = roots
  }

  get pids(): number[] {
    return this.#roots.flatMap((pid) => [pid, ...descendantsOf(pid)])
  }

  /** Leases may have ended since the last turn, so the action must let the system recover. */
  async takeTurn<Result>(action: (handle: Handle) => Promise<Result>): Promise<Result> {
    this.resume()
    try {
      return await action(this.#handle)
    } finally {
      this.pause()
    }
  }

  pause(): void {
    signalAll(this.pids, 'SIGSTOP')
  }

  resume(): void {
    signalAll(this.pids, 'SIGCONT')
  }
}

/** Starts the systems that are installed, runs the action, and ends them. */
export async function withSystems<Handle>(
  systems: readonly System<Handle>[],
  action: (started: readonly StartedSystem<Handle>[]) => Promise<void>,
): Promise<void> {
  if (!existsSync(`/proc/self/task/${process.pid}/children`)) {
    throw new MissingPeer('it needs Linux, to find the processes of each system')
  }
  const started: StartedSystem<Handle>[] = []
  const startFrom = async (at: number): Promise<void> => {
    const system = systems[at]
    if (system === undefined) return action(started)
    const others = childrenOf(process.pid)
    const startRest = (handle: Handle): Promise<void> => {
      const roots = childrenOf(process.pid).filter((pid) => !others.includes(pid))
      const one = new StartedSystem(system.name, handle, roots)
      started.push(one)
      one.pause()
      return startFrom(at + 1).finally(() => one.resume())
    }
    await system.start(startRest).catch((error: unknown) => {
      if (!(error instanceof MissingPeer)) throw error
      console.log(`${system.name} is left out: ${error.message}`)
      return startFrom(at + 1)
    })
  }
  // A stopped process would never act on Ctrl-C.
  const resumeAndEnd = (signal: NodeJS.Signals): void => {
    for (const system of started) system.resume()
    process.kill(process.pid, signal)
  }
  process.once('SIGINT', resumeAndEnd).once('SIGTERM', resumeAndEnd)
  try {
    await startFrom(0)
  } finally {
    process.off('SIGINT', resumeAndEnd).off('SIGTERM', resumeAndEnd)
  }
}

/** A system can suffer from the writes of the one before it, so the order changes each round. */
export function inOrderOf<Item>(round: number, items: readonly Item[]): readonly Item[] {
  return round % 2 === 1 ? items : items.toReversed()
}

function signalAll(pids: readonly number[], signal: NodeJS.Signals): void {
  for (const pid of pids) {
    try {
      process.kill(pid, signal)
    } catch (error) {
      if (!hasEnded(error)) throw error
    }
  }
}
