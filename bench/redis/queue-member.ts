/** One of three programs that add and run jobs: with `openStore`, or with BullMQ. */
import { setTimeout as delay } from 'node:timers/promises'
import { type MemberStore, openStore } from 'kontiki'
import { decodeStoreResult, encodeStoreRequest } from 'kontiki/internal/store/machine/index.js'
import { answerParent, fromParent } from '../load/group.mjs'
import { closedLoop } from '../load/loops.mjs'
import { loadBullMq } from './bullmq.ts'

/** Only BullMQ has a `primaryPort`. */
const given = fromParent<{ quotaBytes?: number; primaryPort?: number }>()

/** An input has 200 bytes as JSON. */
interface Input {
  readonly addedAt: string
  readonly text: string
}

/** One system's way to add and to run jobs. */
interface Jobs {
  add(input: Input, delay?: string): Promise<unknown>
  /** Returns the function that stops the worker. */
  work(handle: (input: Input) => unknown, concurrency: number): () => Promise<void>
}

/** The times of the handlers of one worker, in milliseconds. */
export interface Handled {
  readonly firstMs: number
  readonly lastMs: number
  /** From `add` to the handler. In a worker that adds jobs: from one handler to the next. */
  readonly waitsMs: readonly number[]
}

let store: MemberStore | undefined
let jobs: Jobs
let stop: () => Promise<void>
let handled = { firstMs: 0, lastMs: 0, waitsMs: [] as number[] }

/** All processes of a host share this clock. */
const now = (): number => Number(process.hrtime.bigint()) / 1e6
const text = 'x'.repeat(160)
const add = (delay?: string) => jobs.add({ addedAt: now().toFixed(3).padStart(16), text }, delay)

async function openKontiki({ place, quotaBytes }: typeof given) {
  store = await openStore({ ...place, ...(quotaBytes && { quotaBytes }) })
  await store.ready()
  const queue = store.queue<Input>('jobs')
  jobs = {
    add: (input, delay) => queue.add(input, { delay }),
    work(handle, concurrency) {
      const stopped = new AbortController()
      const ended = queue.work(handle, { concurrency, signal: stopped.signal })
      return () => {
        stopped.abort()
        return ended
      }
    },
  }
}

/** The jobs have the attempts and the retention that are the defaults of Kontiki. */
async function openBullMq(port: number): Promise<void> {
  const { Queue, Worker } = loadBullMq()
  const connection = { host: '127.0.0.1', port }
  const retention = { removeOnComplete: { age: 3600 }, removeOnFail: { age: 7 * 86_400 } }
  const queue = new Queue('jobs', { connection, defaultJobOptions: { attempts: 5, ...retention } })
  await queue.waitUntilReady()
  jobs = {
    add: (input) => queue.add('job', input),
    work(handle, concurrency) {
      const run = async ({ data }: { data: Input }) => handle(data)
      const worker = new Worker('jobs', run, { connection, concurrency })
      return () => worker.close()
    },
  }
}

answerParent({
  start: () => {
    const port = given.primaryPort
    return port === undefined ? openKontiki(given) : openBullMq(port)
  },
  /** Whether the leader or the primary is on another host. */
  follows: () => store === undefined || store.server.status().role === 'follower',
  add: (load: { inFlight: number; measureMs: number }) => {
    return closedLoop({ ...load, warmUpMs: 0, operation: () => add() })
  },
  async fill({ count, delay }: { count: number; delay?: string }): Promise<void> {
    const addSome = async (): Promise<void> => {
      while (count-- > 0) await add(delay)
    }
    await Promise.all(Array.from({ length: 256 }, addSome))
  },
  /** Adds jobs at a fixed rate, whether earlier calls have ended or not. Returns the errors. */
  async addSteadily({ count, perSecond }: { count: number; perSecond: number }) {
    const [fromMs, errors, calls] = [now(), [] as string[], [] as Promise<unknown>[]]
    for (let at = 0; at < count; at++) {
      const leftMs = fromMs + (1000 * at) / perSecond - now()
      if (leftMs > 0) await delay(leftMs)
      calls.push(add().catch((error) => errors.push(String(error))))
    }
    await Promise.all(calls)
    return errors
  },
  /** With `adds`, each handler adds a job, so that the backlog keeps its size. */
  work({ concurrency, adds = false }: { concurrency: number; adds?: boolean }): void {
    handled = { firstMs: 0, lastMs: now(), waitsMs: [] }
    stop = jobs.work(async ({ addedAt }) => {
      handled.firstMs ||= now()
      handled.waitsMs.push(now() - (adds ? handled.lastMs : Number(addedAt)))
      if (adds) await add()
      handled.lastMs = now()
    }, concurrency)
  },
  count: () => handled.waitsMs.length,
  stop: (): Promise<Handled> => stop().then(() => handled),
  usage() {
    const { user, system } = process.cpuUsage()
    const entries = store?.server.status().commitIndex ?? 0
    return { cpuUs: user + system, entries, peakBytes: 1024 * process.resourceUsage().maxRSS }
  },
  async size() {
    const stats = await (store as MemberStore).server.query(encodeStoreRequest({ kind: 'stats' }))
    return { ...decodeStoreResult(stats), residentBytes: process.memoryUsage.rss() }
  },
})
