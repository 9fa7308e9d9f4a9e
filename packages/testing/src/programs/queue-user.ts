/** What a program does with the job queue. It adds, cancels and retries jobs, and runs them. */
import type { Milliseconds } from 'kontiki/internal/raft'
import { type JobRun, PermanentError, type Queue, type Store } from 'kontiki/internal/store-api'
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
  work(ms: Milliseconds, signal?: AbortSignal): Promise<void>
  rethrowUnlessExpected(error: unknown): void
}

const jobIds = ['a', 'b', 'c']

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

  /** Retries or cancels a job, or adds jobs concurrently so that they can share a log entry. */
  async call(): Promise<void> {
    const { random, isSettling } = this.#stage
    if (isSettling) return
    const { pendingCancels } = this.#jobs
    const id = random.pick(jobIds)
    const kind = random.pick(['add', 'add', 'add', 'retry', 'cancel'] as const)
    if (kind === 'retry') await this.#queue.retry(id)
    else if (kind === 'cancel') {
      pendingCancels.set(id, (pendingCancels.get(id) ?? 0) + 1)
      await this.#queue.cancel(id)
      pendingCancels.set(id, (pendingCancels.get(id) ?? 0) - 1)
    } else {
      const some = [id, undefined, undefined, undefined].slice(0, random.integer(1, 4))
      await Promise.all(some.map((one) => this.#addJob(one)))
    }
  }

  /** Runs a worker for a while. The last workers never stop, as a restart could hide stuck jobs. */
  async work(): Promise<void> {
    const [stage, owner] = [this.#stage, this.#owner]
    const { random, options, marks } = stage
    const stop = new AbortController()
    void owner.work(stage.drawMs(500, 15_000)).then(() => stage.isSettling || stop.abort())
    const isStopped = (): boolean => stop.signal.aborted || !owner.isRunning
    const handle = (input: JobInput, run: JobRun): Promise<AttemptRecord> => {
      this.#jobs.started(owner.name, input, run, isStopped)
      return this.#handleJob(input, run)
    }
    const onError = (error: unknown, id?: string): void => {
      const { code } = error as { code?: string }
      stage.trace(`${owner.name} reports of ${id ? `the job ${id}` : 'its worker'}: ${error}`)
      if (/has crashed/.test(`${error}`)) marks.hit('job of a lost worker recovered')
      // Finishing a job needs key expiry, and fails with `malformed` until that is activated.
      if (id !== undefined || code === 'malformed') return
      stage.spawn(Promise.resolve().then(() => owner.rethrowUnlessExpected(error)))
    }
    await this.#queue.work(handle, {
      ...{ attempts: attemptsMax, onError, signal: stop.signal },
      concurrency: random.pick([1, 2, 4]),
      ...{ ttl: ttlSeconds * options.pace, timeLimit: 5 * options.pace },
      ...{ backoff: 0.2 * options.pace, grace: random.pick([0, options.pace]) },
    })
  }

  async #addJob(id: string | undefined): Promise<void> {
    const stage = this.#stage
    const { random, history } = stage
    const { generation } = history
    const serial = ++this.#jobs.serialCount
    const delayMs = random.chance(0.3) ? Math.ceil(stage.drawMs(1, 3000)) : 0
    const kind = random.chance(0.8) ? 'usual' : random.pick(['throws', 'is hopeless'] as const)
    const { added } = await this.#queue.add(
      { serial, kind, dueMs: Math.floor(stage.now) + delayMs },
      {
        ...{ id, delay: `${delayMs}ms`, priority: random.pick(['high', 'normal', 'low'] as const) },
        do: [{ put: orderKey, value: serial }],
      },
    )
    if (added === this.#jobs.storedSerials.has(serial) || generation !== history.generation) return
    stage.fail('no job is lost', `add reports ${added} for the job ${id}, but the store differs`)
  }

  /** Handles a job. Some attempts outlast their lease or time limit, or ignore their signal. */
  async #handleJob({ serial, kind }: JobInput, run: JobRun): Promise<AttemptRecord> {
    const stage = this.#stage
    const { random, isSettling } = stage
    const receipt = { id: run.id, serial, token: run.fencingToken }
    // Use only four keys, so that they fit into a small quota and different jobs conflict.
    run.changes.push({ put: attemptKeyPrefix + (serial % 4), value: receipt })
    if (!isSettling && random.chance(0.03)) await new Promise(() => {})
    const ms = isSettling ? 0 : stage.drawMs(0, random.pick([0, 300, 300, 6000]))
    if (ms > 0) await this.#owner.work(ms, random.chance(0.5) ? run.signal : undefined)
    if (kind === 'is hopeless') throw new PermanentError('the job is hopeless')
    if (kind === 'throws' || random.chance(0.1)) throw new Error('the attempt fails')
    return receipt
  }
}
