/** The group of the queue, beside BullMQ: the calls that handle many jobs at once. */
import { equal } from 'node:assert/strict'
import { installBullMq, loadBullMq } from '../redis/bullmq.ts'
import { findServer } from '../redis/valkey.ts'
import { itemOf } from './items.ts'
import { countOf, listOf, repeat } from './repetition.ts'
import { openStoreBy } from './stores.ts'
import type { SweepGroup } from './sweep-group.ts'
import type { Trial } from './trial.ts'
import { startValkey } from './valkey-keys.ts'

export const queueGroup: SweepGroup = {
  name: 'queue',
  size: 50_000,
  peer: {
    name: 'BullMQ',
    checkInstalled() {
      findServer()
      installBullMq()
    },
  },
  measure,
}

type State = 'waiting' | 'done'

interface QueueCalls {
  addAll(inputs: readonly object[]): Promise<unknown>
  count(state: State): Promise<number>
  /** Lists the jobs, and resolves with their number. */
  list(state: State): Promise<number>
  clear(state: State): Promise<unknown>
  retryAll(): Promise<unknown>
  /** Runs a worker until `count` jobs have ended. */
  work(count: number, handle: () => string): Promise<void>
}

const concurrency = 64

async function openOwnQueue(trial: Trial): Promise<QueueCalls> {
  const queue = (await openStoreBy(trial, 'member')).queue('q')
  return {
    addAll: (inputs) => queue.addAll(inputs.map((input) => ({ input }))),
    count: async (state) => (await queue.counts())[state],
    list: (state) => countOf(queue.jobs(state)),
    clear: (state) => queue.clear(state),
    retryAll: () => queue.retryAll(),
    async work(count, handle) {
      const stop = new AbortController()
      const ended = countDown(count, () => stop.abort())
      const { signal } = stop
      await queue.work(handle, { concurrency, attempts: 1, signal, onDone: ended, onError: ended })
    },
  }
}

async function openBullMq(trial: Trial): Promise<QueueCalls> {
  const { Queue, Worker } = loadBullMq()
  const connect = await startValkey(trial)
  const queue = new Queue('q', { connection: connect() })
  const states = { waiting: 'waiting', done: 'completed' }
  return {
    async addAll(inputs) {
      for (let at = 0; at < inputs.length; at += 1000) {
        await queue.addBulk(inputs.slice(at, at + 1000).map((data) => ({ name: 'job', data })))
      }
    },
    count: async (state) => (await queue.getJobCounts())[states[state]],
    list: async (state) => (await queue.getJobs([states[state]])).length,
    clear: (state) => queue.clean(0, 0, state === 'waiting' ? 'wait' : 'completed'),
    retryAll: () => queue.retryJobs(),
    async work(count, handle) {
      const worker = new Worker('q', async () => handle(), { connection: connect(), concurrency })
      await new Promise<void>((resolve) => {
        const ended = countDown(count, resolve)
        worker.on('completed', ended).on('failed', ended)
      })
      await worker.close()
    },
  }
}

/** Returns a function that calls `done` when it is called for the `count`th time. */
function countDown(count: number, done: () => void): () => void {
  let left = count
  return () => {
    if (--left === 0) done()
  }
}

function fail(): never {
  throw new Error('failed')
}

async function measure(trial: Trial, n: number): Promise<void> {
  const queue = await (trial.isKontiki ? openOwnQueue : openBullMq)(trial)
  await trial.time('addAll', () => queue.addAll(listOf(n, itemOf)))
  await trial.time('20 counts', () =>
    repeat(20, 1, async () => equal(await queue.count('waiting'), n)),
  )
  await trial.time('list waiting', async () => equal(await queue.list('waiting'), n))
  await trial.time('clear waiting', () => queue.clear('waiting'))
  await queue.addAll(listOf(n / 10, itemOf))
  await trial.time('n/10 jobs fail', () => queue.work(n / 10, fail))
  await trial.time('retryAll of n/10', () => queue.retryAll())
  await trial.time('n/10 jobs succeed', () => queue.work(n / 10, () => 'done'))
  await trial.time('list n/10 done', async () => equal(await queue.list('done'), n / 10))
  await trial.time('clear n/10 done', () => queue.clear('done'))
  equal(await queue.count('done'), 0)
}
