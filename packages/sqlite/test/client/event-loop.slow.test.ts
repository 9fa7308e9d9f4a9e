/** No loop of awaited calls keeps the event loop from its timers, in real and in simulated time. */
import { setImmediate } from 'node:timers'
import { openCluster } from '@kontiki/testing'
import { connectStore, defineMachine, openClient, openServer, openStore } from 'kontiki'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { Trial } from '../../src/engine/trial.ts'
import { defineDatabase, openDatabase } from '../../src/index.ts'
import { type Calls, findBlocking } from '../blocking.ts'
import { newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const stale = { consistency: 'stale' } as const
const migrations = ['CREATE TABLE t (id INTEGER PRIMARY KEY)']
const byKey = 'SELECT * FROM t WHERE id = 1'
const machine = defineMachine({
  version: 1,
  state: () => ({ n: 0 }),
  commands: { add: (state) => ++state.n },
  queries: { n: (state) => state.n },
})

test('the calls of a store, and of its additional state machines', async () => {
  const settings = {
    dataDir: newFolder(),
    machines: { counter: machine, db: defineDatabase({ migrations }) },
    timeoutMs: 60_000,
  }
  await using store = await openStore(settings)
  const { counter, db } = store.machines
  await store.ready()
  await store.put('key', 1)
  const tx = await db.begin({ holdMs: Infinity })
  const iterate = async (all: AsyncIterable<unknown>) => {
    for await (const _ of all) break
  }
  const calls: Calls = {
    get: () => store.get('key'),
    staleGet: () => store.get('key', stale),
    leaseGet: () => store.get('key', { consistency: 'lease' }),
    entries: () => iterate(store.entries({ prefix: '' })),
    watch: () => iterate(store.watch('key', { fromRevision: 1 })),
    observe: () => iterate(store.observe('key')),
    update: () => store.update('missing', () => undefined),
    ready: () => store.ready(),
    retry: () => store.retry(async () => {}),
    leader: () => store.election('e').leader(),
    query: () => counter.queries.n(),
    sql: () => db.get(byKey),
    staleSql: () => db.all(byKey, [], stale),
    sqlReady: () => db.ready(),
    statement: () => tx.run('INSERT INTO t VALUES (NULL)'),
    exec: () => tx.exec('INSERT INTO t VALUES (NULL)'),
  }
  expect(await findBlocking(calls, 'resolves')).toEqual([])
  await tx.rollback()
  const signal = AbortSignal.abort()
  const invalid: Calls = {
    badKey: () => store.get(1 as never),
    badTimeout: () => counter.commands.add(undefined, { timeoutMs: -1 }),
    aborted: () => store.put('key', 1, { signal }),
    badSql: () => db.run('BEGIN'),
    endedTransaction: () => tx.get(byKey),
    endedCommit: () => tx.commit(),
  }
  expect(await findBlocking(invalid, 'rejects')).toEqual([])
  await store.close()
  const { staleSql: _, ...others } = calls
  const waiting: Calls = {
    lock: () => store.lock('l', () => {}),
    lease: () => store.lease(10),
    campaign: () => store.election('e').campaign(),
    begin: () => db.begin(),
  }
  expect(await findBlocking({ ...others, ...waiting }, 'rejects')).toEqual([])
})

test('the calls of a server, of a second handle, and of closed clients', async () => {
  const settings = { dataDir: newFolder(), machine, timeoutMs: 60_000 }
  await using server = await openServer(settings)
  await using second = await openServer(settings)
  const calls = {
    query: () => server.queries.n(),
    ready: () => server.ready(),
    secondQuery: () => second.queries.n(undefined, stale),
    secondReady: () => second.ready(),
  }
  expect(await findBlocking(calls, 'resolves')).toEqual([])
  const client = openClient({ servers: server.address })
  const store = connectStore({ servers: server.address })
  await Promise.all([client.close(), store.close()])
  const closed = { propose: () => client.propose(1), get: () => store.get('key') }
  expect(await findBlocking(closed, 'rejects')).toEqual([])
})

test('the statements of a batch in a transaction let the event loop turn', async () => {
  await using db = await openDatabase({ dataDir: newFolder(), migrations, timeoutMs: 60_000 })
  await using tx = await db.begin({ holdMs: Infinity })
  await tx.get(byKey)
  const trials = vi.spyOn(Trial.prototype, 'run')
  onTestFinished(() => trials.mockRestore())
  const batch = tx.batch(Array.from({ length: 3000 }, () => ({ sql: byKey })))
  await new Promise((resolve) => setImmediate(resolve))
  expect(trials.mock.calls.length).toBeLessThan(3000)
  await batch
})

test('in a simulation, a loop of calls lets time pass, and a seed repeats it', async () => {
  const poll = async (): Promise<number> => {
    await using cluster = openCluster(3, { database: { migrations }, seed: 3 })
    const fail = () => cluster.db.run('BEGIN').catch(() => {})
    await cluster.db.ready()
    let calls = 0
    for (const endMs = cluster.nowMs + 3; cluster.nowMs < endMs && calls < 20_000; calls++) {
      await fail()
    }
    await cluster.close()
    for (let i = 0; i < 3000; i++) await fail()
    return calls
  }
  const calls = await poll()
  expect(calls).toBeLessThan(20_000)
  expect(await poll()).toBe(calls)
})
