/** The groups of keys, beside Valkey: many keys, large values, changes and locks. */
import { equal, ok } from 'node:assert/strict'
import { countOf, keyOf, listOf, repeat, textOf } from './repetition.ts'
import { type Access, openStoreBy } from './stores.ts'
import type { SweepGroup } from './sweep-group.ts'
import type { Trial } from './trial.ts'
import { type KeyCalls, startValkey, ValkeyKeys, valkeyPeer } from './valkey-keys.ts'

export const keyGroups: readonly SweepGroup[] = [
  keyGroup('keys', 100_000, 'member'),
  keyGroup('keys-thread', 50_000, 'thread'),
  keyGroup('keys-client', 50_000, 'client'),
  { name: 'values', size: 100, step: 2, peer: valkeyPeer, measure: measureValues },
  { name: 'changes', size: 10_000, peer: valkeyPeer, measure: measureChanges },
  { name: 'locks', size: 10_000, peer: valkeyPeer, measure: measureLocks },
]

function keyGroup(name: string, size: number, access: Access): SweepGroup {
  return { name, size, peer: valkeyPeer, measure: (trial, n) => measureKeys(trial, n, access) }
}

async function openKeys(trial: Trial, access: Access = 'member'): Promise<KeyCalls> {
  if (trial.isKontiki) return openStoreBy(trial, access)
  const connect = await startValkey(trial)
  return new ValkeyKeys(connect())
}

async function measureKeys(trial: Trial, n: number, access: Access): Promise<void> {
  const store = await openKeys(trial, access)
  const get = async (at: number) => equal((await store.get(keyOf(at)))?.value, textOf(at))
  await trial.time('put, 1000 in flight', () =>
    repeat(n, 1000, (at) => store.put(keyOf(at), textOf(at))),
  )
  await trial.time('get, 1000 in flight', () => repeat(n, 1000, get))
  await trial.time('n/50 gets, one at a time', () => repeat(n / 50, 1, get))
  await trial.time('list', async () => equal(await countOf(store.entries({ prefix: 'k/' })), n))
  await trial.time('delete the prefix', async () => {
    equal((await store.delete({ prefix: 'k/' })).deleted, n)
  })
}

async function measureValues(trial: Trial, n: number): Promise<void> {
  const store = await openKeys(trial)
  const document = listOf(2000, (id) => ({ id, name: `name ${id}`, tags: ['a', 'b'] }))
  const kinds = [
    { name: '50n of 1 KB', count: 50 * n, value: textOf(0, 1000) },
    { name: '3n of 100 KB', count: 3 * n, value: textOf(0, 100_000) },
    { name: 'n/2 of 1 MB', count: n / 2, value: textOf(0, 1_000_000) },
    { name: 'n JSON of 100 KB', count: n, value: document },
  ]
  for (const { name, count, value } of kinds) {
    await trial.time(`put ${name}`, () => repeat(count, 8, (at) => store.put(keyOf(at), value)))
    await trial.time(`get ${name}`, () =>
      repeat(count, 8, async (at) => {
        const entry = await store.get(keyOf(at))
        equal((entry?.value as typeof value | undefined)?.length, value.length)
      }),
    )
  }
}

async function measureChanges(trial: Trial, n: number): Promise<void> {
  const store = await openKeys(trial)
  const addOne = (value: unknown): number => Number(value ?? 0) + 1
  const timeEachKey = (name: string, action: (key: string) => unknown) =>
    trial.time(name, () => repeat(n, 64, (at) => action(keyOf(at))))
  await timeEachKey('update, own keys', (key) => store.update(key, addOne))
  await trial.time('n/10 updates, one key', () =>
    repeat(n / 10, 16, () => store.update('one', addOne)),
  )
  equal((await store.get('one'))?.value, n / 10)
  await timeEachKey('increment, own keys', async (key) => equal(await store.increment(key), 2))
  await timeEachKey('setTtl', async (key) => ok(await store.setTtl(key, 600)))
  await timeEachKey('delete', async (key) => equal((await store.delete(key)).deleted, 1))
  await timeEachKey('putIfAbsent', async (key) => ok(await store.putIfAbsent(key, 1)))
  await trial.time('n/50 transactions of 100 puts', () =>
    repeat(n / 50, 1, (call) => {
      const puts = listOf(100, (at) => ({ put: keyOf(call * 100 + at), value: at }))
      return store.transaction({ do: puts })
    }),
  )
}

async function measureLocks(trial: Trial, n: number): Promise<void> {
  const store = await openKeys(trial)
  let entered = 0
  let inside = 0
  const enter = (): number => entered++
  const enterAlone = async (): Promise<void> => {
    equal(++inside, 1)
    await Promise.resolve()
    inside--
    entered++
  }
  await trial.time('64 uncontended', () => repeat(n, 64, (at) => store.lock(`locks/${at}`, enter)))
  await trial.time('n/20, one lock, 16 callers', () =>
    repeat(n / 20, 16, () => store.lock('one', enterAlone)),
  )
  await trial.time('n/20, one lock, all at once', () =>
    repeat(n / 20, n / 20, () => store.lock('one', enter)),
  )
  equal(entered, n + n / 10)
}
