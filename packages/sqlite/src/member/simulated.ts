/**
 * A database in a simulation. It runs the production code on real files. Only its clocks are
 * simulated, and its helpers are objects in this thread.
 */
import { deserialize, serialize } from 'node:v8'
import type { DiskCalls, DiskMachine, DiskState } from 'kontiki'
import { onAbort, sleep } from 'kontiki/internal/api/calls/index.js'
import type { DefinedRunner } from 'kontiki/internal/api/machines/index.js'
import { Database } from '../client/database.ts'
import type { DatabaseDefinition } from '../engine/definition.ts'
import { Engine } from '../engine/engine.ts'
import type { Runtime } from '../engine/runtime.ts'
import { DatabaseFile } from './database-file.ts'
import { HelperJobs, type Reply } from './helper-jobs.ts'
import type { Helper } from './helper-pool.ts'
import { databaseOf, definitions, routeOf } from './member.ts'

/** The simulated process of a server. */
interface SimulatedProcess {
  readonly runtime: Runtime
  /** Aborts when the process ends. */
  readonly ended: AbortSignal
  /** Returns a random delay until a helper runs its job, or until its reply arrives. */
  helperMs(): number
}

/** Whether an on-disk state machine is the result of `defineDatabase`. */
export function isDatabase(machine: DiskMachine<unknown>): boolean {
  return definitionOf(machine.create() as DefinedRunner) !== undefined
}

/** Returns the same database, whose calls use the clocks of a simulated process. */
export function withRuntime(
  machine: DiskMachine<unknown>,
  runtime: Runtime,
): DiskMachine<Database> {
  return databaseOf(definitionOf(machine.create() as DefinedRunner) ?? {}, runtime)
}

/** Opens the files of a simulated server. */
export function openSimulated(
  runner: DefinedRunner,
  directory: string,
  process: SimulatedProcess,
): DiskState {
  const settings = { ...definitionOf(runner), runtime: process.runtime }
  const { driver, runtime } = settings
  const startHelper = (path: string): Helper => {
    const jobs = new HelperJobs(path, () => new Engine(path, { role: 'helper', driver, runtime }))
    return new SimulatedChild(jobs, process)
  }
  return new DatabaseFile(directory, { ...settings, startHelper })
}

/** Returns a client whose `compare` skips the reports, as a test cluster compares all results. */
export function simulatedClient(
  calls: DiskCalls,
  migrations: readonly string[],
  timeoutMs: number,
  runtime: Runtime,
): Database {
  const { compare: _, ...route } = routeOf(calls, { runtime }, timeoutMs)
  return new Database(route, migrations)
}

function definitionOf(runner: DefinedRunner): DatabaseDefinition | undefined {
  return definitions.get(runner.definition)
}

class SimulatedChild implements Helper {
  readonly started = Promise.resolve()
  readonly ended: Promise<void>
  readonly #jobs: HelperJobs
  readonly #process: SimulatedProcess
  readonly #killed = new AbortController()

  constructor(jobs: HelperJobs, process: SimulatedProcess) {
    this.#jobs = jobs
    this.#process = process
    this.ended = new Promise((resolve) => onAbort(this.#killed.signal, resolve))
    void this.ended.then(onAbort(process.ended, () => void this.kill()))
  }

  get isUsable(): boolean {
    return !this.#killed.signal.aborted
  }

  async run(job: unknown[], signal?: AbortSignal): Promise<Reply> {
    const forget = onAbort(signal, () => void this.kill())
    const sent = serialize(job)
    try {
      await this.#delay(signal)
      const reply = serialize(this.#jobs.run(deserialize(sent)))
      await this.#delay(signal)
      return deserialize(reply)
    } finally {
      forget()
    }
  }

  kill(): Promise<void> {
    if (this.isUsable) this.#jobs.close()
    this.#killed.abort(Object.assign(new Error('the helper was killed'), { code: 'SIGKILL' }))
    return this.ended
  }

  #delay(signal?: AbortSignal): Promise<void> {
    const { runtime, helperMs } = this.#process
    return sleep(runtime, helperMs(), this.#killed.signal).catch((error) => {
      throw signal?.aborted ? signal.reason : error
    })
  }
}
