/** A restarted member answers nothing from the state that it has before its log is applied. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { type MemberStore, openAdmin, openStore } from '../../src/index.ts'

/** Returns the function that starts a member again, after a cluster of two has made changes. */
async function stoppedCluster(): Promise<(id: string) => Promise<MemberStore>> {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-restart-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const [a, b] = await freePorts(2)
  const settings = { servers: { a: `127.0.0.1:${a}`, b: `127.0.0.1:${b}` }, bootstrap: true }
  const open = async (id: string) => {
    const store = await openStore({ ...settings, id, dataDir: join(folder, id), timeoutMs: 60_000 })
    onTestFinished(() => store.close())
    return store
  }
  const stores = await Promise.all([open('a'), open('b')])
  for (const store of stores) await store.put('theme', 'old')
  await Promise.all(stores.map((store) => store.close()))
  return open
}

test('a watch reports no earlier change, and the first change of another member', async () => {
  const open = await stoppedCluster()
  const changes = (await open('a')).watch('theme')
  const other = await open('b')
  for (const value of ['new', 'newer']) await other.put('theme', value)
  expect((await changes.next()).value).toMatchObject({ entry: { value: 'new' } })
})

test('a stale read waits for the log, instead of finding no key', async () => {
  const open = await stoppedCluster()
  const store = await open('a')
  const early = store.get('theme', { consistency: 'stale', timeoutMs: 100 })
  await expect(early).rejects.toMatchObject({ code: 'TIMEOUT' })
  await open('b')
  expect(await store.get('theme', { consistency: 'stale' })).toMatchObject({ value: 'old' })
})

test('a stale read of a new member does not make its watch report old changes', async () => {
  const [a, b] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string]
  const first = await openStore({ id: 'a', servers: { a }, storage: 'memory' })
  onTestFinished(() => first.close())
  await first.put('theme', 'old')
  const joining = await openStore({ id: 'b', servers: { b }, storage: 'memory', join: true })
  const admin = openAdmin({ servers: a })
  onTestFinished(() => admin.close().then(() => joining.close()))
  expect(await joining.get('theme', { consistency: 'stale' })).toBeNull()
  const changes = joining.watch('theme')
  await admin.addServer('b', b, { votes: false })
  await joining.put('theme', 'new', { timeoutMs: 60_000 })
  expect((await changes.next()).value).toMatchObject({ entry: { value: 'new' } })
})
