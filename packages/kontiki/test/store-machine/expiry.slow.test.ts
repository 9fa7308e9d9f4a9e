/** The memory of keys whose time to live is renewed very often. */
import { expect, test } from 'vitest'
import { encodeStoreRequest, everyKey } from '../../src/store/machine/index.ts'
import { context, Leader, put, stateOf } from './dated-store.ts'

test('a million puts with a ttl on 1,000 keys leave a store as large as the first thousand', () => {
  const machine = new Leader()
  const puts = Array.from({ length: 1000 }, (_, at) => put(`sessions/${at}`, 30 * 86_400_000))
  const batches = Array.from({ length: 20 }, (_, at) => {
    return encodeStoreRequest({ kind: 'batch', puts: puts.slice(50 * at, 50 * at + 50) })
  })
  const round = () => {
    machine.dateMs += 1000
    for (const batch of batches) machine.apply(machine.stamped(batch), context)
    return machine.compact()
  }
  const first = round()
  const firstSnapshot = stateOf(machine).length
  let last = first
  for (let count = 1; count < 1000; count++) last = round()
  expect(last).toMatchObject({ revision: 1_000_001, keys: 1000, leases: 0, bytes: first.bytes })
  expect(last.heldBytes).toBeLessThan(4 * first.heldBytes)
  // Revisions and versions have more digits now.
  expect(stateOf(machine).length).toBeLessThan(1.1 * firstSnapshot)
  machine.run({ kind: 'delete', keys: everyKey, withPrevious: false })
  expect(machine.compact()).toMatchObject({ keys: 0, bytes: 0 })
})
