/** No function of a program runs in the async context of another call. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { expect, onTestFinished, test, vi } from 'vitest'
import {
  defineDiskMachine,
  defineMachine,
  jsonCodec,
  openClient,
  openServer,
  openStore,
} from '../../src/index.ts'

const alone = { id: 'a', servers: 'a=127.0.0.1:0', storage: 'memory', timeoutMs: 60_000 } as const
const users = ['ada', 'bob', 'eve']

function contexts() {
  const storage = new AsyncLocalStorage<string>()
  onTestFinished(() => storage.disable())
  const asEach = (call: () => unknown) => Promise.all(users.map((name) => storage.run(name, call)))
  return { storage, asEach, user: () => storage.getStore() ?? 'none' }
}

test('the codecs of results and answers run in the context of their call', async () => {
  const { asEach, user } = contexts()
  const stateMachine = { apply: () => '', query: () => '', snapshot: () => [], restore: () => {} }
  const codecs = { result: jsonCodec(user), answer: { ...jsonCodec<string>(), decode: user } }
  const server = await openServer({ ...alone, stateMachine, codecs })
  const traced = new Set<string>()
  const trace = () => void traced.add(user())
  const client = openClient({ servers: server.address, timeoutMs: 60_000, codecs, trace })
  onTestFinished(() => client.close().then(() => server.close()))
  for (const target of [server, client]) {
    expect(await asEach(() => target.propose(1))).toEqual(users)
    expect(await asEach(() => target.query(1))).toEqual(users)
  }
  expect([...traced]).toEqual(['none'])
})

test('listeners and machines run in the context in which they were passed', async () => {
  const { storage, asEach, user } = contexts()
  const machine = defineMachine({
    version: 1,
    state: () => ({}),
    commands: { user },
    queries: { user },
  })
  const server = await storage.run('opener', () => openServer({ ...alone, machine }))
  onTestFinished(() => server.close())
  await server.commands.user()
  const heard = new Set<string>()
  storage.run('listener', () => server.on('commit', () => heard.add(user())))
  expect(await asEach(() => server.commands.user())).toEqual(users.map(() => 'opener'))
  expect(await asEach(() => server.queries.user())).toEqual(users.map(() => 'opener'))
  expect([...heard]).toEqual(['listener'])
})

test("a store's actions, tasks and codecs run in the context of their call", async () => {
  const { asEach, user } = contexts()
  const store = await openStore(alone)
  onTestFinished(() => store.close())
  const keys = store.typed('', user)
  await store.put('k', 1)
  const calls = [
    () => store.lock('job', user),
    () => store.election('boss').run(user),
    () => store.retry(async () => user()),
    () => new Promise((ran) => void store.every(user(), '1d', () => ran(user()))),
    async () => (await keys.get('k'))?.value,
    async () => (await keys.transaction({ do: [{ get: 'k' }] })).entries[0]?.value,
    async () => (await keys.observe('k').next()).value?.[0]?.value,
  ]
  for (const call of calls) expect(await asEach(call)).toEqual(users)
})

test('snapshots run in the context of the opener', async () => {
  const { storage, asEach, user } = contexts()
  const seen = new Set<string>()
  function* snapshot() {
    seen.add(user())
    yield Uint8Array.of(1)
  }
  const stateMachine = { apply: () => '', query: () => '', snapshot, restore: () => {} }
  const settings = { ...alone, stateMachine, snapshots: { logBytesMin: 1 } }
  const server = await storage.run('opener', () => openServer(settings))
  onTestFinished(() => server.close())
  await server.propose(1)
  seen.clear()
  await asEach(() => server.propose('x'.repeat(10_000)))
  await vi.waitUntil(() => seen.size > 0, 30_000)
  expect([...seen]).toEqual(['opener'])
})

test('an on-disk state machine runs in the context of the opener', async () => {
  const { storage, asEach, user } = contexts()
  const machine = defineDiskMachine({
    version: 1,
    open: () => ({
      stored: () => ({ index: 0, results: [] }),
      apply: ({ commands }) => commands.map(() => Buffer.from(user())),
      query: () => Buffer.from(user()),
      sync: () => {},
      snapshot: () => ({ chunks: [] }),
      restore: async () => {},
      close: () => {},
    }),
  })
  const server = await storage.run('opener', () => openServer({ ...alone, machine }))
  onTestFinished(() => server.close())
  const bytes = Uint8Array.of(1)
  const calls = [
    () => server.propose(bytes),
    () => server.query(bytes),
    () => server.query(bytes, { consistency: 'stale' }),
  ]
  for (const call of calls) {
    const seen = await asEach(async () => Buffer.from(await call()).toString())
    expect(seen).toEqual(users.map(() => 'opener'))
  }
})
