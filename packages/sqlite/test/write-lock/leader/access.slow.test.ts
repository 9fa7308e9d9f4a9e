/** What the users of a store can learn about a database's write lock, and do with it. */
import { connectStore, openClient } from 'kontiki'
import type { AccessChange } from 'kontiki/internal/store/machine/index.js'
import { openStoreMember, withMachines } from 'kontiki/internal/store/open-store/index.js'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { waitFor } from '../../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../../test/rigs/sqlite/driver.ts'
import { defineDatabase } from '../../../src/index.ts'
import { WriteLockServer } from '../../../src/write-lock/leader/server.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const machines = { db: defineDatabase({ migrations: ['CREATE TABLE t (x)'] }) }

/** Opens a store in which `ada` may read the database, and `eve` may do nothing. */
async function openWithUsers() {
  const place = {
    id: 'a',
    servers: { a: '127.0.0.1:0' },
    storage: 'memory',
    bootstrap: true,
  } as const
  const member = await openStoreMember({ ...place, machines })
  onTestFinished(() => member.close())
  withMachines({}, member.bytes, machines, 60_000, member)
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
  return (user: string) => {
    return { servers: member.server.address, login: { user, password: 'secret' } }
  }
}

test('only a user that may read the database sees the name of a transaction', async () => {
  const settingsOf = await openWithUsers()
  await using root = connectStore({ ...settingsOf('root'), machines, timeoutMs: 60_000 })
  await using tx = await root.machines.db.begin({ exclusive: 'the merger' })
  await tx.run('INSERT INTO t VALUES (1)')
  const purposeFor = async (user: string) => {
    const client = openClient(settingsOf(user))
    onTestFinished(() => client.close())
    // The logins take turns, and after a second without a connection the report has no status.
    const status = await waitFor('the status', async () => (await client.status())[0]?.status)
    return status.machine['db.writeLockPurpose']
  }
  expect(await Promise.all(['root', 'ada', 'eve'].map(purposeFor))).toEqual([
    'the merger',
    'the merger',
    'an exclusive transaction',
  ])
})

test('the leader sets the hold flag for a writer, and not for a reader', async () => {
  const settingsOf = await openWithUsers()
  await using root = connectStore({ ...settingsOf('root'), machines, timeoutMs: 60_000 })
  await using ada = connectStore({ ...settingsOf('ada'), machines, timeoutMs: 60_000 })
  const { db } = root.machines
  await db.run('INSERT INTO t VALUES (1)')
  const refused = ada.machines.db.begin({ exclusive: true })
  await expect(refused).rejects.toMatchObject({ code: 'permissionDenied' })
  const takes = vi.spyOn(WriteLockServer.prototype, 'take')
  onTestFinished(() => takes.mockRestore())
  await db.transaction(() => {})
  // A client that has to set the flag itself asks twice.
  expect(takes).toHaveBeenCalledOnce()
})

test("a reader's transaction begins without the flag, and sees one state", async () => {
  const settingsOf = await openWithUsers()
  await using root = connectStore({ ...settingsOf('root'), machines, timeoutMs: 60_000 })
  await using ada = connectStore({ ...settingsOf('ada'), machines, timeoutMs: 60_000 })
  await root.machines.db.run('INSERT INTO t VALUES (1)')
  await using tx = await ada.machines.db.begin()
  const count = 'SELECT count(*) AS n FROM t'
  expect(await tx.get(count)).toEqual({ n: 1 })
  await root.machines.db.run('INSERT INTO t VALUES (2)')
  const again = await tx.get(count).catch(({ code }) => code)
  expect(['CONFLICT', { n: 1 }]).toContainEqual(again)
})
