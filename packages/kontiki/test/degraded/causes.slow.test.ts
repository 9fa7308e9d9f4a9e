/** What the table does not show: the texts of errors, and the calls that need a feature. */
import { beforeAll, expect, test, vi } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { viewOf } from '../../../server/src/diagnosis/cluster-view.ts'
import { quotaLine } from '../../../server/src/diagnosis/resources.ts'
import { Deadline } from '../../src/api/calls/index.ts'
import { realClock } from '../../src/api/runtime/index.ts'
import { KontikiError, openStore } from '../../src/index.ts'
import { memberOf } from '../../src/store/open-store/index.ts'
import { simulatedConditions } from './conditions.ts'
import { SimulatedService } from './simulated-service.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

/** Starts a store without state machines, and stops `c`. */
async function twoOfThree() {
  const service = await SimulatedService.create()
  await service.start('abc', { withoutMachines: true })
  await service.ready()
  await service.sleep(100)
  await service.stop('c')
  return { service, store: service.member('b') }
}

test('a new cluster needs no third member for its first ttl or its first role', async () => {
  const { store } = await twoOfThree()
  await store.put('key', 1, { ttl: '1h' })
  expect(await store.get('key')).toMatchObject({ leaseId: 0n, expiresAt: expect.any(Number) })
  const added = memberOf(store)?.propose({
    kind: 'access',
    change: { action: 'addRole', role: 'r' },
  })
  await expect(added).resolves.toMatchObject({ kind: 'done' })
})

test('a new state machine waits for the missing member, and names it', async () => {
  const { service } = await twoOfThree()
  await service.stop('ab')
  await service.start('ab', { withoutMachines: false })
  for (const { machines } of service.members.values()) {
    await expect(machines.tickets.commands.sell()).rejects.toThrow(/active.*; c does not answer$/)
  }
})

test('writes use the reserve of a full disk, and then wait for the dead member', async () => {
  const { service, store } = await twoOfThree()
  const write = (timeoutMs?: number) => service.member('a').delete('x'.repeat(9000), { timeoutMs })
  service.host('b').disk.capacity = 0
  while (store.server.status().disk !== 'full') await write()
  await service.sleep(3000)
  await store.put('small', 1)
  expect([service.member('a').health().ok, store.health().ok]).toEqual([true, false])
  const fill = async () => {
    for (;;) await write()
  }
  const message = expect.stringContaining('the disk of b is full')
  await expect(fill()).rejects.toMatchObject({ code: 'TIMEOUT', outcome: 'unknown', message })
  await expect(write(500)).rejects.toMatchObject({ code: 'DISK_FULL', outcome: 'notApplied' })
  const waiting = write()
  await service.sleep(2000)
  await service.start('c')
  await expect(waiting).resolves.toMatchObject({ deleted: 0 })
})

test('a lone member whose database has no space says so', async () => {
  const service = await SimulatedService.create()
  await service.start('a', { initial: 'a' })
  await service.ready()
  const store = service.member('a')
  service.host('a').disk.capacity = 0
  const insert = store.machines.db.run("INSERT INTO notes VALUES ('')")
  const message = expect.stringMatching(/disk .* is full/)
  await expect(insert).rejects.toMatchObject({ code: 'TIMEOUT', outcome: 'unknown', message })
  await expect(store.put('key', 1)).rejects.toMatchObject({ code: 'DISK_FULL' })
  expect(store.health().reason).toMatch(/disk .* is full/)
  await expect(service.admin.takeSnapshot('a', { timeoutMs: 3000 })).rejects.toThrow('no space')
  await expect(store.server.ready({ timeoutMs: 1000 })).rejects.toThrow(/disk .* is full/)
  const ready = store.server.ready()
  await service.sleep(60_000)
  service.host('a').disk.empty()
  await ready
  await store.put('key', 1)
  expect(store.health().ok).toBe(true)
})

test('an idle follower reports blocked writes exactly as long as its leader does', async () => {
  const service = await SimulatedService.create()
  await service.start('abc')
  await service.add('d', { initial: 'abc' }, false)
  await service.ready()
  const condition = simulatedConditions['a full disk beside a dead member']
  await condition.begin(service)
  const idle = service.member('d')
  await expect(idle.put('key', 1)).rejects.toThrow('the disk of c is full')
  await service.sleep(5000)
  const { host } = service.host('d').running ?? expect.fail()
  const unanswered = vi.spyOn(host, 'statusOf').mockImplementation((_id, _at, done) => done(null))
  await service.sleep(2000)
  unanswered.mockRestore()
  await service.sleep(2000)
  expect(idle.health().reason).toContain('the disk of c is full')
  const codes: string[] = []
  idle.server.on('warning', ({ code }) => codes.push(code))
  await condition.end(service)
  await service.eventually(() => expect(idle.health().ok).toBe(true))
  expect(codes).toContain('DISK_SPACE')
})

test('a failed backup reports a full disk rather than the timeout of another member', async () => {
  const { service } = await twoOfThree()
  await service.sleep(2000)
  vi.spyOn(service.admin, 'takeSnapshot')
    .mockRejectedValueOnce(new KontikiError('TIMEOUT', 'unknown', 'b is slow'))
    .mockRejectedValueOnce(new KontikiError('DISK_FULL', 'notApplied', 'a needs 5 MiB'))
  await expect(service.admin.backup().next()).rejects.toThrow('a needs 5 MiB')
})

test('explain counts a history that is kept, as the warning does', async () => {
  const settings = { id: 'a', servers: { a: '127.0.0.1:0' }, historyMs: Infinity, quotaBytes: 1e6 }
  await using store = await openStore({ ...settings, storage: 'memory' })
  const warned = new Promise((resolve) => {
    store.server.on('warning', ({ code }) => code === 'STORE_NEARLY_FULL' && resolve(code))
  })
  for (const letter of 'abc') await store.put('key', letter.repeat(250_000))
  await warned
  const view = viewOf([{ id: 'a', address: '', status: store.server.status(), error: null }])
  expect(quotaLine(view)?.shortage).toBe('nearlyFull')
})

test('a call of several requests reports its whole timeout with a full disk too', () => {
  const error = new KontikiError('DISK_FULL', 'notApplied', 'it was not answered within 20 ms')
  expect(() => Deadline.start({ timeoutMs: 900 }, realClock).rethrow(error)).toThrow('900 ms')
})

test('a backup of the keys works while a majority of the disks is full', async () => {
  const { service } = await twoOfThree()
  await service.start('c')
  for (const id of 'bc') service.host(id).disk.capacity = 0
  let last = 0
  const fill = async () => {
    for (; ; last++) await service.member('a').put(`key-${last + 1}`, 'x'.repeat(9000))
  }
  await expect(fill()).rejects.toMatchObject({ code: 'DISK_FULL' })
  const chunks: Uint8Array[] = []
  for await (const chunk of service.admin.backup()) chunks.push(chunk)
  expect(Buffer.concat(chunks).includes(`key-${last}`)).toBe(true)
})

test("a client's watch leaves a follower whose log is full", async () => {
  const { service, store } = await twoOfThree()
  await service.start('c')
  await service.sleep(2000)
  const changes = service.connect({ c: service.addresses.c as string }).watch('key')
  const change = changes.next()
  await service.sleep(2000)
  service.host('c').disk.capacity = 0
  for (let n = 0; n < 40; n++) await store.delete('x'.repeat(50_000))
  await store.put('key', 1)
  expect(await Promise.race([change, service.sleep(10_000)])).toMatchObject({ done: false })
})
