/** What only `thread: true` does. links.test.ts has the tests for all kinds of links. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Worker } from 'node:worker_threads'
import { expect, test } from 'vitest'
import {
  directory,
  kontiki,
  library,
  open as openStore,
  storeApi,
} from '../../../../test/harness/built-stores.ts'
import { runNode } from '../../../../test/harness/running.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { collectWarnings } from '../../../../test/harness/warnings.ts'
import type { StoreSettings } from '../../src/index.ts'

function open<Value>(settings: Partial<StoreSettings<Value>> = {}) {
  const place = { id: 'a', servers: { a: '127.0.0.1:0' }, thread: true }
  const data = settings.dataDir === undefined ? { storage: 'memory' as const } : { bootstrap: true }
  return openStore<Value>({ ...place, ...data, ...settings })
}

/** Blocks this thread until the condition holds. */
function hangUntil(condition: () => boolean): void {
  const deadline = Date.now() + 60_000
  while (!condition() && Date.now() < deadline) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20)
  }
}

test('the status, events, new watches and large results are as without a thread', async () => {
  const store = await open({ values: kontiki.textCodec })
  const commits: number[] = []
  store.server.on('commit', ({ index }) => commits.push(index))
  const { revision } = await store.put('a', '1')
  const status = store.server.status()
  expect(status).toMatchObject({ role: 'leader', machine: { revision } })
  await waitFor('the event', () => commits.includes(status.commitIndex))
  const changes = store.watch({ prefix: '' })
  const client = kontiki.connectStore({ servers: store.server.address, timeoutMs: 60_000 })
  await client.delete('a').finally(() => client.close())
  expect((await changes.next()).value).toEqual({ kind: 'delete', key: 'a', revision: revision + 1 })

  const keys = ['x', 'y', 'z']
  for (const key of keys) await store.put(key, key.repeat(1e6))
  const { entries } = await store.transaction({ do: keys.map((key) => ({ get: key })) })
  expect(entries.map((one) => one?.value === one?.key.repeat(1e6))).toEqual([true, true, true])
})

test('the member works while its program hangs, and ends the lock of that program', async () => {
  const store = await open()
  const keys = () => store.server.status().machine.keys
  const seen: unknown[] = []
  const held = store.lock(
    'job',
    async ({ signal }) => {
      seen.push(keys())
      hangUntil(() => keys() === 0)
      seen.push(keys())
      await waitFor('the signal of the lock', () => signal.aborted)
    },
    { ttl: 2 },
  )
  await held.catch(() => {})
  expect(seen).toEqual([1, 0])
})

test('a job that blocks for longer than its lease fails with the remedy', async () => {
  const store = await open()
  const queue = store.queue('images')
  await queue.add(1, { id: 'large' })
  const errors: unknown[] = []
  const block = () => hangUntil(() => store.server.status().machine.leases === 0)
  void queue.work(block, { ttl: 2, attempts: 1, onError: (error) => void errors.push(error) })
  const remedy = /blocked its event loop, .*worker thread.*ttl/
  expect(JSON.stringify(await queue.get('large', { wait: '60s' }))).toMatch(remedy)
  expect(String(errors)).toMatch(remedy)
})

test('a thread that hangs leaves the last status, and reports its pause afterwards', async () => {
  const store = await open()
  const warnings: string[] = []
  store.server.on('warning', ({ code }) => warnings.push(code))
  await store.put('k', 1)
  const before = store.server.status()
  const flags = new Int32Array(new SharedArrayBuffer(8))
  const hang = '(_, flags) => { Atomics.store(flags, 0, 1); Atomics.wait(flags, 1, 0) }'
  const module = `data:text/javascript,export const extend = ${hang}`
  const hung = storeApi.memberOf(store)?.extend?.(module, flags)
  await waitFor('the hang', () => Atomics.load(flags, 0) === 1)
  const last = store.server.status()
  Atomics.store(flags, 1, 1)
  Atomics.notify(flags, 1)
  await hung
  expect([last.role, last.commitIndex >= before.commitIndex]).toEqual(['leader', true])
  await waitFor('the warning', () => warnings.includes('EVENT_LOOP'))
})

