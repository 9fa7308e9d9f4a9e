/** A member in a repair has no users, and must still keep the cluster's data private. */
import { readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { defineDatabase } from '@kontiki/sqlite'
import { openAdmin } from 'kontiki'
import { ObservingClient } from 'kontiki/internal/api/open-client/index.js'
import { newSecret } from 'kontiki/internal/store/access/index.js'
import type { AccessChange } from 'kontiki/internal/store/machine/index.js'
import { openStoreMember, type RunningStore } from 'kontiki/internal/store/open-store/index.js'
import { bytesOf, putOf } from 'kontiki/internal/store/protocol/index.js'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { Workplace } from '../../../../test/harness/running.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { openConsole } from './console-client.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const fetchingText = 'until it has the state'

async function enableAccessControl(member: RunningStore): Promise<void> {
  const changes: AccessChange[] = [
    { action: 'addUser', user: 'root', passwordHash: await member.guard.passwords.hash('root') },
    { action: 'grantRole', user: 'root', role: 'root' },
    { action: 'enable', secret: newSecret() },
  ]
  for (const change of changes) {
    await waitFor('the change', () => member.propose({ kind: 'access', change }))
  }
  await waitFor('access control is on', () => member.guard.access.isEnabled)
  // The console and the connections to other members derive the credential at their first use.
  expect(member.guard.tokens.memberProof).not.toBe('')
}

/** Returns a member with access control and a damaged database, whose only peer is down. */
async function openFetchingMember(damagedWhile: 'running' | 'stopped') {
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
  await enableAccessControl(first)
  await using admin = openAdmin({ servers: { a }, login: { user: 'root', password: 'root' } })
  // With an address, the call would try only one connection, whose login is slow on a busy host.
  await admin.takeSnapshot('a', { timeoutMs: 60_000 })
  await first.writes.put(putOf(bytesOf('key'), bytesOf('private'), 0n))
  await peer.close()

  if (damagedWhile === 'stopped') await first.close()
  const folder = join(place.folder, 'a/machines/db')
  const file = join(folder, readdirSync(folder).find((name) => name.endsWith('.sqlite')) ?? '')
  if (damagedWhile === 'stopped') writeFileSync(file, 'no database', { flag: 'r+' })
  else rmSync(file)
  const member = damagedWhile === 'stopped' ? await open('a') : first
  const isFetching = () => member.server.status().cluster?.waiting?.includes(fetchingText)
  await waitFor('the member fetches its state', isFetching, 60_000)
  return member
}

test.for(['running', 'stopped'] as const)(
  'a member that was damaged while %s does not show its log',
  { timeout: 120_000 },
  async (damagedWhile) => {
    const { address } = (await openFetchingMember(damagedWhile)).server
    const client = new ObservingClient([address])
    onTestFinished(() => client.close())
    await expect(client.observe(address, 0)).rejects.toThrow(fetchingText)
  },
)

test('the console of a member that has lost its users shows only the health', async () => {
  const member = await openFetchingMember('running')
  const { url, post, call } = await openConsole(member)
  for (const name of ['backup', 'transfer', 'locks', 'leases']) {
    const response = await post(name, { to: 'b', skip: 0 })
    expect(await response.text(), name).toContain('use the console of another member')
  }
  expect((await fetch(url.replace('#cluster', 'events?token'))).status).toBe(503)
  expect((await fetch(url)).status).toBe(200)
  expect(JSON.stringify(await call('health', { after: 0 }))).toContain(fetchingText)
}, 120_000)
