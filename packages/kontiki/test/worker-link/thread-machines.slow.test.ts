/** A member in a thread, with state machines and databases. */
import { getEventListeners } from 'node:events'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Worker } from 'node:worker_threads'
import { beforeAll, expect, expectTypeOf, onTestFinished, test, vi } from 'vitest'
import { directory, kontiki, library } from '../../../../test/harness/built-stores.ts'
import { runNode } from '../../../../test/harness/running.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { openDriver } from '../../../sqlite/src/engine/driver.ts'
import { decodeError, encodeError } from '../../src/api/sharing/thread-messages.ts'
import { crc32 } from '../../src/base/crc32.ts'
import { decodeRecords } from '../../src/consensus/replica/replay-records.ts'
import { readReplayRecords } from '../../src/consensus/storage/index.ts'
import type { StoreSettings } from '../../src/index.ts'
import { compiled, freezeThread, inThread, shop, writeModule } from './modules.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const stale = { consistency: 'stale' } as const
const databaseOnly = () => ({ machines: { db: shop(compiled).db }, thread: true })

/** Returns a function that opens the members of one cluster, by default with `shop`. */
async function cluster(size = 1) {
  const [folder, ports] = [directory(), await freePorts(size)]
  const servers = ports.map((port, at) => `${'abc'[at]}=127.0.0.1:${port}`).join()
  const common = { servers, bootstrap: true, timeoutMs: 60_000, segmentBytes: 2 ** 20 }
  const open = async (more: object = {}, id = 'a') => {
    const place = { ...common, id, dataDir: join(folder, id) }
    const store = await kontiki.openStore({ ...place, ...inThread(shop), ...more })
    onTestFinished(() => store.close())
    return store
  }
  const openAll = (more?: object) => Promise.all([open(more), open(more, 'b'), open(more, 'c')])
  return { folder, open, openAll }
}

function collectThreads(): Worker[] {
  const threads: Worker[] = []
  const add = (thread: Worker) => void threads.push(thread)
  process.on('worker', add)
  onTestFinished(() => void process.off('worker', add))
  return threads
}

test('thread: true runs a database, whose read is one message', async () => {
  const [{ folder, open }, threads] = [await cluster(), collectThreads()]
  const store = await open(databaseOnly())
  const { db } = store.machines
  await store.ready()
  await db.transaction((tx) => tx.run('INSERT INTO t VALUES (1)'))
  const sent = vi.spyOn(threads[0] as Worker, 'postMessage')
  expect(await db.all('SELECT n FROM t')).toEqual([{ n: 1 }])
  expect(sent).toHaveBeenCalledOnce()
  expect((await db.get('SELECT zeroblob(3000000) AS data'))?.data).toHaveLength(3e6)
  await db.backup(join(folder, 'backup'))
  expect(readFileSync(join(folder, 'backup'), 'latin1')).toContain('CREATE TABLE t')
  await store.close()
  const changed = { db: compiled.sqlite.defineDatabase({ migrations: ['SELECT 1'] }) }
  await expect(open({ machines: changed, thread: true })).rejects.toMatchObject({
    code: 'MIGRATION_CHANGED',
  })
  expect(threads.map(({ threadId }) => threadId)).toEqual([-1, -1])
})

