/** A member that fetches its state has no users, and must still keep the cluster's data private. */
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { defineDatabase } from '@kontiki/sqlite'
import { openAdmin } from 'kontiki'
import { ObservingClient } from 'kontiki/internal/library'
import type { AccessChange } from 'kontiki/internal/store'
import { bytesOf, newSecret, openStoreMember, putOf } from 'kontiki/internal/store-api'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { provideDriver } from '../../../../scripts/sqlite/driver.ts'
import { Workplace } from '../../../../test/harness/running.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { openConsole } from './console-client.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

/** Returns a member with access control and a damaged database, whose only peer is down. */
async function openFetchingMember() {
  const place = new Workplace()
  onTestFinished(() => place.remove())
  const [a = '', b = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
  const open = async (id: string) => {
    const machines = { db: defineDatabase({ migrations: ['CREATE TABLE notes (note)'] }) }
    const settings = { id, servers: { a, b }, machines, bootstrap: true, timeoutMs: 30_000 }
    const member = await openStoreMember({ ...settings, dataDir: join(place.folder, id) })
    onTestFinished(() => member.close())
    return member
  }
  const [first, peer] = await Promise.all([open('a'), open('b')])
  const changes: AccessChange[] = [
    { action: 'addUser', user: 'root', passwordHash: await first.guard.passwords.hash('root') },
    { action: 'grantRole', user: 'root', role: 'root' },
    { action: 'enable', secret: newSecret() },
  ]
  for (const change of changes) {
    await waitFor('the change', () => first.propose({ kind: 'access', change }))
  }
  await waitFor('access control is on', () => first.guard.access.isEnabled)
  await using admin = openAdmin({ servers: { a }, login: { user: 'root', password: 'root' } })
  await admin.takeSnapshot(a, { timeoutMs: 60_000 })
  await first.writes.put(putOf(bytesOf('key'), bytesOf('private'), 0n))
  await Promise.all([first.close(), peer.close()])

  const folder = join(place.folder, 'a/machines/db')
  const file = readdirSync(folder).find((name) => name.endsWith('.sqlite')) ?? ''
  writeFileSync(join(folder, file), 'no database', { flag: 'r+' })
  const member = await open('a')
  await waitFor('the member fetches its state', () => {
    return member.server.status().cluster?.waiting?.includes('until it has the state')
  })
  return member
}

test('a member that fetches its state shows its health, but no data', async () => {
  const member = await openFetchingMember()
  const client = new ObservingClient([member.server.address])
  onTestFinished(() => client.close())
  await expect.soft(client.observe(member.server.address, 0)).rejects.toThrow('not applied its log')

  const { url, post, call } = await openConsole(member)
  for (const name of ['backup', 'transfer', 'locks', 'leases']) {
    const response = await post(name, { to: 'b', skip: 0 })
    expect.soft(await response.text(), name).toContain('use the console of another member')
  }
  expect.soft((await fetch(url.replace('#cluster', 'events?token'))).status).toBe(401)
  expect((await fetch(url)).status).toBe(200)
  expect(JSON.stringify(await call('health', { after: 0 }))).toContain('until it has the state')
}, 120_000)
