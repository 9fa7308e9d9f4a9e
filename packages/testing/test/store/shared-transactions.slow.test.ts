/** Concurrent transactions share a log entry, and each behaves as if it were alone. */
import { transactionBatchesFeature } from 'kontiki/internal/store/machine/index.js'
import type { Store } from 'kontiki/internal/store/open-store/index.js'
import { expect, onTestFinished, test } from 'vitest'
import { delayMs, openMembers } from '../../../../test/harness/distant-members.ts'
import { openCluster } from '../../src/index.ts'

const numbers = (length: number): number[] => Array.from({ length }, (_, at) => at)

const write = (store: Store, key: string, value: unknown = 0, settings = {}) =>
  store.transaction({ do: [{ put: key, value }] }, settings)

const burst = (store: Store) => Promise.all(numbers(4).map((at) => write(store, `burst/${at}`)))

const crowd = (store: Store) => Promise.all(numbers(110).map(() => write(store, 'crowd')))

/** Returns `ok` or the code of the error for each call. */
async function outcomes(calls: Promise<unknown>[]): Promise<unknown[]> {
  const ended = await Promise.allSettled(calls)
  return ended.map((one) => (one.status === 'fulfilled' ? 'ok' : one.reason.code))
}

function open(settings: { seed?: number } = {}) {
  const cluster = openCluster(3, { store: true, ...settings })
  onTestFinished(() => cluster.close())
  const status = () => cluster.status(cluster.leader as string)
  const entriesOf = async (calls: () => Promise<unknown>): Promise<number> => {
    const before = status()?.lastApplied as number
    await calls()
    return (status()?.lastApplied as number) - before
  }
  return { cluster, ada: cluster.connect('ada'), entriesOf }
}

/** Returns a cluster whose client has learned that the feature is active. */
async function openActive(settings?: Parameters<typeof open>[0]) {
  const opened = open(settings)
  await burst(opened.ada)
  await opened.cluster.run(1500)
  // The first transaction is alone when it begins, and does not wait for others.
  expect(await opened.entriesOf(() => burst(opened.ada))).toBe(2)
  return opened
}

test.each([
  ['locks', (store: Store, key: string) => store.lock(key, () => {})],
  ['calls of putIfAbsent', (store: Store, key: string) => store.putIfAbsent(key, 1)],
])('64 %s take few entries', async (_, call) => {
  const { ada, entriesOf } = await openActive()
  const calls = (prefix: string) => Promise.all(numbers(64).map((at) => call(ada, prefix + at)))
  // The first locks grant the leases.
  await calls('first/')
  expect(await entriesOf(() => calls('second/'))).toBeLessThan(16)
})

test('each transaction has its own condition, revision and change in a watch', async () => {
  const { ada } = await openActive()
  const { revision } = await ada.put('start', 0)
  const claims = ['a', 'b', 'b', 'c'].map((key, value) =>
    ada.transaction({ if: [{ key, version: 0 }], do: [{ put: key, value }] }),
  )
  const results = (await Promise.all(claims)).map((one) => [one.succeeded, one.revision - revision])
  expect(results).toEqual([
    [true, 1],
    [true, 2],
    [false, 2],
    [true, 3],
  ])
  const changes = []
  for await (const change of ada.watch({ prefix: '' }, { fromRevision: revision + 1 })) {
    if (
      changes.push(`${change.kind === 'put' && change.entry.key} ${change.revision - revision}`) ===
      3
    )
      break
  }
  expect(changes).toEqual(['a 1', 'b 2', 'c 3'])
})

test('a transaction that fails or is too large affects no other', async () => {
  const { ada } = await openActive()
  const lease = await ada.lease('1h')
  await lease.close()
  const calls = [
    write(ada, 'a'),
    write(ada, 'b'),
    ada.transaction({ do: [{ put: 'c', value: 0, lease }] }),
    write(ada, 'd'),
    write(ada, 'e', 'x'.repeat(3_000_000)),
    write(ada, ''),
    write(ada, 'f', 0, { signal: AbortSignal.abort() }),
    write(ada, 'g'),
  ]
  expect(await outcomes(calls)).toEqual([
    'ok',
    'ok',
    'leaseNotFound',
    'ok',
    'TOO_LARGE',
    'keyEmpty',
    'ABORTED',
    'ok',
  ])
})

test('in an outage, each transaction keeps its signal and its timeout', async () => {
  const { cluster, ada } = await openActive()
  cluster.partition(['ada'], cluster.serverIds)
  await cluster.run(100)
  const stop = new AbortController()
  const settings = [{}, {}, { timeoutMs: 200 }, {}, { signal: stop.signal }, {}]
  const ended = outcomes(settings.map((one, at) => write(ada, `${at}`, 0, one)))
  await cluster.run(300)
  stop.abort()
  cluster.heal()
  expect(await ended).toEqual(['ok', 'ok', 'TIMEOUT', 'ok', 'ABORTED', 'ok'])
})