test.each([
  ['true', databaseOnly],
  ['a URL', () => ({})],
])(
  'with %s, a database gets a snapshot and a repair, and outlives its majority',
  async (_, form) => {
    const { folder, open, openAll } = await cluster(3)
    const settings = { ...form(), raft: { trailingEntriesMax: 0 }, snapshots: { logEntriesMax: 5 } }
    const [a, b, old] = await openAll(settings)
    await old.ready()
    await old.close()
    await a.machines.db.run('INSERT INTO t VALUES (1)')
    const missed = a.server.status().commitIndex
    while ([a, b].some(({ server }) => server.status().firstLogIndex <= missed)) await a.put('k', 1)
    const c = await open(settings, 'c')
    expect(await c.machines.db.all('SELECT n FROM t')).toEqual([{ n: 1 }])

    const files = join(folder, 'c/machines/db')
    const name = readdirSync(files).findLast((one) => one.endsWith('.sqlite')) as string
    const file = openDriver(join(files, name))
    await waitFor('the damage', () => file.exec('UPDATE t SET n = 2') ?? true)
    file.close()
    await a.machines.db.compare({ timeoutMs: 5000 }).catch(() => {})
    await waitFor('the repair', () => c.server.status().cluster?.repairs?.pending === null, 60_000)
    expect(await c.machines.db.all('SELECT n FROM t')).toEqual([{ n: 1 }])
    await c.machines.db.compare()
    await c.machines.db.backup(join(folder, 'backup'))
    expect(readFileSync(join(folder, 'backup'), 'latin1')).toContain('CREATE TABLE t')

    await Promise.all([a.close(), b.close()])
    await waitFor('the failing probe', () => !c.health().ok)
    expect(await c.machines.db.all('SELECT n FROM t', [], stale)).toEqual([{ n: 1 }])
    const read = c.machines.db.all('SELECT n FROM t', [], { timeoutMs: 200 })
    await expect(read).rejects.toMatchObject({ code: 'TIMEOUT', outcome: 'notApplied' })
  },
)

test('a read times out while the thread hangs, and fails when it has ended', async () => {
  const threads = collectThreads()
  const store = await (await cluster()).open()
  await store.ready()
  store.server.on('error', () => {})
  await freezeThread(store)
  const read = (timeoutMs: number, more = {}) =>
    store.machines.db.get('SELECT 1', [], { timeoutMs, ...more }).catch(({ code }) => code)
  await waitFor('the hang', () => !store.health().ok)
  expect(await read(50)).toBe('TIMEOUT')
  expect(await read(50, stale)).toBe('TIMEOUT')
  const waiting = read(Infinity)
  await threads[0]?.terminate()
  expect(await waiting).toBe('SERVER_FAILED')
  await expect(store.machines.db.get('SELECT 1', [], stale)).rejects.toThrow('its thread ended')
})

test('an overdue read survives a pause of the main thread', async () => {
  const threads = collectThreads()
  const store = await (await cluster()).open()
  await store.ready()
  const thaw = await freezeThread(store)
  const sent = vi.spyOn(threads[0] as Worker, 'postMessage')
  const read = store.machines.db.get('SELECT 1 AS n', [], { timeoutMs: 2000 })
  // After a pause in this phase of the event loop, timers run before messages are read.
  while (!JSON.stringify(sent.mock.calls).includes('ping')) await new Promise(setImmediate)
  thaw()
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2000)
  expect(await read).toEqual({ n: 1 })
})

test('a timeout finds its cause without the blocking call of status', async () => {
  const store = await (await cluster()).open()
  await store.ready()
  const { db } = store.machines
  const status = vi.spyOn(store.server, 'status')
  const finish = await new Promise<() => void>((holding) => {
    db.transaction(() => new Promise<void>((done) => holding(done))).catch(() => {})
  })
  await expect(db.transaction(() => {}, { timeoutMs: 1000 })).rejects.toThrow('no write lock')
  finish()
  expect(status).not.toHaveBeenCalled()
})

test('a read after the call of close is rejected', async () => {
  const db = await compiled.sqlite.openDatabase({ dataDir: directory(), thread: true })
  await db.ready()
  await db.run('CREATE TABLE t (n)')
  const closed = db.close()
  onTestFinished(() => closed)
  await expect(db.get('SELECT 1')).rejects.toMatchObject({ code: 'CLOSED' })
})

test('a takeover that cannot start a thread is an error event', async () => {
  const { open } = await cluster()
  const settings = databaseOnly()
  const [holder, worker] = [await open(settings), await open(settings)]
  Object.assign(settings.machines, shop(compiled))
  const failed = new Promise((resolve) => worker.server.on('error', resolve))
  await holder.close()
  expect(await failed).toMatchObject({ option: 'thread' })
})

