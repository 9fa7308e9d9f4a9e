/** A connection to the address of a deleted pod can cost a call a second of its timeout. */
import { expect, test, vi } from 'vitest'
import { type Pod, Pods } from './pods.ts'

test("a member's client drops a replaced pod's address, although the leader stays", () => {
  const pods = new Pods({ count: 3, missingVoterMs: undefined })
  const [stays, leaves] = pods.all.filter((pod) => pod.state?.role.kind !== 'leader') as [Pod, Pod]
  const client = stays.running?.host.client ?? expect.fail('the pod does not run')
  const useServers = vi.spyOn(client, 'useServers')
  const term = stays.state?.currentTerm
  const added = pods.add()
  expect(pods.runUntil(() => pods.ready.has(added))).toBe(true)
  pods.stop(leaves)
  pods.run(3000)
  expect(stays.state?.currentTerm).toBe(term)
  const [addresses = []] = useServers.mock.lastCall ?? []
  expect(addresses).toContain(added.address)
  expect(addresses).not.toContain(leaves.address)
})
