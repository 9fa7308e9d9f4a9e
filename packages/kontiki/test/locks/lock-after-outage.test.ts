/** A lock that no program holds is free soon after an outage, not only after its `ttl`. */
import { expect, test, vi } from 'vitest'
import { openMembers } from '../../../../test/harness/member-stores.ts'

const ttl = '5m'

test.each(['member', 'client'])(
  "a %s's call that fails on full disks leaves no key",
  async (kind) => {
    const { cluster, ada, bob, follower, world } = await openMembers({ timeoutMs: 2000 })
    const store = kind === 'member' ? follower : ada
    await store.put('key', 1)
    for (const { disk } of world.servers) disk.fill(0, true)
    const action = vi.fn()
    await expect(store.lock('report', action, { ttl })).rejects.toMatchObject({
      outcome: 'unknown',
    })
    await cluster.run(10_000)
    for (const { disk } of world.servers) disk.empty()
    await cluster.run(3000)
    expect(await bob.lock('report', () => 'free', { wait: false })).toBe('free')
    expect(action).not.toHaveBeenCalled()
  },
)

test('a release that fails in a partition is repeated, in each partition', async () => {
  const { cluster, ada, bob, world } = await openMembers({ timeoutMs: 2000 })
  const cutOff = (): void => {
    cluster.partition(['ada'])
    world.connections.break((host) => host === 'ada')
  }
  for (let partitions = 0; partitions < 2; partitions++) {
    await ada.lock('report', cutOff, { ttl })
    await cluster.run(20_000)
    cluster.heal()
    await cluster.run(3000)
    expect(await bob.lock('report', () => 'free', { wait: false })).toBe('free')
  }
})
