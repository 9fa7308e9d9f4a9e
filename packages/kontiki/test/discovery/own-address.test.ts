/** When an instance changes the address that it reports for itself. */
import { expect, test } from 'vitest'
import { OwnAddress } from '../../src/cluster/discovery/own-address.ts'

function start() {
  const host = { now: 0, address: 'docker:1', candidates: ['docker:1', 'v4:1', 'v6:1'] }
  const own = new OwnAddress({
    now: () => host.now,
    current: () => host.address,
    candidates: () => host.candidates,
    moveTo: (address) => {
      host.address = address
    },
  })
  /** Reports about the current address after some time, and returns the address then in use. */
  const report = (afterMs: number, isReached: boolean): string => {
    host.now += afterMs
    own.reported({ address: host.address, isReached })
    return host.address
  }
  return { host, own, report }
}

test('the addresses are tried in turn until the others reach one', () => {
  const { report } = start()
  expect([report(0, false), report(3999, false)]).toEqual(['docker:1', 'docker:1'])
  expect([report(1, false), report(0, false), report(4000, false)]).toEqual([
    'v4:1',
    'v4:1',
    'v6:1',
  ])
  expect([report(0, false), report(3000, true), report(3000, false)]).toEqual(Array(3).fill('v6:1'))
})

test('a late name corrects the guess, but does not bring back an address that has failed', () => {
  const { host, own, report } = start()
  host.candidates = ['v6:1', 'v4:1']
  own.lookedUp(['v6:1'])
  expect(host.address).toBe('v6:1')
  report(0, false)
  expect(report(4000, false)).toBe('v4:1')
  own.lookedUp(['v6:1'])
  expect(host.address).toBe('v4:1')
})

test('an address that the others have reached is not given up for another guess', () => {
  const { host, own, report } = start()
  report(0, true)
  host.candidates = ['v4:1', 'docker:1']
  own.lookedUp(['elsewhere:1'])
  expect(host.address).toBe('docker:1')
})
