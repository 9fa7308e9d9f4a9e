/** The snapshot that a store takes when it closes does not prevent a rollback. */
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { freePorts } from '@kontiki/testing/internal/process/index.js'
import { defineMachine, openStore } from 'kontiki'
import { expect, onTestFinished, test } from 'vitest'
import { loadRelease } from './libraries.ts'

/** No snapshot is due by these settings. */
const snapshots = { logBytesMin: 10_000, logGrowth: 1000 }
const value = 'x'.repeat(1000)

function directory() {
  const dataDir = mkdtempSync(join(tmpdir(), 'kontiki-closing-'))
  onTestFinished(() => rmSync(dataDir, { recursive: true }))
  return { dataDir, stored: () => readdirSync(dataDir).filter((name) => name.endsWith('.snap')) }
}

test('during a deploy, the last release starts from the snapshot of a closed store', async () => {
  const [a, b] = [directory(), directory()]
  const [portOfA, portOfB] = await freePorts(2)
  const servers = { a: `127.0.0.1:${portOfA}`, b: `127.0.0.1:${portOfB}` }
  const common = { servers, bootstrap: true, snapshots, timeoutMs: 30_000 }
  const settings = { ...common, id: 'a', dataDir: a.dataDir }
  const { kontiki } = await loadRelease()
  // This member stays on the last release, so no newer feature becomes active.
  const waiting = await kontiki.openStore({ ...common, id: 'b', dataDir: b.dataDir })
  onTestFinished(() => waiting.close())
  const before = await kontiki.openStore(settings)
  await before.put('old', value)
  await before.close()
  const store = await openStore(settings)
  for (let key = 0; key < 30; key++) await store.put(`${key}`, value, { ttl: '1h' })
  expect(a.stored()).toEqual([])
  await store.close()
  expect(a.stored()).toHaveLength(1)
  const downgraded = await kontiki.openStore(settings)
  onTestFinished(() => downgraded.close())
  for (const key of ['old', '29']) expect(await downgraded.get(key)).toMatchObject({ value })
})

test('a store with a state machine of the program takes no snapshot when it closes', async () => {
  const { dataDir, stored } = directory()
  const empty = defineMachine({ version: 1, state: () => ({}), commands: { nothing() {} } })
  const store = await openStore({ dataDir, snapshots, machines: { empty } })
  for (let key = 0; key < 30; key++) await store.put(`${key}`, value)
  const before = stored()
  await store.close()
  expect(stored()).toEqual(before)
})
