/** Keys that expire, and counters, in a cluster with a member of an earlier release. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { StoreProcesses } from '@kontiki/testing/internal/process'
import { expect, onTestFinished, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { connectStore, openAdmin } from '../../src/index.ts'

const root = join(import.meta.dirname, '../../../..')
const current = join(root, 'packages/server/bin/kontiki.js')
const { readRelease } = (await import(join(root, 'scripts/bundle.mjs'))) as {
  readRelease(version: string): Buffer
}

/** This release has the store, but no keys that expire by themselves. */
const release = '0.2.0'

test('ttl and increment work beside an earlier release, and after its upgrade', async () => {
  const cluster = await StoreProcesses.onFreePorts(['a', 'b'])
  const earlier = join(cluster.folder, `${release}.mjs`)
  writeFileSync(earlier, readRelease(release))
  const store = connectStore({ servers: cluster.list(), timeoutMs: 120_000 })
  onTestFinished(async () => {
    await store.close()
    await cluster.remove()
  })
  const run = async (id: string, program: string): Promise<void> => {
    await cluster.stop(id, 'SIGKILL')
    // Release 0.2.0 rejects `off`, and opens no port for etcd by default.
    const env = { KONTIKI_ETCD_LISTEN: program.endsWith('0.2.0.mjs') ? undefined : 'off' }
    cluster.launch(id, { program: [process.execPath, program], env })
  }
  const usesLease = async (): Promise<boolean> => {
    await store.put('session', 1, { ttl: '1h' })
    return (await store.get('session'))?.leaseId !== 0n
  }
  const expires = async (key: string): Promise<void> => {
    expect(await store.putIfAbsent(key, 1, { ttl: '100ms' })).toBe(true)
    await waitFor('the end of the key', async () => (await store.get(key)) === null)
  }
  await Promise.all([run('a', current), run('b', earlier)])
  expect(await usesLease()).toBe(true)
  expect(await store.increment('count', 2, { ttl: '1h' })).toBe(2)
  await expires('before')
  // The earlier release applies this log again after its restart.
  await run('b', earlier)
  expect(await store.increment('count')).toBe(3)
  await run('b', current)
  await waitFor('the activation', async () => !(await usesLease()))
  expect(await store.increment('count')).toBe(4)
  await expires('after')
})

test('expiries work under each leader beside release 0.2.2 and a wrong clock', async () => {
  const cluster = await StoreProcesses.onFreePorts(['old', 'right', 'wrong'])
  const [earlier, clock] = [join(cluster.folder, 'old.mjs'), join(cluster.folder, 'clock.cjs')]
  writeFileSync(earlier, readRelease('0.2.2'))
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
  await waitFor('the activation', async () => {
    await store.put('session', 0, { ttl: '1h' })
    return (await store.get('session'))?.leaseId === 0n
  })
  for (const [at, id] of Object.keys(programs).entries()) {
    await lead(id)
    expect(await store.update('session', (count = 0) => count + 1, { ttl: '1h' })).toBe(at + 1)
    expect((await store.entries({ prefix: 's' }).next()).value).toMatchObject({ value: at + 1 })
    await store.put('short', 1)
    expect(await store.setTtl('short', '100ms')).toBe(true)
    await waitFor('the end of the key', async () => (await store.get('short')) === null)
    if (id === 'old') continue
    const end = await waitFor('the expiry', async () => (await store.get('session'))?.expiresAt)
    expect((end - Date.now()) / 3_600_000).toBeCloseTo(1, 0)
  }
})
