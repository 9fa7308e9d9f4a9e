/** What a program does with the job queue. It makes all calls that change it, and runs jobs. */
import { onAbort } from 'kontiki/internal/api/calls/index.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import type { Store } from 'kontiki/internal/store/open-store/index.js'
import {
  type JobRun,
  type NewJob,
  PermanentError,
  type Queue,
  RetryLater,
} from 'kontiki/internal/store/queues/index.js'
import { ttlSeconds } from './holders.ts'
import {
  type AttemptRecord,
  attemptKeyPrefix,
  attemptsMax,
  type JobInput,
  type Jobs,
  orderKey,
  queueName,
} from './jobs.ts'
import type { Stage } from './stage.ts'

/** The program that uses the queue. */
interface OwningProgram {
  readonly name: string
  readonly isRunning: boolean
  readonly finishing: AbortSignal
  work(ms: Milliseconds, signal?: AbortSignal): Promise<void>
  tolerate(call: Promise<unknown>): Promise<unknown>
}

const backoffMs = 200
const jobIds = ['a', 'b', 'c']
const usualCalls = ['add', 'add', 'add', 'replace', 'replace', 'retry', 'cancel'] as const
const rareCalls = ['pause', 'retryAll', 'clear'] as const

export class QueueUser {
  readonly #stage: Stage
  readonly #jobs: Jobs
  readonly #owner: OwningProgram
  readonly #queue: Queue<JobInput, AttemptRecord>

  constructor(stage: Stage, jobs: Jobs, store: Store, owner: OwningProgram) {
    const { pace } = stage.options
    this.#stage = stage
    this.#jobs = jobs
    this.#owner = owner
    this.#queue = store.queue(queueName, { keep: pace, keepFailed: 5 * pace })
  }

  /** Makes one call that changes the queue, or a few edits of one job. */
  async call(): Promise<void> {
    const { random, isSettling } = this.#stage
    const { pendingCancels, isPaused } = this.#jobs
    if (isPaused && (isSettling || random.chance(0.5))) await this.#queue.resume()
    if (isSettling) return
    const id = random.pick(jobIds)
    const kind = random.pick(random.chance(0.15) ? rareCalls : usualCalls)
    if (kind === 'retry') await this.#queue.retry(id)
    else if (kind === 'pause' || kind === 'retryAll') await this.#queue[kind]()
    else if (kind === 'clear') {
      const state = random.pick(['waiting', 'done', 'failed'] as const)
      this.#jobs.pendingClears += Number(state === 'waiting')
      await this.#queue.clear(state)
      this.#jobs.pendingClears -= Number(state === 'waiting')
    } else if (kind === 'replace') {
      for (let left = random.integer(1, 3); left > 0; left--) await this.#addJobs([id], true)
    } else if (kind === 'cancel') {
      pendingCancels.set(id, (pendingCancels.get(id) ?? 0) + 1)
      await this.#queue.cancel(id)
      pendingCancels.set(id, (pendingCancels.get(id) ?? 0) - 1)
    } else {
      const some = [id, undefined, undefined, undefined].slice(0, random.integer(1, 4))
      await this.#addJobs(some, false)
    }
  }

  /** Overfills the cache of one lane, after the last restart of a worker. */
  async addBurst(): Promise<void> {
    await this.#owner.work(this.#stage.drawMs(2500, 3000))
    await this.#addJobs(new Array(4).fill(undefined), false, 500 * this.#stage.options.pace)
  }

