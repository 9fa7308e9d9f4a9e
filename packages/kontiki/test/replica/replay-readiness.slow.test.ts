/** The replay check keeps no member from becoming ready or from catching up, in simulated time. */
import { expect, test } from 'vitest'
import { account, start } from './replay-cluster.ts'

const accepting = { acceptChangedReplay: true }

/** Starts a cluster whose member `a` is closed, and lacks entries or needs a snapshot. */
async function startWithLaggard(needs: string) {
  const started = await start()
  const { cluster, client, add, close } = started
  const member = (id: string) => cluster.running.get(id) ?? expect.fail(id)
  await add(3)
  const closed = member('a')
  await close('a')
  const { lastLogIndex } = closed.status()
  await cluster.waitFor('the trimmed logs', async () => {
    await client.propose({ add: 10, padding: 'x'.repeat(900_000) } as never)
    if (needs === 'entries') return true
    await cluster.sleep(3000)
    for (const id of 'bc') await cluster.admin().takeSnapshot(cluster.addresses[id] as string)
    return [...'bc'].every((id) => member(id).status().firstLogIndex > lastLogIndex + 1)
  })
  return { ...started, member }
}

test.each([
  ['entries', {}],
  ['a snapshot', {}],
  ['a snapshot', accepting],
])('a member with no space for %s becomes ready, with %j', async (needs, snapshots) => {
  const { cluster, open, member } = await startWithLaggard(needs)
  const opened = open({ snapshots }, 'a')
  cluster.diskOf('a').capacity = 0
  expect(await opened).toBe('serves')
  expect(member('a').status().checksReplay).toBeUndefined()
  await member('a').ready()
})

test('the warning of an accepted change does not advise to accept it', async () => {
  const { add, restart, warnings } = await start({}, 'a')
  await add(1)
  expect(await restart({ fee: 1, snapshots: accepting })).toBe('warns')
  expect(warnings[0]).toMatch(/remove that setting after this start$/)
})

test('a member that the majority needs gets the snapshot after a long replay', async () => {
  const { cluster, open, close, member, total } = await startWithLaggard('a snapshot')
  const before = await total()
  await close('c')
  const endsAt = cluster.now + 10_000
  const slow = () => ({
    ...account('a', {}),
    *stepsBeforeApply() {
      while (cluster.now < endsAt) yield
    },
  })
  await open(slow, 'a')
  expect(member('a').status().checksReplay).toBe(true)
  await member('a').ready()
  expect(await member('a').query(null as never, { consistency: 'stale' })).toBe(before)
})
