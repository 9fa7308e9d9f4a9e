/** The reset of a store with additional state machines, as when its server rebuilds its data. */
import { expect, test } from 'vitest'
import { concatBytes, utf8Encode } from '../../src/base/bytes.ts'
import { entry } from '../../src/consensus/raft/index.ts'
import { encodeSessionCommand, SessionMachine } from '../../src/consensus/state-machine/index.ts'
import { defineMachine } from '../../src/index.ts'
import { defaultWatch, encodeStoreRequest } from '../../src/store/machine/index.ts'
import { memberMachine } from '../../src/store/open-store/machines.ts'
import { machinePrefix, type StoreRouter } from '../../src/store/open-store/store-router.ts'

function routerWith(state: () => { count: number }): StoreRouter {
  const commands = { add: (own: { count: number }) => ++own.count }
  return memberMachine({ counter: defineMachine({ version: 1, state, commands }) }) as StoreRouter
}

test('after a reset the same log gives the same state, and a watch repeats nothing', () => {
  const router = routerWith(() => ({ count: 0 }))
  const features = router.features.nextActivation([]) as never
  const [key, value] = [utf8Encode('key'), utf8Encode('1')]
  const put = encodeStoreRequest({ kind: 'put', key, value, leaseId: 0n, withPrevious: false })
  const add = concatBytes([machinePrefix('counter'), utf8Encode('[0,"AA","add"]')])
  const log = [
    entry(1, 1, 'session', encodeSessionCommand({ kind: 'activate', timeMs: 0, features })),
    entry(2, 1, 'command', put),
    entry(3, 1, 'command', add),
  ]
  const replay = () => {
    const sessions = new SessionMachine(router)
    const empty = concatBytes([...sessions.snapshot()])
    const outcomes = log.map((one) => sessions.apply(one))
    return { empty, outcomes, full: concatBytes([...sessions.snapshot()]) }
  }
  const watch = router.store.watches.open(defaultWatch, () => {})
  const first = replay()
  expect(first.outcomes[2]).toMatchObject({
    response: Uint8Array.of(0x81, ...utf8Encode('{"value":1}')),
  })
  expect(watch.take()).toMatchObject({ kind: 'changes', revision: 2 })
  router.reset()
  expect(replay()).toEqual(first)
  expect(watch.take()).toBeNull()
})

test('an additional state machine whose state() returns a shared object cannot be reset', () => {
  const shared = { count: 0 }
  expect(() => routerWith(() => shared).reset()).toThrow('state() returns no new object')
})
