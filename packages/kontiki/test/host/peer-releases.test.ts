/** Which releases of its peers a server must know before it is ready. */
import { expect, test, vi } from 'vitest'
import { lastRelease, releaseVersion } from '../../src/base/versions.ts'
import { PeerReleases } from '../../src/cluster/host/peer-releases.ts'
import { configuration } from '../../src/consensus/raft/index.ts'

const unread = expect.stringContaining('has not read the release')
const tooOld = expect.stringContaining('runs Kontiki 0.9.0')

/** The server a, to which b and c have connected. It has asked both for their status. */
function connected(leaderId: string | null, voters = 'abc') {
  const role = leaderId === 'a' ? { kind: 'leader' } : { kind: 'follower', leaderId }
  const state = { id: 'a', role, currentTerm: 1, configuration: configuration([...voters]) }
  const transport = { connectedAs: () => ({}), recheckConnections() {} }
  const requests = new Map<string, (status: unknown) => void>()
  const listener = vi.fn()
  const host = {
    member: { id: 'a', replica: { state }, transport, addressOf: (id: string) => `${id}:1` },
    state: 'running',
    catchUpListeners: new Set([listener]),
    statusOf: (id: string, _address: string, done: () => void) => requests.set(id, done),
  }
  const releases = new PeerReleases(host as never, (callback) => callback())
  for (const serverId of 'bc') {
    releases.identified({ serverId, incarnation: 1, boot: { startId: 1 } } as never, '')
  }
  const answer = (id: string, release: string | null) => {
    requests.get(id)?.(release && { role: 'follower', term: 1, versions: { release } })
  }
  return { releases, answer, listener }
}

test.each([
  ['b', { c: releaseVersion }, unread],
  ['b', { b: null, c: releaseVersion }, unread],
  ['b', { b: releaseVersion }, null],
  ['b', { b: releaseVersion, c: '0.9.0' }, null],
  ['b', { b: lastRelease }, unread],
  ['b', { b: lastRelease, c: lastRelease }, null],
  ['b', { b: lastRelease, c: '0.9.0' }, tooOld],
  // It has answered as a follower, and was elected then.
  ['b', { b: '0.9.0', c: releaseVersion }, tooOld],
  ['a', {}, unread],
  ['a', { b: '0.9.0', c: '0.9.0' }, tooOld],
  ['a', { b: '0.9.0', c: lastRelease }, tooOld],
  ['a', { b: '0.9.0', c: releaseVersion }, null],
  ['a', { b: lastRelease, c: lastRelease }, null],
  ['a', { c: releaseVersion }, null],
  [null, {}, unread],
  [null, { b: releaseVersion }, null],
])('with the leader %s, after the answers %j', (leaderId, answers, reason) => {
  const { releases, answer } = connected(leaderId)
  for (const [id, release] of Object.entries(answers)) answer(id, release)
  expect(releases.whyNotReady).toEqual(reason)
})

test('an older server that does not vote causes no wait', () => {
  const { releases, answer } = connected('b', 'ab')
  answer('b', lastRelease)
  answer('c', '0.9.0')
  expect(releases.whyNotReady).toBeNull()
})

test('the wait ends after three unanswered requests, and workers are told at once', () => {
  const { releases, answer, listener } = connected('b')
  answer('c', releaseVersion)
  for (const _ of [1, 2, 3]) {
    expect(releases.whyNotReady).toEqual(unread)
    expect(listener).not.toHaveBeenCalled()
    answer('b', null)
    expect(releases.isAwaited('b')).toBe(false)
    releases.check()
  }
  expect(releases.whyNotReady).toBeNull()
  expect(listener).toHaveBeenCalledOnce()
})
