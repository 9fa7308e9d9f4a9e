/**
 * The helper processes of one database file. They are processes and not threads, because only the
 * end of its process can stop a running statement.
 */

import { KontikiError } from 'kontiki'
import { type CallClock, onAbort } from 'kontiki/internal/api/calls/index.js'
import { packageFile } from 'kontiki/internal/api/runtime/index.js'
import type { DatabaseDefinition } from '../engine/definition.ts'
import { SqlError } from '../sql/errors.ts'
import { AdmissionQueue, overloadText } from './admission-queue.ts'
import type { Reply } from './helper-jobs.ts'
import { HelperProcess } from './helper-process.ts'
import type { Jobs } from './jobs.ts'
import type { TrialJobs } from './trial-jobs.ts'

/** A helper that only one trial uses, until the trial gives it back or kills it. */
export interface LentProcess {
  readonly isBusy: boolean
  run<Name extends keyof TrialJobs>(
    job: [Name, ...Parameters<TrialJobs[Name]>],
  ): Promise<ReturnType<TrialJobs[Name]>>
  giveBack(): void
  /** Resolves when the process has ended, and so has no lock on the file. */
  kill(): Promise<void>
}

/** The maximum number of concurrent queries in helpers. Further queries wait. */
const queriesMax = 4
const idleTimeoutMs = 60_000
/** How long queries wait for running ones before helpers are started, which costs far more. */
const startDelayMs = 25

export type Helper = Pick<HelperProcess, keyof HelperProcess>

/** Returns the function that starts the helper processes of a file. Throws in a bundle. */
export function helperProcesses({
  driver,
  queryMemoryBytesMax,
}: DatabaseDefinition = {}): (path: string) => Helper {
  // The path goes through `dist`, so that it also works when running from the sources.
  const file = '../../dist/bundled/helper-main.js'
  const program = packageFile(import.meta.url, file, 'kontiki/sqlite')
  return (path) =>
    new HelperProcess(program, [path, String(process.pid), driver ?? ''], queryMemoryBytesMax)
}

export class HelperPool {
  readonly #createHelper: () => Helper
  readonly #clock: CallClock
  readonly #helpers = new Set<Helper>()
  readonly #idleHelpers = new Map<Helper, () => void>()
  readonly #readingHelpers = new Set<Helper>()
  readonly #queries: AdmissionQueue
  /** The queries that may run, but have found no idle helper. They get null at the close. */
  readonly #helperWaiters = new Waiters<Helper | null>()
  /** The number of helpers that are starting for those queries. */
  #startingCount = 0
  #cancelStarts: (() => void) | null = null
  /**
   * The helper that applied the last entry. It is kept free of queries: otherwise the next entry
   * would wait for a new process, and a leader that applies entries late hands over its leadership.
   */
  #applier: Helper | null = null
  /**
   * The helper that ran the last query, or else a trial. It stays while it is idle, or each scan of
   * a quiet service would wait for a new process.
   */
  #lastReader: Helper | null = null
  #isClosed = false

  constructor(create: () => Helper, clock: CallClock) {
    this.#createHelper = create
    this.#clock = clock
    this.#queries = new AdmissionQueue(queriesMax, clock)
  }

