/** A link whose peer is no longer expected, with a dialer that the test controls. */
import { expect, test } from 'vitest'
import { PeerLink } from '../../src/cluster/member/peer-link.ts'

test.each([
  ['founding', ['closed'], 2],
  ['member', ['OTHER_CLUSTER'], 1],
])('a peer that was %s at its welcome gets: %s', (standing, expected, connections) => {
  const [ends, dialed] = [[] as string[], [] as { answered(answer: object): void }[]]
  let objection: readonly string[] | null = null
  const connectToServer = (_: string, __: object, events: (typeof dialed)[number]) => {
    dialed.push(events)
    return { close: () => ends.push('closed'), abandon: (code: string) => ends.push(code) }
  }
  const owner = { dialer: { connectToServer }, hello() {}, welcomed() {} }
  const link = new PeerLink('normal', { ...owner, objection: () => objection } as never)
  link.reach('127.0.0.1:1')
  dialed[0]?.answered({ kind: 'welcome', identity: { standing } })
  objection = ['OTHER_CLUSTER', 'the peer is not expected']
  link.recheck()
  expect([ends, dialed.length]).toEqual([expected, connections])
  // A peer that still bootstraps is refused at its next welcome.
  dialed[1]?.answered({ kind: 'welcome', identity: { standing } })
  expect(ends.at(-1)).toBe('OTHER_CLUSTER')
})
