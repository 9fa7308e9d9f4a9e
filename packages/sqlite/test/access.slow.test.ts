/** What the status of a store tells its users about a database. */
import { connectStore, openClient } from 'kontiki'
import type { AccessChange } from 'kontiki/internal/store'
import { openStoreMember } from 'kontiki/internal/store-api'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { provideDriver } from '../../../scripts/sqlite/driver.ts'
import { waitFor } from '../../../test/harness/waiting.ts'
import { defineDatabase } from '../src/index.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

test('only a user that may read the database sees the name of a transaction', async () => {
  const machines = { db: defineDatabase({ migrations: ['CREATE TABLE t (x)'] }) }
  const place = {
    id: 'a',
    servers: { a: '127.0.0.1:0' },
    storage: 'memory',
    bootstrap: true,
  } as const
  const member = await openStoreMember({ ...place, machines })
  onTestFinished(() => member.close())
  const passwordHash = await member.guard.passwords.hash('secret')
  const keys = { kind: 'key', key: Buffer.from('machines/db') } as const
  const changes: AccessChange[] = [
    ...['root', 'ada', 'eve'].map((user) => ({ action: 'addUser', user, passwordHash }) as const),
    { action: 'grantRole', user: 'root', role: 'root' },
    { action: 'addRole', role: 'reader' },
    { action: 'grantRole', user: 'ada', role: 'reader' },
    { action: 'grantPermission', role: 'reader', type: 'read', keys },
    { action: 'enable', secret: 's'.repeat(32) },
  ]
  await waitFor('access control', () => member.machine.features.has('access'))
  for (const change of changes) await member.propose({ kind: 'access', change })
  const settingsOf = (user: string) => {
    return { servers: member.server.address, login: { user, password: 'secret' } }
  }
  await using root = connectStore({ ...settingsOf('root'), machines, timeoutMs: 60_000 })
  await using tx = await root.machines.db.begin({ exclusive: 'the merger' })
  await tx.run('INSERT INTO t VALUES (1)')
  const purposeFor = async (user: string) => {
    const client = openClient(settingsOf(user))
    onTestFinished(() => client.close())
    return (await client.status())[0]?.status?.machine['db.writeLockPurpose']
  }
  expect(await Promise.all(['root', 'ada', 'eve'].map(purposeFor))).toEqual([
    'the merger',
    'the merger',
    'an exclusive transaction',
  ])
  // The leader's own hold flag needs no login, and the client proposes none.
  await tx.commit()
  const { db } = root.machines
  await db.run('INSERT INTO t VALUES (2)')
  const before = member.server.status().lastLogIndex
  await db.transaction(() => {})
  expect(member.server.status().lastLogIndex).toBe(before + 1)
})
