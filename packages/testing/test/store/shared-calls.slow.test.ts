/** Calls that share a command, a lease or a key behave as if each were alone. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { KontikiError } from 'kontiki'
import { StoreConnection } from 'kontiki/internal/store/connection/index.js'
import { expect, onTestFinished, test, vi } from 'vitest'
import { openCluster } from '../../src/index.ts'

function open() {
  const cluster = openCluster(3, { store: true, timeoutMs: 3000 })
  onTestFinished(() => cluster.close())
  return { cluster, ada: cluster.connect<number>('ada'), bob: cluster.connect<number>('bob') }
}

test('the function and the codec of each update run in the context of its caller', async () => {
  const { ada } = open()
  const user = new AsyncLocalStorage<string>()
  onTestFinished(() => user.disable())
  const checkedBy = new Set<unknown>()
  const lists = ada.typed('lists/', (value) => {
    checkedBy.add(user.getStore())
    return value as unknown[]
  })
  const signUp = () => lists.update('guests', (guests = []) => [...guests, user.getStore()])
  const users = ['a', 'b', 'c', 'd']
  expect((await Promise.all(users.map((name) => user.run(name, signUp)))).at(-1)).toEqual(users)
  expect([...checkedBy]).toEqual(users)
})

test('an update can leave a missing key missing, also among others that create it', async () => {
  const { ada } = open()
  const double = () => ada.update('n', (n) => (n && 2 * n) as number)
  expect(await double()).toBeUndefined()
  expect(await ada.get('n')).toBeNull()
  const calls = [double(), double(), ada.update('n', () => 1), double()]
  expect(await Promise.all(calls)).toEqual([undefined, undefined, 1, 2])
})

test('an update rejects with the very error that its function throws', async () => {
  const error = new KontikiError('REFUSED', 'notApplied', 'sold out')
  const refuse = (): never => {
    throw error
  }
  await expect(open().ada.update('n', refuse)).rejects.toBe(error)
})

test('updates that conflict only briefly take no turn', async () => {
  const { ada, bob } = open()
  await Promise.all([ada.put('n', 0), bob.put('n', 0)])
  const propose = vi.spyOn(StoreConnection.prototype, 'propose')
  onTestFinished(() => propose.mockRestore())
  const change = vi.fn((n = 0) => n + 1)
  await Promise.all([ada.update('n', change), bob.update('n', change)])
  expect(change.mock.calls.length).toBeGreaterThan(2)
  expect(propose.mock.calls.map(([{ kind }]) => kind)).not.toContain('grantLease')
})

/** Ada updates a key without a pause. Bob receives his answers only every 80 ms. */
async function busyKey(timeoutMs?: number) {
  const { cluster, ada, bob } = open()
  await Promise.all([ada.put('n', 0), bob.put('n', 0)])
  let [isOver, count] = [false, 0]
  const busy = async () => {
    for (; !isOver; count++) await ada.update('n', (n = 0) => n + 1, { timeoutMs })
  }
  const delay = async () => {
    while (!isOver) {
      bob.pause()
      await ada.sleep(80)
      bob.resume()
      await ada.sleep(0.01)
    }
  }
  const loops = Promise.all([busy(), delay()])
  const stop = (): Promise<number> => {
    isOver = true
    return loops.then(() => count)
  }
  const leases = () => cluster.status(cluster.leader as string)?.machine.leases
  return { cluster, ada, bob, stop, leases }
}

test('a distant program gets a turn at a key that another updates without a pause', async () => {
  const { cluster, ada, bob, stop, leases } = await busyKey()
  for (let turn = 0; turn < 2; turn++) await bob.update('n', (n = 0) => n + 1, { timeoutMs: 1500 })
  const count = await stop()
  expect(await ada.get('n')).toMatchObject({ value: count + 2, version: count + 4 })
  await cluster.run(200)
  expect(leases()).toBe(0)
})

test('a program that crashes during its turn makes no update of others time out', async () => {
  const { cluster, bob, stop, leases } = await busyKey(300)
  void bob.update('n', (n = 0) => n + 1)
  await cluster.until(() => leases() === 1)
  bob.crash()
  await cluster.until(() => leases() === 0)
  expect(await stop()).toBeGreaterThan(10)
})

test.each([
  [{}, 12, 'stored', 12],
  [{}, 40, 'TIMEOUT', 30],
  [{ timeoutMs: 1000 }, 2, 'TIMEOUT', 1],
])('with %j, an update that loses for %i s ends as %s', async (given, losing, end, seconds) => {
  const cluster = openCluster(1, { store: true, ...given })
  onTestFinished(() => cluster.close())
  const [ada, bob] = [cluster.connect<number>('ada'), cluster.connect<number>('bob')]
  await ada.put('n', 0)
  const startMs = cluster.nowMs
  const change = (n = 0): number => {
    if (cluster.nowMs < startMs + 1000 * losing) ada.put('n', n).catch(() => {})
    ada.pause()
    bob.sleep(100).then(
      () => ada.resume(),
      () => {},
    )
    return n + 1
  }
  const ended = await ada.update('n', change).then(
    () => 'stored',
    ({ code }) => code,
  )
  expect([ended, Math.round((cluster.nowMs - startMs) / 1000)]).toEqual([end, seconds])
})
