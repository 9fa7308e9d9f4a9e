/** Several calls in one process open the same directory, and clients reach a member through it. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { connectStore, defineMachine, openAdmin, openStore } from '../../src/index.ts'

function settings() {
  const dataDir = mkdtempSync(join(tmpdir(), 'kontiki-shared-'))
  onTestFinished(() => rmSync(dataDir, { recursive: true, force: true }))
  return { dataDir, timeoutMs: 60_000 }
}

function closed<One extends { close(): Promise<void> }>(one: One): One {
  onTestFinished(() => one.close())
  return one
}

test('calls at the same moment share one member, which lives until the last close', async () => {
  const sum = defineMachine({
    version: 1,
    state: () => ({ value: 0 }),
    commands: { add: (state, number: number) => (state.value += number) },
    queries: {},
  })
  const same = { ...settings(), machines: { sum } }
  const stores = (await Promise.all([1, 2, 3].map(() => openStore(same)))).map(closed)
  expect(new Set(stores.map(({ server }) => server.id)).size).toBe(1)
  for (const [position, store] of stores.entries()) {
    expect(await store.machines.sum.commands.add(1)).toBe(position + 1)
    await store.close()
  }
  const again = closed(await openStore(same))
  expect(await again.machines.sum.commands.add(0)).toBe(3)
})

test('two calls in one process exclude each other from a lock', async () => {
  const same = settings()
  const [first, second] = [closed(await openStore(same)), closed(await openStore(same))]
  const inner = first.lock('job', () => second.lock('job', () => {}, { wait: false }))
  await expect(inner).rejects.toMatchObject({ code: 'LOCK_BUSY' })
})

test('a call with other settings is told that this process has the directory', async () => {
  const same = settings()
  closed(await openStore(same))
  await expect(openStore({ ...same, clusterId: 'other' })).rejects.toMatchObject({
    code: 'LOCKED',
    message: expect.stringContaining('another server in this process, whose setting clusterId'),
  })
})

test('clients reach a member without a port through its directory, across a restart', async () => {
  const same = settings()
  const first = closed(await openStore(same))
  const client = closed(connectStore(same))
  await client.put('a', 1)
  await first.close()
  const read = client.get('a')
  const second = closed(await openStore(same))
  expect(await read).toMatchObject({ value: 1 })
  const { members } = await closed(openAdmin({ dataDir: same.dataDir })).members({
    timeoutMs: 60_000,
  })
  expect(members.map(({ id }) => id)).toEqual([second.server.id])
})
