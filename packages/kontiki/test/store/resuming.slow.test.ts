/** The lasting calls of a client resume after each condition, and a watch never has a gap. */
import { execFile } from 'node:child_process'
import { cpSync, mkdtempSync, rmSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, onTestFinished, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { connectStore, openAdmin, openStore, type Store } from '../../src/index.ts'

const timeoutMs = 30_000

async function setUp(settings: object = {}) {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-resuming-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const [address, hidden] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [
    string,
    string,
  ]
  const common = { servers: { a: address }, timeoutMs }
  const open = async (name: string, listen = address) => {
    const place = { id: 'a', bootstrap: true, dataDir: join(folder, name), listen }
    const member = await openStore({ ...common, ...settings, ...place })
    onTestFinished(() => member.close())
    return member
  }
  const connect = () => {
    const client = connectStore(common)
    onTestFinished(() => client.close())
    return client
  }
  return { folder, address, hidden, open, connect }
}

/** Starts each kind of lasting call. Returns the value of `config` that each has last seen. */
function startCalls(store: Store): Record<string, unknown> {
  const seen: Record<string, unknown> = {}
  const note = async (name: string) => {
    seen[name] = (await store.get('config'))?.value
  }
  const observe = async () => {
    for await (const [entry] of store.observe('config')) seen.observe = entry?.value
  }
  const lead = async ({ signal }: { signal: AbortSignal }) => {
    const lost = new Promise((resolve) => signal.addEventListener('abort', resolve))
    await Promise.all([note('election'), lost])
  }
  const onError = () => {}
  void Promise.allSettled([
    observe(),
    store.election('leader').run(lead, { ttl: 2 }),
    store.every('task', '1s', () => note('every'), { onError }),
    store.queue('jobs').work(() => note('work'), { onError }),
  ])
  return seen
}

async function expectAllSee(seen: object, value: string, member: Store): Promise<void> {
  await member.queue('jobs').add(1)
  const all = { observe: value, election: value, every: value, work: value }
  await expect.poll(() => seen, { timeout: timeoutMs }).toEqual(all)
}

test.each([
  { how: 'empty', writes: 0, settings: {} },
  { how: 'empty', writes: 100, settings: {} },
  { how: 'empty', writes: 100, settings: { clusterId: 'fixed' } },
  { how: 'restored', writes: 0, settings: {} },
])(
  'the cluster returns $how, with $writes writes and $settings',
  async (given) => {
    const { folder, address, hidden, open, connect } = await setUp(given.settings)
    const old = await open('old')
    await old.put('config', 'old')
    if (given.how === 'restored') {
      await using admin = openAdmin({ servers: address })
      const file = join(folder, 'backup')
      await writeFile(file, admin.backup())
      const restore = ['restore', file, '--id', 'a', '--data-dir', join(folder, 'new')]
      await promisify(execFile)(process.execPath, ['bin/kontiki.js', ...restore])
    }
    // The client cannot reach the new cluster before it has its writes.
    const prepared = await open('new', hidden)
    await prepared.put('config', 'new')
    for (let n = 0; n < given.writes; n++) await prepared.put('other', n)
    await prepared.close()

    const [client, idle] = [connect(), connect()]
    const [watch, unread, slow] = [
      client.watch('config'),
      client.watch('config'),
      client.observe('config'),
    ]
    const ended = watch.next().catch((error) => error)
    const seen = startCalls(client)
    await expectAllSee(seen, 'old', old)
    for (let n = 0; n < 40; n++) await idle.put('other', n)
    await slow.next()
    await old.close()
    const member = await open('new')

    await expectAllSee(seen, 'new', member)
    expect(await ended).toMatchObject({ code: 'compacted' })
    await expect(unread.next()).rejects.toMatchObject({ code: 'compacted' })
    expect((await slow.next()).value).toMatchObject([{ value: 'new' }])
    const later = idle.watch('later')
    const { revision } = await idle.put('later', 1)
    expect((await later.next()).value).toMatchObject({ revision })
  },
  120_000,
)

test('a client does not use the session of another client in a new cluster', async () => {
  const { open, connect } = await setUp()
  const old = await open('old')
  const [first, second] = [connect(), connect()]
  await old.put('ready', 1)
  await first.increment('first')
  await old.close()
  await (await open('new')).put('ready', 1)
  for (let n = 0; n < 2; n++) await second.increment('second')
  expect(await first.increment('first')).toBe(1)
})

test.each([{}, { clusterId: 'fixed' }])('a watch survives a restart with %o', async (settings) => {
  const { open, connect } = await setUp(settings)
  const before = await open('data')
  const client = connect()
  const next = client.watch('key').next()
  await client.ready()
  await before.close()
  await (await open('data')).put('key', 1)
  expect((await next).value).toMatchObject({ entry: { value: 1 } })
})

test('calls that begin in a full store run when it has space', async () => {
  const { open } = await setUp({ quotaBytes: 1 << 20 })
  const member = await open('data')
  await member.put('config', 'set')
  for (let n = 0, size = 100_000; size >= 1; n++) {
    const isStored = await member.put(`ballast/${n}`, 'x'.repeat(size)).catch(() => false)
    if (!isStored) size /= 10
  }
  const seen = startCalls(member)
  await expect(member.election('other').campaign()).rejects.toMatchObject({ code: 'noSpace' })
  await member.delete({ prefix: 'ballast/' })
  await waitFor('space', () => member.queue('other').add(1), timeoutMs)
  await expectAllSee(seen, 'set', member)
}, 120_000)

test('a client notices a cluster with the same ids by its lower revision', async () => {
  const { folder, open, connect } = await setUp({ clusterId: 'fixed' })
  const first = await open('data')
  await first.put('config', 'early')
  await first.close()
  cpSync(join(folder, 'data'), join(folder, 'copy'), { recursive: true })
  const old = await open('data')
  const [observer, watcher] = [connect(), connect()]
  const changes = watcher.watch('config')
  await watcher.ready()
  await old.put('config', 'late')
  const values = observer.observe('config')
  await Promise.all([changes.next(), values.next()])
  const next = Promise.all([changes.next().catch((error) => error), values.next()])
  await old.close()
  await open('copy')
  expect(await next).toMatchObject([{ code: 'compacted' }, { value: [{ value: 'early' }] }])
}, 30_000)
