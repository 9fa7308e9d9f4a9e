/** An instance that holds a lock, runs a job and reads a key, and counts what goes wrong. */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { connectStore, openStore, type Store } from 'kontiki'
import { answerParent } from '../load/group.mjs'

const { number, ports, directory, kind } = JSON.parse(process.argv[2] as string)
const servers = [0, 1, 2].map((at) => `s${at}=127.0.0.1:${ports[at]}`).join()
const counts = { 'lost locks': 0, 'lost jobs': 0, 'failed reads': 0, reads: 0 }
let store: Store

/** The first three processes are the members. Further ones are their workers, or clients. */
async function open(): Promise<void> {
  const id = `s${number % 3}`
  const place = { id, servers, dataDir: join(directory, id), bootstrap: true }
  if (kind === 'client' && number >= 3) store = connectStore({ servers })
  else store = await openStore({ ...place, thread: kind === 'thread' })
  await store.ready()
}

function countLoss(name: keyof typeof counts, signal: AbortSignal): Promise<number> {
  return new Promise((resolve) => signal.addEventListener('abort', () => resolve(counts[name]++)))
}

async function repeat(step: () => Promise<unknown>): Promise<never> {
  for (;;) await step().catch(() => sleep(100))
}

async function begin(): Promise<void> {
  await new Promise<void>((held) => {
    const hold = ({ signal }: { signal: AbortSignal }) => {
      held()
      return countLoss('lost locks', signal)
    }
    void repeat(() => store.lock(`lock/${number}`, hold))
  })
  const queue = store.queue(`queue-${number}`)
  await queue.add(null)
  await new Promise<void>((running) => {
    const handle = (_input: unknown, { signal }: { signal: AbortSignal }) => {
      running()
      return countLoss('lost jobs', signal)
    }
    void queue.work(handle, { onError() {} })
  })
  setInterval(() => {
    counts.reads += 1
    store.get('key').catch(() => counts['failed reads']++)
  }, 1000)
}

process.removeAllListeners('warning')
answerParent({ start: () => {}, open, begin, counts: () => counts })
