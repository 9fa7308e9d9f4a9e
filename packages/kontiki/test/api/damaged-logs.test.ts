/** Damage to the log that is easy to miss, or to mistake for something else, in simulated time. */
import { isDeepStrictEqual } from 'node:util'
import { expect, test } from 'vitest'
import { value } from '../../../../test/harness/machines.ts'
import { SectorFile } from '../../../testing/src/sim/disk/files.ts'
import { identityOf } from './identities.ts'
import type { CounterServer } from './servers.ts'
import { Cluster } from './simulated.ts'

const [first, second] = ['segment-0000000001.log', 'segment-0000000002.log']

/** Server a leads, and all servers have this many commands. */
async function start(servers: number, commands: number): Promise<[Cluster, CounterServer]> {
  const cluster = await Cluster.start(servers)
  const a = cluster.running.get('a') as CounterServer
  await add(a, commands)
  await cluster.admin().transferLeadership('a')
  await cluster.sleep(500)
  return [cluster, a]
}

async function add(server: CounterServer, commands: number): Promise<void> {
  for (let i = 0; i < commands; i++) await server.propose({ add: 1 })
}

/** Fills bytes of the first segment, counted from the end of its last used sector. */
function fillEnd(cluster: Cluster, id: string, byte: number, from: number, to = 0): void {
  const { files } = cluster.diskOf(id)
  const bytes = (files.get(first) as SectorFile).read()
  const end = Math.ceil((bytes.findLastIndex((one) => one !== 0) + 1) / 512) * 512
  files.set(first, new SectorFile(bytes.fill(byte, end + from, end + to)))
}

function removeFiles(cluster: Cluster, id: string, ending: string): void {
  const { files } = cluster.diskOf(id)
  for (const name of files.keys()) if (name.endsWith(ending)) files.delete(name)
}

test.each([
  [0, 'close'],
  [0, 'kill'],
  [0xa5, 'close'],
] as const)('a last block of bytes %d after a %s loses no write', async (byte, stop) => {
  const [cluster, a] = await start(3, 1)
  await cluster.close('c')
  await add(a, 12)
  if (stop === 'kill') await cluster.sleep(1100)
  for (const id of ['b', 'a']) await cluster[stop](id)
  fillEnd(cluster, 'b', byte, -4096)
  const [b, c] = [await cluster.open('b'), await cluster.open('c')]
  await expect(c.query(value, { timeoutMs: 3000 })).rejects.toThrow()
  await cluster.open('a')
  expect(await b.query(value)).toBe(13)
})

test('a lone server starts without its last writes only if the operator says so', async () => {
  const [cluster] = await start(1, 12)
  await cluster.close('a')
  fillEnd(cluster, 'a', 0, -4096)
  await expect(cluster.open('a')).rejects.toThrow('the last writes, delete the file committed')
  cluster.kill('a')
  removeFiles(cluster, 'a', 'committed')
  expect(await (await cluster.open('a')).query(value)).toBeLessThan(12)
})

test('a lone server opens a live copy whose file committed is newer than its log', async () => {
  const [cluster, a] = await start(1, 3)
  const copied = (cluster.diskOf('a').files.get(first) as SectorFile).read().slice()
  await add(a, 5)
  await cluster.sleep(1100)
  cluster.kill('a')
  cluster.diskOf('a').files.set(first, new SectorFile(copied))
  await add(await cluster.open('a'), 1)
  await cluster.close('a')
  const again = await cluster.open('a')
  expect(await again.query(value)).toBe(4)
  expect(identityOf(again).repairs).toBeUndefined()
})

test('an unfinished write is truncated with a warning', async () => {
  const [cluster] = await start(1, 3)
  cluster.kill('a')
  fillEnd(cluster, 'a', 7, -512, 512)
  const a = await cluster.open('a')
  const codes: string[] = []
  a.on('warning', ({ code }) => codes.push(code))
  expect(await a.query(value)).toBe(3)
  expect(codes).toEqual(['LOG_TRUNCATED'])
})

test.each([0, 700])('a lone server starts with an unused segment of %d bytes', async (size) => {
  const [cluster] = await start(1, 3)
  await cluster.close('a')
  cluster.diskOf('a').files.get(second)?.cut(size)
  const a = await cluster.open('a')
  expect(await a.query(value)).toBe(3)
  expect(identityOf(a).repairs?.latest).toContain(second)
})

