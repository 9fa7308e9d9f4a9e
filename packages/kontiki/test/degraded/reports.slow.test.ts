/** What a member or a client reports about features that are not active, or have failed. */
import { defineDatabase } from '@kontiki/sqlite'
import { openStore } from 'kontiki'
import { beforeAll, expect, test } from 'vitest'
import { directory, kontiki } from '../../../../test/harness/built-stores.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { RealService } from './real-service.ts'
import { SimulatedService } from './simulated-service.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

test('a follower names a frozen member', async () => {
  const service = await SimulatedService.create()
  await service.start('ab')
  await service.start('c', { withoutMachines: true })
  await service.eventually(() => service.admin.transferLeadership('a'))
  service.freeze('c')
  const sold = service.member('b').machines.tickets.commands.sell(undefined, { timeoutMs: 3000 })
  await expect(sold).rejects.toThrow(/active.*; c does not answer$/)
})

test('a client names the member for which a feature waits', async () => {
  const service = await RealService.create()
  await service.start('abc', { isPrevious: true })
  await service.ready()
  for (const id of 'cba') await service.stop(id)
  await service.start('ab', { isPrevious: false })
  await service.ready()
  const { db } = service.connect().machines
  const temporary = 'CREATE TEMP TABLE scratch (n)'
  // The last release has these features too, so they do not wait for c.
  await db.batch([{ sql: temporary }, { sql: 'DROP TABLE scratch' }])
  await db.transaction((tx) => tx.run(temporary))
  expect(await db.run('INSERT INTO notes VALUES (?)', ['x'.repeat(1.7e6)])).toMatchObject({
    changes: 1,
  })
  const commands = { sell: () => 1, refund: () => 1 }
  const tickets = kontiki.defineMachine({ version: 1, state: () => ({}), commands, queries: {} })
  await using newer = kontiki.connectStore({ servers: service.addresses, machines: { tickets } })
  const refund = () => newer.machines.tickets.commands.refund()
  await service.eventually(() => expect(refund()).rejects.toThrow('; c does not answer'))
})

test('the metric can_serve is 0 after a failed migration, like health()', async () => {
  const gauges = new Map<string, (to: { observe(value: number): void }) => void>()
  await using store = await openStore({
    ...{ id: 'a', servers: { a: '127.0.0.1:0' }, bootstrap: true, dataDir: directory() },
    machines: { db: defineDatabase({ migrations: ['INSERT INTO missing VALUES (1)'] }) },
    telemetry: {
      meter: {
        createHistogram: () => ({ record() {} }),
        createObservableGauge: (name) => ({
          addCallback: (observe) => void gauges.set(name, observe),
          removeCallback() {},
        }),
      },
    },
  })
  await expect(store.ready()).rejects.toThrow('missing')
  const values: number[] = []
  gauges.get('kontiki.server.can_serve')?.({ observe: (value) => void values.push(value) })
  expect([store.health().ok, values]).toEqual([false, [0]])
})
