/** `add` claims its job for an idle worker of the same program. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { KontikiError } from 'kontiki'
import { StoreConnection } from 'kontiki/internal/store-api'
import { expect, test, vi } from 'vitest'
import { hang, jobsOf, none, open } from './queues.ts'

test("one command starts a job, after add has resolved, in the worker's context", async () => {
  const { cluster, queue } = open()
  const [context, seen] = [new AsyncLocalStorage<string>(), [] as unknown[]]
  const commands = vi.spyOn(StoreConnection.prototype, 'propose')
  const sent = () => commands.mock.calls.filter(([{ kind }]) => kind === 'transaction').length
  const handle = () => seen.push(context.getStore(), sent())
  void context.run('worker', () => queue.work(handle))
  await cluster.run(1500)
  commands.mockClear()
  await context.run('request', () => queue.add(1))
  seen.push('added')
  await cluster.run(500)
  expect(seen).toEqual(['added', 'worker', 1])
})

test.each(['pause', 'high', 'normal'] as const)('a job waits behind an unseen %s', async (kind) => {
  const { cluster, ada, queue } = open()
  const commands = vi.spyOn(StoreConnection.prototype, 'propose')
  await queue.resume()
  const at = commands.mock.calls.findIndex(([{ kind }]) => kind === 'transaction')
  const connection = commands.mock.contexts[at] as StoreConnection
  vi.spyOn(connection, 'changes').mockImplementation(async function* () {
    yield await hang()
  })
  void queue.work(hang)
  await cluster.run(1500)
  await (kind === 'pause' ? ada.queue('q').pause() : ada.queue('q').add(1, { priority: kind }))
  expect((await queue.get((await queue.add(2)).id))?.state).toBe('waiting')
})

test('other instances get their share of a burst', async () => {
  const { cluster, ada, bob, eve, queue } = open()
  const handlers = [ada, bob, eve].map((store) => {
    const handle = vi.fn(hang)
    void store.queue('q').work(handle, { concurrency: 100 })
    return handle
  })
  await cluster.run(1500)
  await queue.addAll(jobsOf(90))
  await cluster.run(1000)
  for (const { mock } of handlers) expect(mock.calls.length).toBeGreaterThan(15)
})

test.each(['before', 'after'])('an add that is applied %s its timeout runs once', async (when) => {
  const { cluster, queue } = open()
  const handle = vi.fn()
  void queue.work(handle)
  await cluster.run(1500)
  const { propose } = StoreConnection.prototype
  const spy = vi.spyOn(StoreConnection.prototype, 'propose')
  spy.mockImplementation(async function (this: StoreConnection, command, settings) {
    if (command.kind !== 'transaction') return propose.call(this, command, settings)
    spy.mockRestore()
    const applied = this.sleep(1000, this.closed).then(() => this.propose(command))
    if (when === 'before') await applied
    throw new KontikiError('TIMEOUT', 'unknown', 'no answer')
  })
  await expect(queue.add(1)).rejects.toThrow('no answer')
  await cluster.run(3000)
  expect([handle.mock.calls.length, await queue.counts()]).toEqual([1, { ...none, done: 1 }])
})

test('an add with the most conditions works beside an idle worker', async () => {
  const { cluster, queue } = open()
  void queue.work(hang)
  await cluster.run(1500)
  expect((await queue.add(1, { if: Array(128).fill({ key: 'k', version: 0 }) })).added).toBe(true)
})
