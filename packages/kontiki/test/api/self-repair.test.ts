/** Repairs in which a wrong step would lose data, in simulated time. */
import { isDeepStrictEqual } from 'node:util'
import { expect, onTestFinished, test, vi } from 'vitest'
import { value } from '../../../../test/harness/machines.ts'
import { DiskSession } from '../../../testing/src/sim/disk/session.ts'
import { LeaderProbe } from '../../src/cluster/member/leader-probe.ts'
import { PeerTransport } from '../../src/cluster/member/peer-transport.ts'
import { appendEntriesRequest, type Message } from '../../src/consensus/raft/index.ts'
import { termMargin } from '../../src/consensus/storage/index.ts'
import { SegmentedLog } from '../../src/consensus/storage/segmented-log.ts'
import { identityOf, warningsOf } from './identities.ts'
import type { CounterServer } from './servers.ts'
import { Cluster } from './simulated.ts'

function errorOf(server: CounterServer): Promise<Error> {
  return new Promise((resolve) => server.on('error', resolve))
}

function intact(cluster: Cluster, server: CounterServer): Promise<boolean> {
  return cluster.waitFor('the repair', () => identityOf(server).repairs?.pending === null)
}

/** Three servers that all have one command. Server a leads. */
async function start(): Promise<[Cluster, CounterServer]> {
  const cluster = await Cluster.start(3)
  const a = cluster.running.get('a') as CounterServer
  await a.propose({ add: 1 })
  await cluster.admin().transferLeadership('a')
  await cluster.sleep(500)
  return [cluster, a]
}

test('a stale member that was the only voter stops, and keeps no fork', async () => {
  const cluster = await Cluster.start(3, {}, 1)
  const disk = cluster.diskOf('a')
  const first = cluster.running.get('a') as CounterServer
  await first.propose({ add: 1 })
  const image = disk.copy()
  for (const id of ['b', 'c']) {
    await cluster.open(id, { join: true })
    await cluster.admin().addServer(id, cluster.addresses[id] as string)
  }
  await first.propose({ add: 10 })
  await cluster.close('a')
  disk.putBack(image)
  const error = await errorOf(await cluster.open('a'))
  expect(error).toMatchObject({ code: 'LOST', message: expect.stringContaining('the only voter') })
  await cluster.sleep(1000)
  const again = await cluster.open('a')
  expect(again.status().lastLogIndex).toBe(0)
  await intact(cluster, again)
  expect(await again.query(value)).toBe(11)
})

/** Starts b with a stale data directory, and waits until the others have refused it. */
async function startStaleDirectory(): Promise<[Cluster, CounterServer]> {
  const [cluster, a] = await start()
  const image = cluster.diskOf('b').copy()
  await a.propose({ add: 10 })
  await cluster.sleep(100)
  await cluster.close('b')
  cluster.diskOf('b').putBack(image)
  const b = await cluster.open('b')
  await cluster.waitFor('the refusal', () => identityOf(b).waiting)
  return [cluster, b]
}

/** Kills b as soon as it has its rebuild term, before it has sent a message in that term. */
async function killWhenRebuilding(cluster: Cluster, b: CounterServer): Promise<void> {
  while (!identityOf(b).waiting?.includes('is rebuilding')) await cluster.sleep(0.5)
  cluster.kill('b')
}

test('a stale member asks for no vote while it waits for a leader', async () => {
  const [cluster, b] = await startStaleDirectory()
  for (const id of ['a', 'c']) cluster.kill(id)
  const send = vi.spyOn(PeerTransport.prototype, 'send')
  onTestFinished(() => send.mockRestore())
  await cluster.sleep(3000)
  expect(b.status().role).not.toBe('follower')
  expect(send).not.toHaveBeenCalled()
})

test('a stale member that restarts during its rebuild still does not vote', async () => {
  const [cluster] = await startStaleDirectory()
  while (cluster.diskOf('b').files.has('older-copy')) await cluster.sleep(0.5)
  for (const id of ['a', 'b', 'c']) cluster.kill(id)
  expect(identityOf(await cluster.open('b')).waiting ?? '').toMatch(/is rebuilding/)
})

test.each([['terms.json'], ['terms.json starts starts.json'], ['older-copy']])(
  'a stale member that loses %s before its log has the rebuild term does not vote',
  async (lost) => {
    const [cluster, b] = await startStaleDirectory()
    const hungSave = vi.spyOn(SegmentedLog.prototype, 'save').mockImplementation(() => {})
    onTestFinished(() => hungSave.mockRestore())
    await cluster.waitFor('the rebuild term', () => b.status().term > termMargin)
    await cluster.sleep(100)
    for (const id of ['a', 'b', 'c']) cluster.kill(id)
    hungSave.mockRestore()
    for (const name of lost.split(' ')) cluster.diskOf('b').files.delete(name)
    const again = await cluster.open('b')
    const c = await cluster.open('c')
    await cluster.sleep(3000)
    expect(c.status().leaderId).toBeNull()
    await cluster.open('a')
    await cluster.waitFor('the repair', () => !identityOf(again).waiting)
    expect(await again.query(value)).toBe(11)
  },
)

test('a second rebuild skips the terms of the first, of which no leader has heard', async () => {
  const [cluster, a] = await start()
  const { term } = a.status()
  await cluster.close('b')
  for (let rebuilds = 0; rebuilds < 2; rebuilds++) {
    cluster.diskOf('b').files.delete('segment-0000000001.log')
    await killWhenRebuilding(cluster, await cluster.open('b'))
  }
  expect(a.status().term).toBe(term)
  expect((await cluster.open('b')).status().term).toBeGreaterThan(2 * termMargin)
})