  /** Runs a job without queueing, and retries once if its helper is killed. `signal` aborts it. */
  async run<Name extends keyof Jobs>(
    job: [Name, ...Parameters<Jobs[Name]>],
    signal?: AbortSignal,
  ): Promise<ReturnType<Jobs[Name]>> {
    const reply = await this.#attempt(job, signal).catch(() => {
      if (!signal?.aborted) this.#killIdleHelpers()
      return this.#attempt(job, signal)
    })
    return valueOrThrow(reply) as ReturnType<Jobs[Name]>
  }

  /** Starts the helper for entries in advance, since the whole log would wait for its start. */
  async prepareApplier(): Promise<void> {
    if (this.#isClosed) return
    if (!this.#applier?.isUsable) {
      this.#applier = this.#takeOrStartHelper()
      this.#makeIdle(this.#applier)
    }
    await this.#applier.started
  }

  lend(): LentProcess {
    const child = this.#takeOrStartHelper()
    if (!this.#lastReader?.isUsable) this.#lastReader = child
    let isKilled = false
    const helper = {
      isBusy: false,
      run: async (job: unknown[]): Promise<never> => {
        helper.isBusy = true
        const reply = await child.run(job).catch((error) => {
          if (!isKilled) this.#killIdleHelpers()
          throw error
        })
        helper.isBusy = false
        return valueOrThrow(reply) as never
      },
      giveBack: () => this.#makeIdle(child),
      kill: () => {
        isKilled = true
        return child.kill()
      },
    }
    return helper
  }

  /** Runs a query when a helper is free. */
  async read(
    args: Parameters<Jobs['read']>,
    signal: AbortSignal,
  ): Promise<ReturnType<Jobs['read']>> {
    signal.throwIfAborted()
    const [[, , , timeoutMs]] = args
    const turn = this.#queries.join(timeoutMs)
    const stopListening = onAbort(signal, turn.giveUp)
    try {
      await turn.ready
      return await this.run(['read', ...args], signal)
    } catch (error) {
      const isTimeout = error instanceof KontikiError && error.code === 'TIMEOUT'
      if (!isTimeout || !turn.hasMostlyWaited()) throw error
      throw new KontikiError('TIMEOUT', 'notApplied', `${error.message}: ${overloadText}`)
    } finally {
      stopListening()
      turn.leave()
    }
  }

  /** Restarts the running queries, so that none keeps reading an earlier state. */
  restartQueries(): void {
    for (const child of this.#readingHelpers) void child.kill()
    this.#readingHelpers.clear()
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#cancelStarts?.()
    while (this.#helperWaiters.size > 0) this.#helperWaiters.serve(null)
    await Promise.all([...this.#helpers].map((child) => child.kill()))
  }

  async #attempt(job: unknown[], signal?: AbortSignal): Promise<Reply> {
    signal?.throwIfAborted()
    const child =
      job[0] === 'read'
        ? (this.#takeIdleHelper(this.#applier) ?? (await this.#waitForHelper(signal)))
        : this.#takeOrStartHelper()
    if (child === null) throw closedError()
    if (job[0] === 'apply') this.#applier = child
    if (job[0] === 'read') {
      this.#readingHelpers.add(child)
      this.#lastReader = child
    }
    const reply = await child.run(job, signal).catch((error) => {
      // A job that was aborted during the start of its helper leaves that helper usable.
      this.#makeIdle(child)
      // Retry a query that `restartQueries` has killed, which can happen any number of times.
      if (job[0] === 'read' && !this.#readingHelpers.delete(child))
        return this.#attempt(job, signal)
      throw error
    })
    this.#readingHelpers.delete(child)
    this.#makeIdle(child)
    return reply
  }

  #makeIdle(child: Helper): void {
    if (!child.isUsable) return
    if (child !== this.#applier && this.#helperWaiters.serve(child)) return
    this.#endIfIdleForLong(child)
  }

  #endIfIdleForLong(child: Helper): void {
    const end = (): void => {
      if (child === this.#lastReader) this.#endIfIdleForLong(child)
      else void this.#take(child).kill()
    }
    this.#idleHelpers.set(child, this.#clock.after(idleTimeoutMs, end, true))
  }

  /** Whatever has killed one helper may have killed all, whose ends are not reported yet. */
  #killIdleHelpers(): void {
    for (const child of this.#idleHelpers.keys()) void this.#take(child).kill()
  }

  #takeOrStartHelper(): Helper {
    return this.#takeIdleHelper(null) ?? this.#start()
  }

  #takeIdleHelper(except: Helper | null): Helper | undefined {
    if (this.#isClosed) throw closedError()
    const idle = [...this.#idleHelpers.keys()].filter((one) => one !== except)
    const child = idle.find((one) => one === this.#applier) ?? idle.at(-1)
    return child && this.#take(child)
  }

  /** Resolves with the first helper that is free: a new one, or one that has finished its job. */
  #waitForHelper(signal?: AbortSignal): Promise<Helper | null> {
    const helper = this.#helperWaiters.wait(signal)
    if (this.#readingHelpers.size === 0) this.#startForWaiters()
    else {
      this.#cancelStarts ??= this.#clock.after(startDelayMs, () => {
        this.#cancelStarts = null
        this.#startForWaiters()
      })
    }
    return helper
  }

  #startForWaiters(): void {
    while (this.#startingCount < this.#helperWaiters.size) {
      const child = this.#start()
      this.#startingCount += 1
      void child.started.then(() => {
        this.#startingCount -= 1
        // A query also gets a helper that has failed to start, and so reports that failure.
        if (!this.#helperWaiters.serve(child)) this.#makeIdle(child)
      })
    }
  }

  #take(child: Helper): Helper {
    this.#idleHelpers.get(child)?.()
    this.#idleHelpers.delete(child)
    return child
  }

  #start(): Helper {
    const child = this.#createHelper()
    this.#helpers.add(child)
    void child.ended.then(() => this.#helpers.delete(this.#take(child)))
    return child
  }
}

/** Calls that wait for a value, in the order of their arrival. */
class Waiters<Value> {
  readonly #receivers = new Set<(value: Value) => void>()

  get size(): number {
    return this.#receivers.size
  }

  wait(signal?: AbortSignal): Promise<Value> {
    return new Promise((resolve, reject) => {
      const receive = (value: Value): void => {
        stopListening()
        resolve(value)
      }
      this.#receivers.add(receive)
      const stopListening = onAbort(signal, () => {
        this.#receivers.delete(receive)
        reject(signal?.reason)
      })
    })
  }

  /** Passes a value to the first call. Returns false if none waits. */
  serve(value: Value): boolean {
    const [receive] = this.#receivers
    if (receive === undefined) return false
    this.#receivers.delete(receive)
    receive(value)
    return true
  }
}

function closedError(): Error {
  return new Error('the database is closed')
}

function valueOrThrow(reply: Reply): unknown {
  if ('value' in reply) return reply.value
  if (reply.isShared) throw new SqlError(String(reply.code), reply.message)
  throw Object.assign(new Error(reply.message), { code: reply.code })
}
