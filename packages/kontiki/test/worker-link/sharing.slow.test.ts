/** Which calls share a member, and what a takeover does. The calls use the real socket. */
import { rmSync } from 'node:fs'
import { expect, onTestFinished, test } from 'vitest'
import { alias, directory, kontiki, open, storeApi } from '../../../../test/harness/built-stores.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import type { StoreSettings } from '../../src/index.ts'

function counter(version: number) {
  return kontiki.defineMachine({
    version,
    state: () => ({ value: 0 }),
    commands: { add: (state) => ++state.value },
    queries: {},
  })
}

/** Returns a function that opens one directory, each time by a path of its own. */
function workersOf(common: Partial<StoreSettings> = {}) {
  const dataDir = directory()
  const openWorker = (more: Partial<StoreSettings> = {}) => {
    return open({ ...common, ...more, dataDir: alias(dataDir) })
  }
  return Object.assign(openWorker, { dataDir })
}

test('other spellings of the same settings share the member', async () => {
  const [a, b] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string]
  const listed = workersOf({ id: 'a', bootstrap: true })
  const holder = await listed({ servers: { a, b } })
  for (const servers of [{ b, a }, `b=${b}, a=${a}`, `a=http://${a}/ b=${b}`]) {
    await (await listed({ servers })).close()
  }
  await expect(listed({ servers: { a: b, b: a } })).rejects.toThrow('setting servers differs')
  await holder.close()

  const discovering = workersOf({ listen: a })
  await discovering({ discover: [a, b] })
  await (await discovering({ discover: `${b}, ${a}` })).close()
  await expect(discovering({ discover: [a] })).rejects.toThrow('setting discover differs')
})

test('a call with other settings, or beside a service, gets LOCKED', async () => {
  const [old, next] = ['5b0e7d91c3a8f4265d17e9b08c4fa362', 'c41f9a07e6b2d8533a7c10fe94d5b826']
  const settings = { id: 'a', servers: { a: '127.0.0.1:0' }, bootstrap: true, secret: old }
  const worker = workersOf(settings)
  const first = await worker()
  const others = {
    id: { id: 'b', servers: { b: settings.servers.a } },
    servers: { servers: { a: '127.0.0.2:0' } },
    secret: { secret: next },
  }
  for (const [name, other] of Object.entries(others)) {
    const message = expect.stringContaining(`whose setting ${name} differs`)
    await expect(worker(other)).rejects.toMatchObject({ code: 'LOCKED', pid: process.pid, message })
  }
  const { dataDir } = worker
  const server = kontiki.openServer({ ...settings, dataDir, machine: counter(1) })
  await expect(server).rejects.toThrow('whose setting machine differs')
  const stateMachine = { apply: String, query: String, snapshot: () => [], restore: () => {} }
  const plain = kontiki.openServer({ ...settings, dataDir, stateMachine } as never)
  await expect(plain).rejects.toMatchObject({ code: 'LOCKED' })
  await expect(worker({ quotaBytes: -1 })).rejects.toThrow(/quotaBytes/)
  await expect(worker({ segmentBytes: 1 })).rejects.toThrow(/segmentBytes/)
  await expect(worker({ reserveBytes: -1 })).rejects.toThrow(/reserveBytes/)
  await (await worker({ secret: [old, next], historyMs: 1000 })).close()
  await first.close()
  const service = await storeApi.openStoreMember({ ...settings, dataDir, segmentBytes: 1 << 20 })
  onTestFinished(() => service.close())
  await expect(worker()).rejects.toMatchObject({ code: 'LOCKED' })
})

test('a call with other settings learns that a thread of its process has the member', async () => {
  const worker = workersOf({ thread: true })
  const member = (id: string) => worker({ id, servers: { [id]: '127.0.0.1:0' }, bootstrap: true })
  await member('a')
  await expect(member('b')).rejects.toThrow('in use by another thread of this process')
})

test('a worker that cannot take over reports the error, and its operations fail', async () => {
  const dataDir = directory()
  const first = await open({ dataDir })
  const path = alias(dataDir)
  const second = await open({ dataDir: path })
  const failed = new Promise((resolve) => second.server.on('error', resolve))
  rmSync(path)
  await first.close()
  expect(await failed).toMatchObject({ code: 'UNUSABLE' })
  await expect(second.get('k')).rejects.toMatchObject({ code: 'SERVER_FAILED' })
  await expect(second.server.ready()).rejects.toMatchObject({ code: 'SERVER_FAILED' })
})

test('a worker takes over under the same name, and only that worker gets events', async () => {
  const worker = workersOf()
  const [first, ...others] = [await worker(), await worker(), await worker()]
  const heard = new Set<object>()
  for (const store of others) store.server.on('commit', () => heard.add(store))
  await first.put('k', 1)
  expect(heard.size).toBe(0)
  await first.close()
  for (const store of others) await store.put('k', 2)
  expect(heard.size).toBe(1)
  for (const { server } of others) expect(server.status().id).toBe(first.server.id)
})

test('openServer shares a machine of defineMachine', async () => {
  const dataDir = directory()
  const openServer = async () => {
    const place = { dataDir: alias(dataDir), segmentBytes: 1 << 20, timeoutMs: 60_000 }
    const server = await kontiki.openServer({ ...place, machine: counter(1) })
    onTestFinished(() => server.close())
    return server
  }
  const [first, second] = [await openServer(), await openServer()]
  expect([await first.commands.add(), await second.commands.add()]).toEqual([1, 2])
  await first.close()
  expect(await second.commands.add()).toBe(3)
})

test('a worker tries its migrations on the state of the holder', async () => {
  const worker = workersOf()
  const program = (migrate: Record<number, (state: string[]) => void>) => {
    const commands = { add: (state: string[]) => state.push('x'.repeat(300_000)) }
    const version = 1 + Object.keys(migrate).length
    const list = kontiki.defineMachine({ version, state: (): string[] => [], migrate, commands })
    return worker({ machines: { list } })
  }
  await Reflect.get(await program({}), 'machines').list.commands.add()
  const wrong = await program({ 2: ([text]) => expect.fail(`${text?.length} letters`) })
  await expect(wrong.ready()).rejects.toMatchObject({
    code: 'MIGRATION_FAILED',
    message: expect.stringMatching(/^machines.list: .*300000 letters/),
  })
  expect(wrong.health().reason).toContain('300000 letters')
  await (await program({ 2: (state) => void expect(state).toHaveLength(1) })).ready()
})

test('a new version waits for all workers, also across a takeover', async () => {
  const worker = workersOf()
  const openVersion = (version: number) => worker({ machines: { counter: counter(version) } })
  const add = (store: object) => Reflect.get(store, 'machines').counter.commands.add()
  const [holder, old] = [await openVersion(1), await openVersion(1)]
  await add(old)
  const next = await openVersion(2)
  const active = () => next.server.status().features?.active?.names.join()
  await holder.close()
  // A leader activates features before it executes the first command of its term.
  for (const store of [next, old, next]) await add(store)
  expect(active()).toContain('counter@1')
  await old.close()
  await waitFor('version 2', () => active()?.includes('counter@2'))
  expect(await add(next)).toBe(5)
})

test('a second call cannot start a module beside the member, such as the console', async () => {
  const worker = workersOf()
  await worker()
  const extended = storeApi.memberOf(await worker())?.extend?.('data:text/javascript,', null)
  await expect(extended).rejects.toThrow('the first openStore of this process')
})