test('a stale member still does not vote after all servers have restarted', async () => {
  const [cluster, a] = await start()
  const image = cluster.diskOf('b').copy()
  await cluster.close('c')
  await a.propose({ add: 10 })
  await cluster.close('b')
  cluster.diskOf('b').putBack(image)
  const refused = await cluster.open('b')
  await cluster.waitFor('the refusal', () => identityOf(refused).waiting)
  for (const id of ['b', 'a']) await cluster.close(id)
  await expect(cluster.open('b', { rebuild: false })).rejects.toThrow('data directory as stale')
  const [b, c] = [await cluster.open('b'), await cluster.open('c')]
  await expect(c.query(value, { timeoutMs: 10_000 })).rejects.toThrow()
  await cluster.open('a')
  await intact(cluster, b)
  expect(await b.query(value)).toBe(11)
})

test('a stale member needs one repair, however often the original has started since', async () => {
  const [cluster] = await start()
  const image = cluster.diskOf('b').copy()
  for (let starts = 0; starts < 5; starts++) {
    await cluster.close('b')
    await (await cluster.open('b')).propose({ add: 1 })
  }
  await cluster.close('b')
  cluster.diskOf('b').putBack(image)
  const b = await cluster.open('b')
  await intact(cluster, b)
  await cluster.sleep(5000)
  expect(identityOf(b).repairs).toMatchObject({ count: 1, pending: null })
})

test.each([
  [false, /a copy is in .*lost-in-term/],
  [true, /there is no copy: .*ENOSPC/],
])('a server reports committed entries that it drops (full disk: %s)', async (isFull, text) => {
  const [cluster, a] = await start()
  const image = cluster.diskOf('b').copy()
  await cluster.close('c')
  await a.propose({ add: 100 })
  for (const id of ['b', 'a']) await cluster.close(id)
  cluster.diskOf('b').putBack(image)
  // No running server remembers the write, so the stale directory is not recognized.
  await cluster.open('c')
  expect(await (await cluster.open('b')).propose({ add: 1 })).toBe(2)
  const warnings = warningsOf(await cluster.open('a'))
  if (isFull) cluster.diskOf('a').fill(1000, false)
  const report = () => warnings.find((line) => line.startsWith('ENTRIES_LOST'))
  expect(await cluster.waitFor('the report', report)).toMatch(text)
  const copies = [...cluster.diskOf('a').files].filter(([name]) => name.startsWith('lost-'))
  const hasEntry = copies.some(([, file]) => Buffer.from(file.read()).includes('{"add":100}'))
  expect(hasEntry).toBe(!isFull)
})

test('a lone server whose directory was just deleted writes it again when it closes', async () => {
  const cluster = await Cluster.start(1)
  const a = cluster.running.get('a') as CounterServer
  await a.propose({ add: 1 })
  cluster.diskOf('a').wipe()
  await a.propose({ add: 10 })
  await cluster.close('a')
  expect(await (await cluster.open('a')).query(value)).toBe(11)
})

test('a rebuild is not forgotten with terms.json, whatever happens to starts.json', async () => {
  const [cluster, a] = await start()
  const { files } = cluster.diskOf('b')
  await cluster.close('b')
  files.delete('segment-0000000001.log')
  const b = await cluster.open('b')
  await cluster.waitFor('the new log', () => identityOf(b).waiting?.includes('is rebuilding'))
  for (const id of ['b', a.id]) await cluster.close(id)
  files.delete('terms.json')
  files.delete('starts.json')
  await expect(cluster.open('b', { rebuild: false })).rejects.toThrow('terms.json is missing')
  expect(identityOf(await cluster.open('b')).repairs?.pending).toMatch(/terms\.json is missing/)
})

test("a running server does not overwrite another server's directory", async () => {
  const [cluster] = await start()
  await cluster.close('c')
  const other = cluster.diskOf('c').copy()
  const stopped = errorOf(cluster.running.get('b') as CounterServer)
  cluster.diskOf('b').putBack(other)
  expect(await stopped).toMatchObject({ code: 'IDENTITY_MISMATCH' })
  await cluster.sleep(2000)
  expect(isDeepStrictEqual(cluster.diskOf('b').copy(), other)).toBe(true)
})

test.each(['segment-0000000001.log', 'identity.json', 'identity.copy', 'terms.json', 'starts'])(
  'a server starts, and has its data, although %s has a bad sector',
  async (name) => {
    const [cluster, a] = await start()
    await cluster.close('b')
    const bad = cluster.diskOf('b').files.get(name)
    const { read } = DiskSession.prototype
    const spy = vi.spyOn(DiskSession.prototype, 'read')
    onTestFinished(() => spy.mockRestore())
    spy.mockImplementation(function (this: DiskSession, one: string) {
      const disk = cluster.diskOf('b')
      if (this.path === disk.path && disk.files.get(one) === bad) throw disk.error('EIO', 'reading')
      return read.call(this, one)
    })
    const b = await cluster.open('b')
    await a.propose({ add: 1 })
    await cluster.waitFor('its vote', () => identityOf(b).waiting === null)
    expect(await b.query(value)).toBe(2)
    expect(cluster.diskOf('b').files.get(name)).not.toBe(bad)
  },
)

test('a leader is asked only after it has kept its term for a while', () => {
  const sent: Message[] = []
  const probe = new LeaderProbe({
    id: 'b',
    requestId: 7,
    patienceMs: 800,
    send: (m) => sent.push(m),
  })
  const hear = (term: number, now: number) => {
    probe.receive(appendEntriesRequest('a', 'b', term, 0, 0, [], 0, 1), now)
  }
  hear(1, 1000)
  hear(2, 1700)
  hear(2, 2400)
  expect(sent).toEqual([])
  hear(2, 2500)
  expect(sent).toMatchObject([{ kind: 'readIndexRequest', to: 'a', term: 2 }])
})
