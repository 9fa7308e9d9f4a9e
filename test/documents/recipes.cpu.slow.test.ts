/** The recipes of the examples, on simulated clusters whose servers and programs fail. */
import { join } from 'node:path'
import { openCluster } from '@kontiki/testing'
import { bytesCodec } from 'kontiki'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { Instances } from '../harness/instances.ts'
import { waitFor } from '../harness/waiting.ts'

/** These recipes are JavaScript, without types. */
const recipe = (name: string) => import(join(import.meta.dirname, `../../examples/recipes/${name}`))
const { runCron } = await recipe('cron.mjs')
const { changeDocument, FencedDocument } = await recipe('fenced-lock.mjs')
const { followConfig } = await recipe('live-config.mjs')
const { discover, register } = await recipe('registry.mjs')
const { countRequest, RateLimited } = await recipe('rate-limiter.mjs')

/** `SEEDS=100 npm test -- recipes.cpu.slow` tries more sequences of faults. */
const seeds = Array.from({ length: Number(process.env.SEEDS ?? 10) }, (_, at) => at + 1)

/** Simulated time, in which each election gives all leases their full time again. */
const patienceMs = 600_000

function open(seed: number) {
  const cluster = openCluster(3, { store: true, seed, faults: true, historyMs: 2000 })
  onTestFinished(() => cluster.close())
  const until = (condition: () => boolean) => cluster.until(condition, patienceMs)
  const { connect } = cluster
  return { cluster, until, ada: connect('ada'), bob: connect('bob'), eve: connect('eve') }
}

/** Fails the tests if a task ends with an error before the cluster is closed. */
function inBackground(task: Promise<unknown>): void {
  task.catch((error) => expect(error).toMatchObject({ code: 'CLOSED' }))
}

test.each(['5m', '0 * * * *', 1.5, undefined])('cron refuses the period %j', (period) => {
  expect(() => runCron(open(1).ada, 'report', period, () => {})).toThrow('whole seconds')
})

function openCalm() {
  const cluster = openCluster(1, { store: true })
  onTestFinished(() => cluster.close())
  return cluster.connect('producer')
}

test('the registry and the configuration work in real members, of which one restarts', async () => {
  const instances = new Instances()
  const start = async (name: string) => {
    const store = await instances.open(name)
    await store.ready()
    inBackground(register(store, 'api', name))
    return { store, config: await followConfig(store, 'config', ({ price = 10 }) => price) }
  }
  const [a, b] = await Promise.all([start('a'), start('b'), start('c')])
  const untilListed = async (names: string) => {
    for await (const listed of discover(a.store, 'api')) if (listed.join() === names) return
  }
  await untilListed('a,b,c')
  await instances.close(b.store)
  await untilListed('a,c')
  await a.store.put('config', { price: 7 })
  await waitFor('the new price', () => a.config.current === 7)
  expect((await start('b')).config.current).toBe(7)
  await untilListed('a,b,c')
})

test('the rate limiter reports the rest of the window', async () => {
  const store = openCalm()
  const count = () => countRequest(store, 'ada', { limit: 1, windowMs: 60_000 })
  await count()
  const endsAt = Number((await store.get('requests/ada'))?.expiresAt)
  const clock = vi.spyOn(Date, 'now').mockReturnValue(endsAt - 1234)
  onTestFinished(() => clock.mockRestore())
  await expect(count()).rejects.toMatchObject({ retryAfterMs: 1234 })
})

describe.each(seeds)('with seed %i,', (seed) => {
  test('cron finishes every period in order, after a crash and after an error', async () => {
    const { until, ada, bob } = open(seed)
    const begun: number[] = []
    const finished = new Set<number>()
    for (const store of [ada, bob]) {
      const task = async ({ from }: { from: Date }) => {
        begun.push(from.getTime())
        if (begun.length === 1) store.crash()
        if (begun.length === 3) throw new Error('a mistake')
        await store.sleep(100)
        finished.add(from.getTime())
      }
      void runCron(store, 'report', 2, task, { onError: () => {} })
    }
    await until(() => finished.size === 6)
    expect([...finished]).toEqual([0, 1, 2, 3, 4, 5].map((at) => Number(begun[0]) + at * 2000))
  })

  test('a fenced lock refuses a paused holder, even before the next one has written', async () => {
    const { until, ada, bob } = open(seed)
    const document = new FencedDocument([])
    let isPaused = false
    const late = changeDocument(ada, 'list', document, async (names: string[]) => {
      ada.pause()
      isPaused = true
      await ada.sleep(1)
      return [...names, 'ada']
    })
    await until(() => isPaused)
    await changeDocument(bob, 'list', document, async (names: string[]) => {
      ada.resume()
      await expect(late).rejects.toThrow('has passed to another')
      return [...names, 'bob']
    })
    expect(document.value).toEqual(['bob'])
  })

  test('a configuration ignores invalid values, and catches up after a partition', async () => {
    const { cluster, until, ada, bob } = open(seed)
    const errors: unknown[] = []
    const onError = (error: unknown) => errors.push(error)
    const config = await followConfig(ada, 'config', ({ size = 1 }) => size, { onError })
    expect(config.current).toBe(1)
    await bob.put('config', { size: 2 })
    await until(() => config.current === 2)
    await bob.typed('', bytesCodec).put('config', Buffer.from('{ size'))
    await until(() => errors.length > 0)
    expect(config.current).toBe(2)
    await cluster.settle()
    cluster.partition(['ada'])
    for (const size of [3, 4, 5]) await bob.put('config', { size })
    await cluster.run(4000)
    for (const id of cluster.serverIds) cluster.restart(id)
    cluster.heal()
    await until(() => config.current === 5)
  })

  test('the registry drops failed instances, and lists a paused one again', async () => {
    const { until, ada, bob, eve } = open(seed)
    const stop = new AbortController()
    const registered = register(ada, 'api', 'ada', { ttl: 2, signal: stop.signal })
    inBackground(register(bob, 'api', 'bob', { ttl: 2 }))
    let listed = ''
    const follow = async () => {
      for await (const addresses of discover(eve, 'api')) listed = addresses.join()
    }
    inBackground(follow())
    await until(() => listed === 'ada,bob')
    ada.pause()
    bob.crash()
    await until(() => listed === '')
    ada.resume()
    await until(() => listed === 'ada')
    stop.abort(new Error('enough'))
    await expect(registered).rejects.toThrow('enough')
    await until(() => listed === '')
  })

  test('the rate limiter admits exactly its limit while all servers restart', async () => {
    const { cluster, until, ada, bob, eve } = open(seed)
    const rule = { limit: 7, windowMs: 120_000 }
    let admitted = 0
    const requests = [ada, bob, eve].flatMap((store) => {
      return [1, 2, 3, 4].map(() => countRequest(store, 'user', rule).then(() => admitted++))
    })
    const outcomes = Promise.allSettled(requests)
    await until(() => admitted >= 2)
    for (const id of cluster.serverIds) cluster.restart(id)
    const refused = (await outcomes).filter(({ status }) => status === 'rejected')
    expect(refused).toMatchObject(Array(5).fill({ reason: expect.any(RateLimited) }))
    await cluster.settle()
    // If the faults have delayed the feature, the key has a lease, which ends up to 2 s late.
    await cluster.run(rule.windowMs + 2000)
    expect(await ada.get('requests/user')).toBeNull()
    await countRequest(ada, 'user', rule)
  })
})
