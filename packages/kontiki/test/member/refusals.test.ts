/** The log lines and the status about rejected servers. */
import { expect, test } from 'vitest'
import type { RefusedServer } from '../../src/cluster/member/index.ts'
import { Refusals } from '../../src/cluster/member/refusals.ts'

function refusal(peer: string): RefusedServer {
  const why = { code: 'NOT_MEMBER', text: `${peer} is not a member` }
  return { by: 'us', peer, remote: '10.0.0.9:1', ...why, formerCluster: null }
}

test('many unknown names are summarized, and do not hide a member', () => {
  const refusals = new Refusals('a', 'a:1')
  const logged: (string | null)[] = [refusals.refused(refusal('b'), false, 0)]
  for (let i = 1; i <= 1999; i++) logged.push(refusals.refused(refusal(`x${i}`), true, i))
  expect(logged.filter((line) => line !== null)).toHaveLength(11)
  const [ofMember, ofUnknown, ...others] = refusals.lines(2000)
  expect(ofMember).toContain('b is not a member')
  expect(ofUnknown).toMatch(/x1999 is not a member.* \(and 1,998 more connections of unknown /)
  expect(others).toEqual([])
  // A new one is logged again after a while, with the number of those that were not.
  const later = refusals.refused(refusal('d'), true, 700_000)
  expect(later).toMatch(/d is not a member.* \(and 1,989 more connections of unknown servers\)$/)
})

test('a server that has stopped trying disappears after a while', () => {
  const refusals = new Refusals('a', 'a:1')
  refusals.refused(refusal('b'), false, 0)
  refusals.repeated('b', 50_000)
  expect(refusals.lines(100_000)).toHaveLength(1)
  expect(refusals.lines(120_000)).toEqual([])
})

test('the 64 servers with the latest refusals are listed, and each is logged once', () => {
  const refusals = new Refusals('a', 'a:1')
  const isLogged = (at: number) => refusals.refused(refusal(`s${at}`), false, 0) !== null
  const listed = () => refusals.lines(0).map((line) => Number(/\d+/.exec(line)))
  const first = Array.from({ length: 64 }, (_, at) => at)
  expect([first.every(isLogged), listed()]).toEqual([true, first])
  expect([isLogged(0), isLogged(64)]).toEqual([false, true])
  expect(listed()).toEqual([...first.slice(2), 0, 64])
})

test('a connection ends only the refusal of its own server and direction', () => {
  const refusals = new Refusals('a', 'a:1')
  refusals.refused(refusal('b'), false, 0)
  refusals.refused(refusal('x'), true, 0)
  const countAfter = (peer: string, by: 'us' | 'peer'): number => {
    refusals.settled(peer, by)
    return refusals.lines(0).length
  }
  const counts = [countAfter('b', 'peer'), countAfter('y', 'us'), countAfter('b', 'us')]
  expect([...counts, countAfter('x', 'us')]).toEqual([2, 2, 1, 0])
})
