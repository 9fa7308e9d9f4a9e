/** The snapshot that a store takes when it closes does not prevent a downgrade or a rollback. */
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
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

test('the last release starts from the snapshot of a closed store', async () => {
  const { dataDir, stored } = directory()
  const { kontiki } = await loadRelease()
  const before = await kontiki.openStore({ dataDir, snapshots })
  await before.put('old', value)
  await before.close()
  const store = await openStore({ dataDir, snapshots })
  for (let key = 0; key < 30; key++) await store.put(`${key}`, value, { ttl: '1h' })
  expect(stored()).toEqual([])
  await store.close()
  expect(stored()).toHaveLength(1)
  const downgraded = await kontiki.openStore({ dataDir, snapshots })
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
