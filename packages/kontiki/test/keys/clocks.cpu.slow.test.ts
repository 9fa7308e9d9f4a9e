/** Members of a simulated store restart many times while one has a wrong wall-clock time. */
import { describe, expect, test } from 'vitest'
import { hourMs, open } from './wrong-clocks.ts'

describe.each([2 * hourMs, -2 * hourMs])('a clock that is %i ms ahead', (ms) => {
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
        // Nor must the same member win each election. After a restart, it begins to wait anew.
        if (round % 2 === 1) cluster.restart(leader)
        cluster.heal()
      })
      roles.add(cluster.leader === leader)
    }
    expect(roles.size, 'the member has led and followed').toBe(2)
  })
})
