/** What the table does not show: the size of the fallback for `ttl`, and the texts of errors. */
import { beforeAll, expect, test } from 'vitest'
import { provideDriver } from '../../../../scripts/sqlite/driver.ts'
import { memberOf } from '../../src/store-api/index.ts'
import { SimulatedService } from './simulated-service.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

/** Starts a store without state machines, and stops `c`. */
async function twoOfThree(isPrevious: boolean) {
  const service = await SimulatedService.create()
  await service.start('abc', { withoutMachines: true, isPrevious })
  await service.ready()
  await service.sleep(100)
  await service.stop('c')
  return { service, store: service.member('b') }
}

test('a new cluster needs no third member for its first ttl or its first role', async () => {
  const { store } = await twoOfThree(false)
  await store.put('key', 1, { ttl: '1h' })
  expect(await store.get('key')).toMatchObject({ leaseId: 0n, expiresAt: expect.any(Number) })
  const added = memberOf(store)?.propose({
    kind: 'access',
    change: { action: 'addRole', role: 'r' },
  })
  await expect(added).resolves.toMatchObject({ kind: 'done' })
})

test('in an upgraded cluster, rewritten and deleted keys leave few leases', async () => {
  const { store } = await twoOfThree(true)
  for (let n = 0; n < 50; n++) {
    await store.put(`key${n}`, n, { ttl: 86_400 - n })
    await store.setTtl(`key${n}`, '1d')
    await store.delete(`key${n}`)
  }
  expect(store.server.status().features?.active?.names).toEqual([])
  expect(store.server.status().machine.leases).toBeLessThanOrEqual(2)
})

test('a key with a shared lease ends on time, and survives a refused write', async () => {
  const { service, store } = await twoOfThree(true)
  await store.put('key', 1, { ttl: 20 })
  expect(await store.putIfAbsent('key', 2, { ttl: 20 })).toBe(false)
  await service.sleep(19_800)
  expect(await store.get('key')).not.toBeNull()
  await service.sleep(2200)
  expect(await store.get('key')).toBeNull()
})

test('a write gets a new lease after the shared one was revoked', async () => {
  const { store } = await twoOfThree(true)
  await store.put('key', 1, { ttl: '1d' })
  const leaseId = (await store.get('key'))?.leaseId ?? 0n
  await memberOf(store)?.propose({ kind: 'revokeLease', leaseId, term: null })
  await store.put('key', 2, { ttl: '1d' })
  expect((await store.get('key'))?.value).toBe(2)
})

test('a new state machine waits for the missing member, and names it', async () => {
  const { service } = await twoOfThree(false)
  await service.stop('ab')
  await service.start('ab', { withoutMachines: false })
  for (const { machines } of service.members.values()) {
    await expect(machines.tickets.commands.sell()).rejects.toThrow(/active.*; c does not answer$/)
  }
})

test('writes use the reserve of a full disk, and then wait for the dead member', async () => {
  const { service, store } = await twoOfThree(false)
  const write = (timeoutMs?: number) => service.member('a').delete('x'.repeat(9000), { timeoutMs })
  service.host('b').disk.capacity = 0
  while (store.server.status().disk !== 'full') await write()
  await service.sleep(3000)
  await store.put('small', 1)
  expect([service.member('a').health().ok, store.health().ok]).toEqual([true, false])
  const fill = async () => {
    for (;;) await write()
  }
  await expect(fill()).rejects.toMatchObject({ code: 'DISK_FULL', outcome: 'unknown' })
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
  await expect(insert).rejects.toMatchObject({ code: 'DISK_FULL' })
  await expect(store.put('key', 1)).rejects.toMatchObject({ code: 'DISK_FULL' })
  expect(store.health().reason).toMatch(/disk .* is full/)
  service.host('a').disk.empty()
  await store.put('key', 1)
  expect(store.health().ok).toBe(true)
})