test('the warning of a blocked thread does not recommend a thread', async () => {
  const store = await (await cluster()).open()
  const warnings = new Map<string, string>()
  store.server.on('warning', (warning) => warnings.set(warning.code, JSON.stringify(warning)))
  await store.ready()
  const thaw = await freezeThread(store)
  await waitFor('the hang', () => !store.health().ok).finally(thaw)
  expect(await waitFor('the warning', () => warnings.get('EVENT_LOOP'))).not.toContain('thread')
})

test('a call that cannot be sent leaves no listener on its signal', async () => {
  const { server } = await (await cluster()).open()
  const { signal } = new AbortController()
  const sent = Reflect.get(server, 'own').server.call('read', signal, () => {})
  await expect(sent).rejects.toMatchObject({ name: 'DataCloneError' })
  expect(getEventListeners(signal, 'abort')).toEqual([])
})

test('a takeover loads the module that a deploy has replaced', async () => {
  const { open } = await cluster()
  const settings = inThread(shop)
  const [holder, worker] = [await open(settings), await open(settings)]
  await worker.machines.db.run('INSERT INTO t VALUES (?)', [
    await worker.machines.counter.commands.add(),
  ])
  writeFileSync(settings.thread, readFileSync(inThread(shop, 1, 2).thread))
  await holder.close()
  expect(await worker.machines.counter.commands.add()).toBe(2)
  expect(
    (await worker.machines.db.get('SELECT zeroblob(n * 3000000) AS data FROM t'))?.data,
  ).toHaveLength(3e6)
})

test('an accepted change is a warning of a lone member, also without a listener', async () => {
  const { open } = await cluster()
  const old = await open()
  await old.machines.counter.commands.add()
  await old.close()
  const warned = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => warned.mockRestore())
  await open({ ...inThread(shop, 2), snapshots: { acceptChangedReplay: true } })
  await waitFor('the warning', () =>
    JSON.stringify(warned.mock.calls).includes('KONTIKI_REPLAY_CHANGED'),
  )
})

test('a changed rule is an error of the members of a cluster', async () => {
  const { folder, open, openAll } = await cluster(3)
  const old = await openAll()
  await old[0].machines.counter.commands.add()
  const index = Math.max(...old.map(({ server }) => server.status().commitIndex))
  await old[0].machines.counter.commands.add()
  for (const id of 'abc') {
    const disk = {
      list: () => ['committed'],
      read: () => readFileSync(join(folder, id, 'committed')),
    }
    const records = () => decodeRecords(readReplayRecords(disk as never, crc32) ?? Uint8Array.of())
    await waitFor('the agreement', () => records().some((one) => one.isAgreed && one.index > index))
  }
  await Promise.all(old.map((one) => one.close()))
  const errors: Error[] = []
  for (const id of 'abc') {
    const { server } = await open(inThread(shop, 2), id)
    server.on('error', (error) => errors.push(error))
  }
  expect(await waitFor('the error', () => errors[0])).toMatchObject({
    name: 'ReplayChanged',
    code: 'REPLAY_CHANGED',
  })
})

test('an error with a function and a cyclic cause can leave the thread', () => {
  const error = Object.assign(new TypeError('odd'), { code: 'ODD', retry() {} })
  error.cause = error
  const sent = decodeError(structuredClone(encodeError(error)))
  expect(sent).toMatchObject({ name: 'TypeError', code: 'ODD', cause: { message: 'odd' } })
})

test('an error of another package keeps its class, also as a cause', () => {
  const { SqlError } = compiled.sqlite
  const error = new Error('outer', { cause: new SqlError('REFUSED', 'inner') })
  const { cause } = decodeError(structuredClone(encodeError(error)))
  expect([cause instanceof SqlError, cause instanceof kontiki.StoreError]).toEqual([true, false])
})

const opening = "kontiki.openStore({ storage: 'memory' })"
const exported = () => `export { machines } from '${inThread(shop).thread}'`

