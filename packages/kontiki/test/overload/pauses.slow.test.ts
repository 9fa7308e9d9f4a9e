/** Pauses far below the time to live of a lease cost no lock and no job. */
import { expect, test } from 'vitest'
import { type Instance, type LoadedCluster, startCluster } from './loaded-cluster.ts'

/** Lets each member run for 50 to 100 ms at a time, between pauses of up to 1.5 s. */
async function starve({ world, members }: LoadedCluster, forMs: number): Promise<void> {
  const end = world.now + forMs
  const pauses = members.map(async ({ block }) => {
    while (world.now < end) {
      const pauseMs = world.random.between(1, 1500)
      block(pauseMs)
      await world.sleep(pauseMs + world.random.between(50, 100))
    }
  })
  await Promise.all(pauses)
}

test.each<[string, (cluster: LoadedCluster) => Instance[]]>([
  ['members', ({ members }) => members.map(({ store }) => store)],
  ['clients', ({ connect }) => Array.from({ length: 3 }, connect)],
])('%s keep their locks and jobs while all members pause repeatedly', async (_name, callers) => {
  const cluster = await startCluster()
  const signals: AbortSignal[] = []
  const hold = ({ signal }: { signal: AbortSignal }) => new Promise(() => signals.push(signal))
  for (const [place, instance] of callers(cluster).entries()) {
    const queue = instance.queue(`own-${place}`)
    await queue.add(null)
    queue.work((_input, job) => hold(job), { onError() {} }).catch(() => {})
    instance.lock(`own/${place}`, hold).catch(() => {})
  }
  await cluster.world.waitFor('all locks and jobs are held', () => signals.length === 6)
  await starve(cluster, 120_000)
  expect(signals.filter(({ aborted }) => aborted)).toHaveLength(0)
})
