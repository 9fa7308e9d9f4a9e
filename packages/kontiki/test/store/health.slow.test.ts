/** `health()` in a process, a thread, a worker and a client. */
import { execFileSync } from 'node:child_process'
import { connect as connectTo, createServer, type Socket } from 'node:net'
import { expect, onTestFinished, test, vi } from 'vitest'
import {
  directory,
  kontiki,
  library,
  open,
  storeApi,
} from '../../../../test/harness/built-stores.ts'
import { Program } from '../../../../test/harness/running.ts'
import { requireLinux } from '../../../../test/harness/systems.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import type { Store } from '../../src/index.ts'

const healthy = { ok: true, reason: null }

/** Longer than any limit of `health`. */
const pauseMs = 3500

function block(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
}

function failsWith(store: Store, reason: RegExp): Promise<unknown> {
  return waitFor(`${reason}`, () => reason.test(store.health().reason ?? ''))
}

function recovers(store: Store): Promise<unknown> {
  return waitFor('health', () => store.health().ok)
}

/** Starts a process that runs members with these settings. */
async function startMembers(...settings: readonly object[]): Promise<Program> {
  const script = `
    const { openStore } = await import(${JSON.stringify(library)})
    await Promise.all(${JSON.stringify(settings)}.map((one) => openStore(one)))
    console.log('open')
    process.stdin.resume()`
  const program = new Program([process.execPath, '--input-type=module', '-e', script])
  onTestFinished(async () => void (await program.kill()))
  await program.shows(/^open$/m)
  return program
}

function connect(servers: Record<string, string>): Store {
  const client = kontiki.connectStore({ servers })
  onTestFinished(() => client.close())
  return client
}

async function settingsOf(ids: string) {
  const ports = await freePorts(ids.length)
  const servers = Object.fromEntries(ports.map((port, at) => [ids[at], `127.0.0.1:${port}`]))
  return (id: string) => ({ id, servers, bootstrap: true, dataDir: directory() })
}

test('a worker and a client are unhealthy while the process of the member hangs', async (t) => {
  requireLinux(t, 'SIGSTOP')
  const settings = (await settingsOf('a'))('a')
  const holder = await startMembers(settings)
  const stores = [await open(settings), connect(settings.servers)] as const
  for (const store of stores) await store.ready()
  await Promise.all(stores.map(recovers))
  holder.signal('SIGSTOP')
  await failsWith(stores[0], new RegExp(`process ${holder.child.pid}, .* does not answer`))
  await failsWith(stores[1], /no leader answers/)
  holder.signal('SIGCONT')
  await Promise.all(stores.map(recovers))
  for (const store of stores) {
    await store.close()
    expect(store.health()).toEqual({ ok: false, reason: 'the store is closed' })
  }
})

test('a client is unhealthy before its first answer, and healthy right after a call', async () => {
  const settings = (await settingsOf('a'))('a')
  const early = connect(settings.servers)
  expect(early.health()).toEqual({ ok: false, reason: 'the cluster has not answered yet' })
  await open(settings)
  await recovers(early)
  const late = connect(settings.servers)
  await late.put('key', 1)
  expect(late.health()).toEqual(healthy)
})

test('the first health of an idle client tells whether its leader is still connected', async () => {
  const settings = (await settingsOf('a'))('a')
  const holder = await startMembers(settings)
  const [first, second] = [connect(settings.servers), connect(settings.servers)]
  for (const client of [first, second]) await client.ready()
  block(pauseMs)
  expect(first.health()).toEqual(healthy)
  await holder.kill()
  await expect(second.get('key', { timeoutMs: 100 })).rejects.toThrow()
  expect(second.health().ok).toBe(false)
})

test('a client is unhealthy while a full disk prevents writes', async (t) => {
  requireLinux(t, 'prlimit')
  const settings = (await settingsOf('a'))('a')
  const { child } = await startMembers(settings)
  const limitFiles = (bytes: string) =>
    execFileSync('prlimit', [`--pid=${child.pid}`, `--fsize=${bytes}:unlimited`])
  const client = connect(settings.servers)
  await client.ready()
  await client.put('key', 1)
  limitFiles('1')
  await expect(client.put('other', 1, { timeoutMs: 500 })).rejects.toThrow()
  await failsWith(client, /disk of server a, the leader, is full/)
  limitFiles('unlimited')
  await recovers(client)
})

