/** Keys that expire, in a cluster with a member of the last release. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { StoreProcesses } from '@kontiki/testing/internal/process/index.js'
import { expect, onTestFinished, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { connectStore, openAdmin } from '../../src/index.ts'

const root = join(import.meta.dirname, '../../../..')
const current = join(root, 'packages/server/bin/kontiki.js')
const { readRelease } = (await import(join(root, 'scripts/bundle.mjs'))) as {
  readRelease(): Buffer
}

test('expiries work under each leader beside the last release and a wrong clock', async () => {
  const cluster = await StoreProcesses.onFreePorts(['old', 'right', 'wrong'])
  const [earlier, clock] = [join(cluster.folder, 'old.mjs'), join(cluster.folder, 'clock.cjs')]
  writeFileSync(earlier, readRelease())
  writeFileSync(clock, 'const { now } = Date\nDate.now = () => now() + 7_200_000')
  const store = connectStore<number>({ servers: cluster.list(), timeoutMs: 120_000 })
  const admin = openAdmin({ servers: cluster.list() })
  onTestFinished(async () => {
    await Promise.all([store.close(), admin.close()])
    await cluster.remove()
  })
  const programs = { old: [earlier], wrong: ['--require', clock, current], right: [current] }
  for (const [id, args] of Object.entries(programs)) {
    const env = { KONTIKI_ETCD_LISTEN: 'off' }
    cluster.launch(id, { program: [process.execPath, ...args], env })
  }
  const lead = (id: string) => {
    return waitFor(`${id} as leader`, () => admin.transferLeadership(id).then(() => true))
  }
  await lead('old')
  await store.put('session', 0, { ttl: '1h' })
  for (const [at, id] of Object.keys(programs).entries()) {
    await lead(id)
    expect(await store.update('session', (count = 0) => count + 1, { ttl: '1h' })).toBe(at + 1)
    expect((await store.entries({ prefix: 's' }).next()).value).toMatchObject({ value: at + 1 })
    await store.put('short', 1)
    expect(await store.setTtl('short', '100ms')).toBe(true)
    await waitFor('the end of the key', async () => (await store.get('short')) === null)
    const end = await waitFor('the expiry', async () => (await store.get('session'))?.expiresAt)
    expect((end - Date.now()) / 3_600_000).toBeCloseTo(1, 0)
  }
})