test('telemetry and signal work, and frequent events need a listener', async () => {
  const recorded = new Set<string>()
  const instrument = (name: string) => {
    const record = () => void recorded.add(name)
    return { record, add: record, addCallback: () => {}, removeCallback: () => {} }
  }
  const meter = new Proxy({}, { get: () => instrument })
  const started = new Promise<Worker>((resolve) => process.once('worker', resolve))
  const stop = new AbortController()
  const store = await open({ telemetry: { meter } as never, signal: stop.signal })
  const sent = new Set<string>()
  ;(await started).on('message', ({ kontiki: [name] }) => sent.add(name))
  await store.put('k', 1)
  await waitFor('a save', () => recorded.has('kontiki.server.save.duration'))
  stop.abort()
  await new Promise((resolve) => store.server.on('closed', resolve))
  expect([sent.has('saved'), sent.has('commit')]).toEqual([true, false])
})

test('a start fails with the error of the thread, and close frees the directory', async () => {
  const dataDir = directory()
  const warnings = collectWarnings()
  const store = await open({ dataDir, service: { followerReads: true } })
  await store.put('k', 1)
  await waitFor('the warning', () => warnings.some((text) => text.includes('followerReads')))
  const locked = await open({ dataDir, clusterId: 'other' }).catch((error: unknown) => error)
  expect(locked).toBeInstanceOf(kontiki.DirectoryError)
  expect(locked).toMatchObject({ name: 'DirectoryError', code: 'LOCKED', pid: process.pid })
  await store.close()
  expect(await (await open({ dataDir })).get('k')).toMatchObject({ value: 1 })
})

test('settings that cannot be passed to a thread are refused by name', async () => {
  await expect(open({ raft: { sizeOfEntry: () => 1 } as never })).rejects.toThrow(
    'raft must be plain data, without functions, if thread is set',
  )
  await expect(open({ discover: () => [] })).rejects.toMatchObject({ option: 'discover' })
  await expect(open({ thread: 3 as never })).rejects.toMatchObject({ option: 'thread' })
  const stop = new AbortController()
  const opening = open({ signal: stop.signal })
  stop.abort('why')
  await expect(opening).rejects.toBe('why')
})

test('the end of the thread is an error of the server, and fails waiting operations', async () => {
  const started = new Promise<Worker>((resolve) => process.once('worker', resolve))
  const store = await open({ servers: { a: '127.0.0.1:0' }, join: true })
  const failed = new Promise((resolve) => store.server.on('error', resolve))
  const calls = [store.server.propose(Uint8Array.of(1)), store.server.ready()]
  const waiting = Promise.all(calls.map((one) => one.then(String, ({ code }) => code)))
  await (await started).terminate()
  expect(await failed).toMatchObject({ message: expect.stringContaining('its thread ended') })
  expect(await waiting).toEqual(['SERVER_FAILED', 'SERVER_FAILED'])
  expect(store.server.status().role).toBe('stopped')
})

test('the process ends after close, and with process.exit', async () => {
  const dataDir = directory()
  const program = (end: string) => `
    import { openStore } from '${library}'
    const servers = { a: '127.0.0.1:0' }
    const place = { id: 'a', servers, dataDir: ${JSON.stringify(dataDir)}, bootstrap: true }
    const store = await openStore({ ...place, thread: true, timeoutMs: 60000 })
    console.log(await store.update('starts', (count = 0) => count + 1))
    ${end}`
  const exited = await runNode(['--input-type=module', '-e', program('process.exit(3)')])
  expect(exited).toMatchObject({ status: 3, stdout: '1\n', stderr: '' })
  const path = join(directory(), 'program.mjs')
  writeFileSync(path, program('await store.close()'))
  expect(await runNode([path])).toMatchObject({ status: 0, stdout: '2\n', stderr: '' })
})