test('a store at its quota stays healthy, so that requests can delete keys', async () => {
  const store = await open({ dataDir: directory(), quotaBytes: 2e6 })
  const fill = async () => {
    for (let i = 0; i < 100; i++) await store.put(`key${i}`, 'x'.repeat(1e5))
  }
  await expect(fill()).rejects.toMatchObject({ code: 'noSpace' })
  expect(store.health()).toEqual(healthy)
  await store.delete('key0')
})

test.each([
  ['hangs', 'Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 6000)', /not answer/],
  ['ends', 'process.exit(1)', /closed|stopped/],
])(
  'a store whose thread %s is unhealthy, and does not wait for it',
  async (fault, code, reason) => {
    const store = await open({ dataDir: directory(), thread: true })
    store.server.on('error', () => {})
    await store.ready()
    expect(store.health()).toEqual(healthy)
    const wait = vi.spyOn(Atomics, 'wait')
    onTestFinished(() => wait.mockRestore())
    const module = `data:text/javascript,export const extend = () => void ${code}`
    const ran = storeApi
      .memberOf(store)
      ?.extend?.(module, null)
      .catch(() => {})
    await failsWith(store, reason)
    await ran
    if (fault === 'hangs') await recovers(store)
    expect(wait).not.toHaveBeenCalled()
  },
)

test('a pause of the caller is no fault, and the loss of the majority is one', async () => {
  const of = await settingsOf('abcde')
  const [a, b, c] = [of('a'), of('b'), of('c')]
  const majority = await startMembers(a, b, c)
  const raft = { electionTimeoutMinMs: 600, electionTimeoutMaxMs: 700, heartbeatIntervalMs: 50 }
  const members = [
    await open({ ...of('d'), raft }),
    await open({ ...of('e'), raft, thread: true }),
  ] as const
  const stores = [...members, await open(a), connect(a.servers)]
  const admin = kontiki.openAdmin({ servers: a.servers })
  onTestFinished(() => admin.close())
  for (const store of stores) await store.ready()
  await waitFor('a leader in the other process', () => admin.transferLeadership('a'))
  await waitFor('health', () => stores.every((store) => store.health().ok))
  block(pauseMs)
  for (let turn = 0; turn < 3; turn++) {
    expect(stores.map((store) => store.health())).toEqual(stores.map(() => healthy))
    await new Promise((next) => setTimeout(next))
  }
  await stores[2]?.close()
  await majority.kill()
  for (const store of [...members, stores[3] as Store]) await failsWith(store, /no leader/)
})

test('a member that hears its leader, but cannot connect to it, is unhealthy', async () => {
  const [outer, inner, second] = (await freePorts(3)) as [number, number, number]
  const sockets: Socket[] = []
  const proxy = createServer((from) => {
    const to = connectTo(inner, '127.0.0.1')
    for (const socket of [from, to]) sockets.push(socket.on('error', () => {}))
    from.pipe(to).pipe(from)
  }).listen(outer, '127.0.0.1')
  const cut = (): void => {
    proxy.close()
    for (const socket of sockets) socket.destroy()
  }
  onTestFinished(cut)
  const [a, b] = [`127.0.0.1:${outer}`, `127.0.0.1:${second}`]
  const listen = `127.0.0.1:${inner}`
  const leader = await open({
    id: 'a',
    servers: { a },
    listen,
    bootstrap: true,
    dataDir: directory(),
  })
  const learner = await open({ id: 'b', servers: { a, b }, join: true, dataDir: directory() })
  const admin = kontiki.openAdmin({ servers: listen })
  onTestFinished(() => admin.close())
  await admin.addServer('b', b, { votes: false })
  await learner.ready()
  await recovers(learner)
  cut()
  await failsWith(learner, /b cannot connect to its leader/)
  await expect(learner.put('key', 1, { timeoutMs: 200 })).rejects.toThrow()
  expect(leader.health()).toEqual(healthy)
  proxy.listen(outer, '127.0.0.1')
  await recovers(learner)
})
