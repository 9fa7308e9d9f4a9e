/** Members of a simulated store restart many times while one has a wrong wall-clock time. */
import { ClusterMember } from 'kontiki/internal/member'
import { describe, expect, test, vi } from 'vitest'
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
