/** A member adds jobs with the help of its own copy of the store, which can be stale. */
import type { Store } from 'kontiki'
import { expect, test } from 'vitest'
import { delayMs, openMembers } from '../../../../test/harness/member-stores.ts'
import { none, numbers } from '../../../../test/harness/queues.ts'

const page = { id: 'page', replace: true, delay: '1h' }

/** Opens a cluster in which a follower has added a job two seconds ago. */
async function openIdle(quotaBytes = 1_000_000) {
  const opened = await openMembers({ quotaBytes, timeoutMs: 5000 })
  const own = opened.follower.queue('q')
  await own.add('first', page)
  await opened.cluster.run(2000)
  return { ...opened, own }
}

const calls = [
  ['add', { id: 'other' }],
  ['replace', page],
] as const

test.each(calls)('an occasional %s takes as long as a put', async (_, settings) => {
  const { cluster, follower, own, world } = await openIdle()
  const longDelayMs = 10 * delayMs
  world.connections.options = { ...world.connections.options, delayMs: () => longDelayMs }
  const roundTripsOf = async (call: Promise<unknown>) => {
    const startMs = cluster.nowMs
    await call
    return Math.round((cluster.nowMs - startMs) / (2 * longDelayMs))
  }
  expect(await roundTripsOf(follower.put('key', 1))).toBe(1)
  expect(await roundTripsOf(own.add(1, settings))).toBe(1)
})

test.each(calls)(
  'an occasional %s notices that others have filled the store',
  async (_, settings) => {
    const { ada, own } = await openIdle()
    for (const n of numbers(17)) await ada.put(`large/${n}`, 'x'.repeat(50_000))
    await expect(own.add(1, settings)).rejects.toMatchObject({ code: 'noSpace' })
  },
)

test('a member that has missed the growth of the store adds only a few jobs', async () => {
  const { cluster, ada, followerId, own, queue } = await openIdle()
  cluster.partition([followerId])
  for (const n of numbers(17)) await ada.put(`large/${n}`, 'x'.repeat(50_000))
  const adds = Promise.allSettled(numbers(100).map(() => own.add('x'.repeat(1000))))
  await cluster.run(100)
  cluster.heal()
  expect((await adds).slice(4)).toMatchObject(Array(96).fill({ reason: { code: 'noSpace' } }))
  expect((await queue.counts()).waiting).toBeLessThanOrEqual(5)
})

test('a member that has missed the deletion of data does not refuse a job', async () => {
  const { cluster, ada, followerId, own } = await openIdle()
  for (const n of numbers(17)) await ada.put(`large/${n}`, 'x'.repeat(50_000))
  await cluster.run(200)
  cluster.partition([followerId])
  for (const n of numbers(8)) await ada.delete(`large/${n}`)
  const result = own.add(1).catch((error) => error)
  await cluster.run(100)
  cluster.heal()
  expect(await result).toMatchObject({ added: true })
})

test('addAll sends more large jobs at a time while the answers are prompt', async () => {
  const { cluster, own, world } = await openIdle(2_000_000_000)
  world.connections.options = { ...world.connections.options, delayMs: () => 10 }
  const pulledAtMs: number[] = []
  function* jobs() {
    for (const n of numbers(60)) {
      pulledAtMs.push(cluster.nowMs)
      yield { input: `${n}`.padEnd(50_000) }
    }
  }
  await own.addAll(jobs())
  const withinRoundTrip = (ms: number) => pulledAtMs.filter((at) => at >= ms && at < ms + 19).length
  // The first limit has room for 11 of these jobs.
  expect(Math.max(...pulledAtMs.map(withinRoundTrip))).toBeGreaterThan(15)
})

test.each(['replaced', 'cancelled'])(
  'replace works if its member has not seen that the job was %s',
  async (kind) => {
    const { cluster, followerId, own, queue } = await openIdle()
    await queue.counts()
    cluster.partition([followerId])
    await (kind === 'replaced' ? queue.add('unseen', page) : queue.cancel('page'))
    const replaced = own.add('last', page)
    await cluster.run(10)
    cluster.heal()
    await replaced
    expect(await queue.counts()).toEqual({ ...none, waiting: 1 })
    expect((await queue.get('page'))?.input).toBe('last')
  },
)

test.each(calls)('%s succeeds if the leader has just stopped', async (_, settings) => {
  const { cluster, own } = await openIdle()
  cluster.crash(cluster.leader as string)
  expect((await own.add(1, settings)).added).toBe(true)
})

test('an add as an outage begins can be repeated, and later ones have no effect', async () => {
  const { cluster, followerId, own, queue } = await openIdle()
  cluster.partition([followerId])
  const first = await own.add(1).catch((error) => error)
  expect(first).toMatchObject({ code: 'TIMEOUT', outcome: 'unknown' })
  await expect(own.add(2)).rejects.toMatchObject({ code: 'TIMEOUT', outcome: 'notApplied' })
  cluster.heal()
  await own.add(1, { id: first.jobId })
  expect(await queue.counts()).toEqual({ ...none, waiting: 2 })
})

test.each(['follower', 'leader'])(
  'an add has no effect once a %s has noticed an outage',
  async (role) => {
    const { cluster, followerId, members, queue } = await openIdle()
    const id = role === 'leader' ? (cluster.leader as string) : followerId
    const own = (members[cluster.serverIds.indexOf(id)] as Store).queue('q')
    await own.add('second', page)
    cluster.partition([id])
    await cluster.run(2500)
    await expect(own.add(1)).rejects.toMatchObject({ code: 'TIMEOUT', outcome: 'notApplied' })
    cluster.heal()
    await cluster.run(3000)
    expect(await queue.counts()).toEqual({ ...none, waiting: 1 })
  },
)