  /** Runs a worker for a while. The last workers never stop, as a restart could hide stuck jobs. */
  async work(): Promise<void> {
    const [stage, owner] = [this.#stage, this.#owner]
    const { random, options, marks } = stage
    const stop = new AbortController()
    void owner.work(stage.drawMs(500, 15_000)).then(() => stage.isSettling || stop.abort())
    const forgetOwner = onAbort(owner.finishing, () => stop.abort())
    const isStopped = (): boolean => stop.signal.aborted || !owner.isRunning
    const [concurrency, runs] = [random.pick([1, 2, 4]), new Set<JobRun>()]
    const handle = (input: JobInput, run: JobRun): Promise<AttemptRecord> => {
      const postpones = !stage.isSettling && random.chance(0.1)
      this.#jobs.started(owner.name, input, run, () => postpones || isStopped())
      if (postpones) throw new RetryLater(random.pick([0, 0.5 * options.pace]))
      const held = runs.size < concurrency ? 0 : [...runs].filter((one) => one.isHeld()).length
      stage.check('starts are allowed', held >= concurrency && `${owner.name} runs too many jobs`)
      runs.add(run)
      return this.#handleJob(input, run).finally(() => runs.delete(run))
    }
    const onError = (error: unknown, id?: string): void => {
      stage.trace(`${owner.name} reports of ${id ? `the job ${id}` : 'its worker'}: ${error}`)
      if (/has crashed/.test(`${error}`)) marks.hit('job of a lost worker recovered')
      if (/cannot be stored/.test(`${error}`)) marks.hit('result of a job refused')
      if (id === undefined) stage.spawn(owner.tolerate(Promise.reject(error)))
    }
    await this.#queue
      .work(handle, {
        ...{ attempts: attemptsMax, concurrency, onError, signal: stop.signal },
        ...{ ttl: ttlSeconds * options.pace, timeLimit: 5 * options.pace },
        ...{ backoff: `${backoffMs * options.pace}ms`, grace: random.pick([0, options.pace]) },
      })
      .finally(forgetOwner)
  }

  async #addJobs(ids: (string | undefined)[], replace: boolean, burstMs = 0): Promise<void> {
    const stage = this.#stage
    const { now } = stage
    const jobs = ids.map((id) => this.#drawJob(id, replace, burstMs))
    const results = await this.#queue.addAll(jobs).catch(({ cause }) => Promise.reject(cause))
    if (stage.hadRestore(now)) return
    for (const [at, { id, added }] of results.entries()) {
      const isStored = this.#jobs.storedSerials.has(jobs[at]?.input.serial as number)
      const isWrong = added !== isStored || (replace && !added)
      stage.check('jobs are kept', isWrong && `add wrongly reports ${added} for the job ${id}`)
    }
  }

  #drawJob(id: string | undefined, replace: boolean, burstMs: number): NewJob<JobInput> {
    const stage = this.#stage
    const { random } = stage
    const serial = ++this.#jobs.serialCount
    const delayMs = burstMs || (random.chance(0.3) ? Math.ceil(stage.drawMs(1, 3000)) : 0)
    const kind = random.chance(0.8) ? 'usual' : random.pick(['throws', 'is hopeless'] as const)
    return {
      input: { serial, kind, replace, dueMs: Math.floor(stage.now) + delayMs },
      ...{ id, replace, delay: `${delayMs}ms`, do: [{ put: orderKey, value: serial }] },
      priority: burstMs > 0 ? 'normal' : random.pick(['high', 'normal', 'low'] as const),
    }
  }

  /** Handles a job. Some attempts outlast their lease or time limit, or ignore their signal. */
  async #handleJob({ serial, kind }: JobInput, run: JobRun): Promise<AttemptRecord> {
    const stage = this.#stage
    const { random, isSettling, options } = stage
    const receipt = { id: run.id, serial, token: run.fencingToken, hasSucceeded: false }
    // Use only four keys, so that they fit into a small quota and different jobs conflict.
    run.changes.push({ put: attemptKeyPrefix + (serial % 4), value: receipt })
    if (!isSettling && random.chance(0.03)) await new Promise(() => {})
    const ms = isSettling ? 0 : stage.drawMs(0, random.pick([0, 300, 300, 6000]))
    const signal = ms > 0 && random.chance(0.5) ? run.signal : undefined
    if (ms > 0) await this.#owner.work(ms, signal)
    if (kind === 'is hopeless') {
      if (random.chance(0.3)) throw new PermanentError('the job is hopeless')
      // The worker refuses a value that is no JSON, and the store two puts of one key.
      if (random.chance(0.5)) run.changes.push({ put: orderKey, value: Number.NaN })
      else run.changes.push(...run.changes)
    } else if (kind === 'throws' || random.chance(0.1)) {
      const waitMs = backoffMs * options.pace * 2 ** (run.attempt - 1)
      throw new Error(`the attempt fails until ${Math.floor(stage.now) + waitMs}`)
    } else receipt.hasSucceeded = !signal?.aborted
    return receipt
  }
}