test('an emptied segment that had entries is not taken for the unused one', async () => {
  const [cluster] = await start(1, 150)
  await cluster.close('a')
  const { files } = cluster.diskOf('a')
  for (const name of ['segment-0000000003.log', 'committed']) files.delete(name)
  files.get(second)?.cut(0)
  await expect(cluster.open('a')).rejects.toMatchObject({ code: 'CORRUPT' })
})

test('a closing server notices that its oldest segment is gone', async () => {
  const [cluster] = await start(1, 300)
  cluster.diskOf('a').files.delete(first)
  await cluster.close('a')
  expect(await (await cluster.open('a')).query(value)).toBe(300)
})

test('a closing server notices that a copy has replaced its open segment', async () => {
  const [cluster, a] = await start(1, 3)
  const { files } = cluster.diskOf('a')
  files.set(first, new SectorFile((files.get(first) as SectorFile).read()))
  await add(a, 1)
  await cluster.close('a')
  expect(await (await cluster.open('a')).query(value)).toBe(4)
})

test('three servers whose logs were just deleted close together, and lose nothing', async () => {
  const [cluster] = await start(3, 3)
  const ids = ['a', 'b', 'c']
  for (const id of ids) removeFiles(cluster, id, '.log')
  await Promise.all(ids.map((id) => cluster.close(id)))
  for (const id of ids) expect(identityOf(await cluster.open(id)).repairs).toBeUndefined()
  expect(await cluster.client().query(value)).toBe(3)
})

test.each(['a', 'b'])('%s replaces its deleted segment, although no client writes', async (id) => {
  const [cluster] = await start(3, 3)
  const server = cluster.running.get(id) as CounterServer
  const { sessions } = server.status()
  cluster.diskOf(id).files.delete(first)
  await cluster.waitFor('the repair', () => identityOf(server).repairs?.pending === null)
  await cluster.sleep(100)
  expect(server.status().sessions).toBe(sessions)
  cluster.kill(id)
  const again = await cluster.open(id, { rebuild: false })
  expect(await again.query(value)).toBe(3)
})

test('a server writes its lost snapshot again without a majority', async () => {
  const [cluster, a] = await start(3, 3)
  await cluster.admin().takeSnapshot(a.address)
  for (const id of ['b', 'c']) cluster.kill(id)
  removeFiles(cluster, 'a', '.snap')
  await cluster.waitFor('the repair', () => identityOf(a).repairs?.pending === null)
  expect([...cluster.diskOf('a').files.keys()].join()).toContain('.snap')
})

test('an initial member whose peers were all replaced needs one rebuild', async () => {
  const cluster = await Cluster.start(5, {}, 3)
  const { d: _, e: __, ...servers } = cluster.addresses
  await add(cluster.running.get('a') as CounterServer, 3)
  for (const [former, id] of Object.entries({ b: 'd', c: 'e' })) {
    await cluster.open(id, { join: true })
    await cluster.admin().replaceServer(former, id, cluster.addresses[id] as string)
    await cluster.close(former)
  }
  await cluster.close('a')
  cluster.diskOf('a').files.delete(first)
  const a = await cluster.open('a', { servers })
  await cluster.waitFor('the repair', () => identityOf(a).repairs?.pending === null)
  await cluster.sleep(3000)
  expect(identityOf(a).repairs).toMatchObject({ count: 1, pending: null })
})

test('a server stops, and repairs nothing, if a later process has used its directory', async () => {
  const [cluster] = await start(1, 1)
  const disk = cluster.diskOf('a')
  await cluster.close('a')
  const before = disk.copy()
  await add(await cluster.open('a'), 1)
  await cluster.close('a')
  const later = disk.copy()
  disk.putBack(before)
  const a = await cluster.open('a')
  await add(a, 1)
  const stopped = new Promise<Error>((resolve) => a.on('error', resolve))
  disk.putBack(later)
  expect((await stopped).message).toContain('another process has started')
  await cluster.sleep(2000)
  expect(isDeepStrictEqual(disk.copy(), later)).toBe(true)
})