test.each<[string, () => unknown, RegExp]>([
  ['true', () => true, /machines.counter, which has functions: pass new URL/],
  ['a path', () => './machines.js', /a URL object/],
  ['a missing file', () => new URL('file:///missing.js'), /cannot load: .*compile it.*missing/],
  ['a module that throws', () => writeModule('null.x'), /cannot load: .*TypeError/],
  ['a module without the export', () => writeModule(''), /must export machines/],
  ['another version', () => inThread(shop, 1, 2).thread, /differ .* in machines.counter@1/],
  ['no state machines', () => inThread(() => ({})).thread, /differ .* in machines/],
  [
    'one more state machine',
    () =>
      writeModule(`import { machines as shop } from '${inThread(shop).thread}'
        export const machines = { ...shop, more: sqlite.defineDatabase() }`),
    /differ .* in machines.more/,
  ],
  ['an array', () => writeModule('export const machines = []'), /whose export is invalid/],
  ['a module that exits', () => writeModule('process.exit(3)'), /ended with 3.*module.mjs.*isMain/],
  [
    'a module that opens a database',
    () => writeModule(`await sqlite.openDatabase(${JSON.stringify({ dataDir: directory() })})`),
    /not open a store/,
  ],
  ['a module that opens a store', () => writeModule(`await ${opening}`), /not open a store/],
  [
    'a module that ignores that error',
    () => writeModule(`${opening}.catch(() => {}); ${exported()}`),
    /not open a store/,
  ],
  [
    'a module that exits on it',
    () => writeModule(`${opening}.catch(() => process.exit(1))`),
    /not open a store/,
  ],
])('%s as thread is refused, and leaves no thread, port or lock', async (_, thread, text) => {
  const [{ open }, threads] = [await cluster(), collectThreads()]
  const error = await open({ thread: thread() }).catch((error) => error)
  expect(error).toMatchObject({
    code: 'INVALID_OPTION',
    option: 'thread',
    message: expect.stringMatching(text),
  })
  expect(threads.filter(({ threadId }) => threadId !== -1)).toEqual([])
  await open({ thread: false })
})

test('a module that never finishes loading causes a warning, and the signal aborts', async () => {
  const thread = writeModule('await new Promise(() => {})')
  const start = new AbortController()
  const warned = vi.spyOn(process, 'emitWarning').mockImplementation((text) => {
    if (String(text).includes(thread.href)) start.abort()
  })
  onTestFinished(() => warned.mockRestore())
  const opened = (await cluster()).open({ thread, signal: start.signal })
  await expect(opened).rejects.toMatchObject({ name: 'AbortError' })
})

test('a program with --input-type gets the process warnings of its module, and ends', async () => {
  const thread = writeModule("process.emitWarning('old', 'Own', 'OLD'); export const machines = {}")
  const program = `import { openStore } from '${library}'
    const store = await openStore({ storage: 'memory', machines: {}, thread: new URL('${thread}') })
    await store.close()`
  const { status, stderr } = await runNode(['--input-type=module', '-e', program])
  expect([status, stderr.match(/\[OLD\] Own: old/g)?.length]).toEqual([0, 1])
})

test("a module gets the program's arguments, and can warn with a numeric code", async () => {
  const thread = writeModule(`export const machines = {}
    process.emitWarning(Object.assign(new Error(process.argv[2]), { code: 7 }))`)
  const program = writeModule(`const thread = new URL('${thread}')
    await (await kontiki.openStore({ storage: 'memory', machines: {}, thread })).close()`)
  const { status, stderr } = await runNode([fileURLToPath(program), 'first'])
  expect([status, stderr]).toEqual([0, expect.stringContaining('[7] Error: first')])
})

test('only openStore with machines takes a URL', async () => {
  expectTypeOf<StoreSettings['thread']>().toEqualTypeOf<boolean | undefined>()
  const opened = compiled.sqlite.openDatabase({
    dataDir: directory(),
    thread: writeModule('') as never,
  })
  await expect(opened).rejects.toThrow('a URL needs openStore')
})
