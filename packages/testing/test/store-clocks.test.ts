/** Simulated stores in which one member has a wrong time of day, and the warnings of stores. */
import { EventEmitter } from 'node:events'
import { ClusterMember } from 'kontiki/internal/member'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { openCluster } from '../src/index.ts'
import { SimulatedProgram } from '../src/simulated-program.ts'

const hourMs = 3_600_000

/** Returns a function that lists the texts of all members' warnings with a code. */
function listen(code: string): () => string[] {
  const { mock } = vi.spyOn(EventEmitter.prototype, 'emit')
  return () => mock.calls.flatMap(([, event]) => (event?.code === code ? event.text : []))
}

async function open() {
  /** How far the clocks of servers are ahead. */
  const ahead = new Map<string, number>()
  // A spy would record each of the many calls.
  SimulatedProgram.prototype.date = function (this: SimulatedProgram & { id?: string }) {
    return 1_800_000_000_000 + Math.floor(this.now()) + (ahead.get(this.id ?? '') ?? 0)
  }
  onTestFinished(() => void Reflect.deleteProperty(SimulatedProgram.prototype, 'date'))
  const warnings = listen('CLOCK_SKEW')
  const cluster = openCluster(3, { store: true })
  onTestFinished(() => cluster.close().then(() => void vi.restoreAllMocks()))
  const store = cluster.connect<number>('ada')
  await store.put('session', 1, { ttl: '1h' })
  await cluster.run(1500)
  const leader = cluster.leader as string
  const [follower, third] = cluster.serverIds.filter((id) => id !== leader) as [string, string]
  /** The session still exists, and keys from before and after an event end on time. */
  const expectRightTime = async (event: () => unknown = () => {}) => {
    const startedAt = cluster.nowMs
    await store.put('before', 1, { ttl: '8s' })
    const storedAt = cluster.nowMs
    await event()
    await store.put('after', 1, { ttl: '300ms' })
    await cluster.run(startedAt + 7800 - cluster.nowMs)
    const has = async (key: string) => (await store.get(key)) !== null
    expect(await Promise.all(['session', 'before', 'after'].map(has))).toEqual([true, true, false])
    await cluster.run(storedAt + 8200 - cluster.nowMs)
    expect(await has('before')).toBe(false)
  }
  return { cluster, store, ahead, leader, follower, third, expectRightTime, warnings }
}

describe.each([2 * hourMs, -2 * hourMs])('a clock that is %i ms ahead', (ms) => {
  test.each(['leader', 'follower'] as const)('on the %s causes only a warning', async (role) => {
    const { cluster, ahead, expectRightTime, warnings, [role]: wrong } = await open()
    expect(warnings()).toEqual([])
    await expectRightTime(() => ahead.set(wrong, ms))
    const text = `the clock of ${wrong} is 7200 s ${ms > 0 ? 'ahead of' : 'behind'} the majority`
    expect(warnings()).toEqual(Array(3).fill(expect.stringContaining(text)))
    expect(cluster.status(wrong)?.clock?.aheadMs).toBeCloseTo(ms, -2)
    await expectRightTime(() => ahead.clear())
    expect(cluster.status(wrong)?.clock?.aheadMs).toBe(0)
  })

  test.each([
    ['all members', 3, false],
    ['that member, while another is down', 1, true],
    ['two members, while the third is down', 2, true],
  ])('does no harm after a restart of %s', async (_, restarted, isOneDown) => {
    const { cluster, ahead, leader, follower, third, expectRightTime } = await open()
    if (isOneDown) cluster.crash(third)
    const roles = new Set<boolean>()
    for (let round = 0; round < 20 && roles.size < 2; round++) {
      await expectRightTime(async () => {
        ahead.set(leader, ms)
        for (const id of [leader, follower, third].slice(0, restarted)) cluster.restart(id)
        // The other member must not lead for ever.
        cluster.partition([follower])
        await cluster.run(1000)
        cluster.heal()
      })
      roles.add(cluster.leader === leader)
    }
    expect(roles.size, 'the member has led and followed').toBe(2)
  })

  test('does no harm if the third member reports no clock, like an earlier release', async () => {
    const { cluster, store, ahead, follower, third, expectRightTime, warnings } = await open()
    const { handleClient } = ClusterMember.prototype
    const spy = vi.spyOn(ClusterMember.prototype, 'handleClient')
    spy.mockImplementation(function (this: ClusterMember, request, reply) {
      handleClient.call(this, request, (response) => {
        if (response.kind !== 'statusResponse') return reply(response)
        // The answer without a clock comes first.
        if (this.id !== third)
          return void store.sleep(150).then(
            () => reply(response),
            () => {},
          )
        reply({ ...response, json: response.json.replace('"clock"', '"unknown"') })
      })
    })
    for (let round = 0, leads = 0; leads < 2; round++) {
      expect(round, 'the wrong member leads now and then').toBeLessThan(60)
      await expectRightTime(() => {
        ahead.set(follower, ms)
        for (const id of cluster.serverIds) cluster.restart(id)
      })
      if (cluster.leader === follower) leads += 1
    }
    expect(warnings().join()).toMatch(`the clock of ${follower} is 7200 s`)
  })
})

test('each member warns once before the store is full, and once when it is', async () => {
  const warnings = [listen('STORE_NEARLY_FULL'), listen('STORE_FULL')]
  const cluster = openCluster(3, { store: true, quotaBytes: 100_000 })
  onTestFinished(() => cluster.close().then(() => void vi.restoreAllMocks()))
  const store = cluster.connect('ada')
  const countsAfter = async (keys: string) => {
    for (const key of keys) {
      await store.put(key, 'x'.repeat(9000)).catch(() => {})
      await cluster.run(1000)
    }
    return warnings.map((list) => list().length)
  }
  expect(await countsAfter('abcdefgaaaaa'), 'the history does not count').toEqual([0, 0])
  expect(await countsAfter('hij')).toEqual([3, 0])
  expect(await countsAfter('klmn')).toEqual([3, 3])
})

test('keys follow at once when all clocks are set', async () => {
  const { cluster, store, ahead, warnings } = await open()
  for (const id of cluster.serverIds) ahead.set(id, 2 * hourMs)
  const put = store.put('new', 1, { ttl: '1m' })
  expect(await store.get('session')).toBeNull()
  await put
  await cluster.run(3000)
  expect([(await store.get('new'))?.value, warnings()]).toEqual([1, []])
})