test('an update with a signal can be aborted before it is written', async () => {
  const { cluster, ada } = await openActive()
  const stop = new AbortController()
  const change = (): number => {
    for (const id of cluster.serverIds) cluster.crash(id)
    return 1
  }
  const ended = outcomes([ada.update('a', change, { signal: stop.signal })])
  await cluster.run(300)
  stop.abort()
  for (const id of cluster.serverIds) cluster.restart(id)
  await cluster.run(4000)
  expect([await ended, await ada.get('a')]).toEqual([['ABORTED'], null])
})

test('calls that are not awaited keep their order, also beside large results', async () => {
  const { ada } = await openActive()
  await ada.put('large', 'x'.repeat(1_000_000))
  await ada.put('warm', 0, { ttl: '1h' })
  const kinds = [
    () => write(ada, 'k'),
    () => ada.transaction({ do: [{ get: 'large' }, { put: 'k', value: 0 }] }),
    () => ada.transaction({ do: [{ put: 'k', value: 0, ttl: '1h' }] }),
    () => ada.put('k', 0),
    () => write(ada, 'k', 0, { timeoutMs: 9000 }),
  ]
  const calls = [0, 0, 1, 1, 0, 0, 2, 2, 3, 0, 4, 4, 0, 3].map((at) => kinds[at]?.())
  const revisions = (await Promise.all(calls)).map((one) => one?.revision as number)
  expect(revisions).toEqual(revisions.map((_, at) => (revisions[0] as number) + at))
})

test.each(numbers(3))('a crash of the leader repeats no transaction (seed %i)', async (seed) => {
  const { cluster, ada } = await openActive({ seed })
  const claims = Promise.all(numbers(20).map((at) => ada.putIfAbsent(`${at}`, at)))
  await cluster.run(1 + 2 * seed)
  cluster.crash(cluster.leader as string)
  expect(await claims).toEqual(Array(20).fill(true))
})

test('transactions take one round trip at a follower, also before the first batch', async () => {
  const { cluster, finish, follower } = await openMembers()
  for (let round = 0; round < 4; round++) {
    const beganAt = cluster.nowMs
    const endedAt = await finish(crowd(follower as Store).then(() => cluster.nowMs))
    expect(Math.round((endedAt - beganAt) / (2 * delayMs))).toBe(1)
    await cluster.run(1500)
  }
  expect(cluster.status(follower.id)?.features?.active?.names).toContain(transactionBatchesFeature)
})

test('updates share entries, and are applied once each if they meet large values', async () => {
  const { cluster, finish, leader, follower, other } = await openMembers()
  for (let round = 0; round < 2; round++) {
    await finish(crowd(follower as Store))
    await cluster.run(1500)
  }
  const keys = numbers(8).map(String)
  const measure = (key: string) => follower.update(key, (value) => String(value ?? '').length)
  const entries = () => cluster.status(leader.id)?.lastApplied as number
  const before = entries()
  await finish(Promise.all(keys.map(measure)))
  await cluster.run(4 * delayMs)
  expect(entries() - before).toBe(2)
  cluster.partition([leader.id, other.id], [follower.id])
  await finish(Promise.all(keys.map((key) => (leader as Store).put(key, 'x'.repeat(20_000)))))
  const updates = Promise.all(keys.map(measure))
  await cluster.run(1)
  cluster.heal()
  expect(await finish(updates)).toEqual(Array(8).fill(20_000))
  const stored = await finish(Promise.all(keys.map((key) => leader.get(key))))
  expect(stored.map((entry) => entry?.version)).toEqual(Array(8).fill(3))
})

test('transactions with a session share no entry with those without one', async () => {
  const { ada, entriesOf } = await openActive()
  const sessions = [true, false, false, true, true]
  const calls = () => Promise.all(sessions.map((session) => write(ada, 'k', 0, { session })))
  expect(await entriesOf(calls)).toBe(3)
})

test('the timeout of an update is not rounded', async () => {
  const { cluster, ada } = await openActive()
  cluster.partition(['ada'], cluster.serverIds)
  const beganAt = cluster.nowMs
  expect(await outcomes([ada.update('a', () => 1, { timeoutMs: 1001 })])).toEqual(['TIMEOUT'])
  expect(cluster.nowMs - beganAt).toBeGreaterThan(1000)
  expect(cluster.nowMs - beganAt).toBeLessThan(1020)
})
