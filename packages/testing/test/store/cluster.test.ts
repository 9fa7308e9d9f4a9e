/** The store's API on a simulated cluster, with programs that crash, pause or are cut off. */
import { expect, onTestFinished, test } from 'vitest'
import { openCluster, type StoreClusterSettings } from '../../src/index.ts'

function open(settings: Partial<StoreClusterSettings> = {}) {
  const cluster = openCluster(3, { ...settings, store: true })
  onTestFinished(() => cluster.close())
  return { cluster, ada: cluster.connect('ada'), bob: cluster.connect('bob') }
}

test('a leader remains while its program runs, and is replaced after a crash', async () => {
  const { cluster, ada, bob } = open()
  await ada.election('job').campaign({ ttl: '3s' })
  const next = bob.election('job').campaign()
  await cluster.run(8000)
  expect(await bob.election('job').leader()).toMatchObject({ candidate: 'ada' })
  ada.crash()
  const crashedAt = cluster.nowMs
  await next
  expect(cluster.nowMs - crashedAt).toBeGreaterThan(2000)
  expect(cluster.nowMs - crashedAt).toBeLessThan(6000)
})

test('a paused program notices the loss of its lease when it continues', async () => {
  const { ada, bob } = open()
  const lease = await ada.lease('1s')
  await ada.put('worker', 1, { lease })
  ada.pause()
  expect((await bob.watch('worker').next()).value).toMatchObject({ kind: 'delete' })
  expect(lease.signal.aborted).toBe(false)
  ada.resume()
  await ada.sleep(1)
  expect(lease.signal.aborted).toBe(true)
})

test('a signal that is first read after the end of its lock is aborted', async () => {
  const { cluster, ada } = open()
  const released = await ada.lock('job', (lock) => lock)
  expect(released.signal.reason).toMatchObject({ code: 'leaseNotFound' })
  const lease = await ada.lease('1m')
  await cluster.close()
  await lease.close()
  expect(lease.signal.reason).toMatchObject({ code: 'CLOSED' })
})

test('a partition cuts off one program until it is healed', async () => {
  const { cluster, ada, bob } = open()
  cluster.partition(['ada'])
  await bob.put('color', 'green')
  await expect(ada.get('color', { timeoutMs: 1000 })).rejects.toMatchObject({ code: 'TIMEOUT' })
  cluster.heal()
  expect(await ada.get('color')).toMatchObject({ value: 'green' })
})

test('a watch continues after all servers have lost their power', async () => {
  const { cluster, ada, bob } = open()
  const next = ada.watch('color', { fromRevision: 1 }).next()
  await bob.ready()
  for (const id of cluster.serverIds) cluster.restart(id)
  await bob.put('color', 'green')
  expect((await next).value).toMatchObject({ entry: { value: 'green' } })
})

test('the same seed repeats a run with faults', async () => {
  const run = async (seed: number) => {
    const { cluster, ada, bob } = open({ seed, faults: true })
    const runs: unknown[] = []
    for (const [at, store] of [ada, bob].entries()) {
      void store.every('tick', '1s', ({ time }) => runs.push([at, time, cluster.nowMs]))
    }
    await cluster.until(() => runs.length === 5)
    runs.push((await ada.lease('1s')).id)
    await cluster.close()
    return runs
  }
  const first = await run(1)
  expect(await run(1)).toEqual(first)
  expect(await run(2)).not.toEqual(first)
})

test('closing the cluster ends watches and leases, and names are used once', async () => {
  const { cluster, ada } = open()
  expect(() => cluster.connect('ada')).toThrow('must differ')
  const ended = expect(ada.watch('color').next()).rejects.toMatchObject({ code: 'CLOSED' })
  const lease = await ada.lease('1m')
  await cluster.close()
  await ended
  expect(lease.signal.aborted).toBe(true)
  expect(() => cluster.connect('eve')).toThrow('closed')
})

test('`every` leaves out no interval after a run that ends in the next one', async () => {
  const { cluster, ada } = open()
  const times: number[] = []
  void ada.every('slow', '2s', async ({ time }) => {
    if (times.push(time.getTime()) === 2) await ada.sleep(2100)
  })
  await cluster.until(() => times.length === 4)
  expect(times).toEqual([0, 2000, 4000, 6000])
})

test('`every` reports a full store, and continues when there is space', async () => {
  const { cluster, ada } = open({ quotaBytes: 10_000 })
  await cluster.until(() => cluster.status('s1')?.machine.quotaBytes === 10_000)
  await ada.put('large', 'x'.repeat(9500))
  await expect(ada.put('more', 'x'.repeat(1000))).rejects.toMatchObject({ code: 'noSpace' })
  const events: unknown[] = []
  void ada.every('task', '1s', () => events.push('run'), { onError: (error) => events.push(error) })
  await cluster.until(() => events.length > 0)
  expect(events).toMatchObject([{ code: 'noSpace' }])
  await ada.delete('large')
  await cluster.until(() => events.includes('run'))
})

test('`observe` reports whole states, also after the history is compacted', async () => {
  const { cluster, ada, bob } = open({ historyMs: 500 })
  const states = ada.observe({ prefix: 'pair/' })
  const next = async () => (await states.next()).value?.map(({ value }) => value)
  expect(await next()).toEqual([])
  const both = next()
  await cluster.run(100)
  await bob.transaction({ do: [1, 2].map((value) => ({ put: `pair/${value}`, value })) })
  expect(await both).toEqual([1, 2])
  await bob.delete('pair/1')
  const { revision } = await bob.put('other', 0)
  await cluster.until(() => cluster.status('s1')?.machine.compactRevision === revision)
  await cluster.settle()
  expect(await next()).toEqual([2])
})

test('`retry` repeats an action after an outage, but not after other errors', async () => {
  const { cluster, ada } = open()
  let attempts = 0
  await ada.retry(async () => {
    if (++attempts === 1) cluster.partition(['ada'])
    await ada.put('color', 'green', { timeoutMs: 500 }).finally(() => cluster.heal())
  })
  expect(attempts).toBe(2)
  await expect(ada.retry(() => ada.put('', 1))).rejects.toMatchObject({ code: 'keyEmpty' })
})

test('the signal of a lock ends the wait while the cluster does not answer', async () => {
  const { cluster, ada } = open()
  cluster.partition(['ada'])
  const abort = new AbortController()
  const waiting = ada.lock('job', () => {}, { signal: abort.signal })
  await cluster.run(100)
  abort.abort()
  await expect(waiting).rejects.toMatchObject({ code: 'ABORTED' })
})

test.each([1, 2, 3, 4])(
  'a partition cuts the first connections too, with seed %i',
  async (seed) => {
    const { cluster, ada } = open({ seed })
    await ada.put('before', 1)
    await cluster.run(100)
    const cut = cluster.serverIds.findLast((id) => id !== cluster.leader) as string
    const lastIndex = cluster.status(cut)?.lastLogIndex
    cluster.partition([cut], ['ada', ...cluster.serverIds.filter((id) => id !== cut)])
    await ada.put('during', 2)
    await cluster.run(100)
    expect(cluster.status(cut)?.lastLogIndex).toBe(lastIndex)
  },
)
