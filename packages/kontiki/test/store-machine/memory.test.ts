/** The buffers that a store keeps are not much larger than the records that it needs. */
import { expect, test } from 'vitest'
import { put } from '../../../../test/harness/store-requests.ts'
import { everyKey, StoreMachine, StoreUpkeep } from '../../src/store/machine/index.ts'

/** Blocks of 512 bytes, in slabs of 256 KiB. */
const sizes = { blockUnits: 64, leafKeys: 16 }

const entriesOf = (machine: StoreMachine) =>
  machine.page(everyKey, machine.describe().revision, Infinity)

/** Returns the size of the buffers that hold the current values. */
function keptBytes(machine: StoreMachine): number {
  const buffers = new Set(entriesOf(machine).map(({ value }) => value.buffer))
  return [...buffers].reduce((sum, { byteLength }) => sum + byteLength, 0)
}

test('values of a little more than half a block do not take a whole block', () => {
  const machine = new StoreMachine(sizes)
  for (let at = 0; at < 10_000; at++) machine.execute(put(`${at}`, 'v'.repeat(200)), 1)
  expect(keptBytes(machine)).toBeLessThan(1.15 * machine.describe().bytes)
})

test('the reported memory stays right when blocks are shortened', () => {
  const machine = new StoreMachine(sizes)
  for (let at = 0; at < 10_000; at++) machine.execute(put(`${at}`, 'v'.repeat(200)), 1)
  const { heldBytes } = machine.describe()
  expect(heldBytes).toBeGreaterThan(0.85 * keptBytes(machine))
  expect(heldBytes).toBeLessThanOrEqual(keptBytes(machine))
})

test('an idle follower frees the memory of a compaction, also between keys that stay', () => {
  const machine = new StoreMachine(sizes)
  const write = (at: number, letter: string) => machine.execute(put(`${at}`, letter.repeat(440)), 1)
  for (let at = 0; at < 10_000; at++) write(at, 'a')
  for (let at = 0; at < 10_000; at++) if (at % 10 !== 0) write(at, 'b')
  machine.execute({ kind: 'compact', revision: machine.describe().revision }, 1)
  const { bytes } = machine.describe()
  const before = entriesOf(machine).map(({ value }) => value[0])
  expect(keptBytes(machine)).toBeGreaterThan(1.8 * bytes)
  let tick = () => {}
  const after = (_: number, action: () => void) => {
    tick = action
    return () => {}
  }
  const host = { now: () => 0, after, isLeader: () => false, propose: () => {} }
  new StoreUpkeep(machine, Infinity, 2 ** 30).start(host)
  for (let ticks = 0; ticks < 100; ticks++) tick()
  expect(keptBytes(machine)).toBeLessThan(1.15 * bytes)
  expect(entriesOf(machine).map(({ value }) => value[0])).toEqual(before)
})

test('a quota that is about to be raised causes no compaction', () => {
  const machine = new StoreMachine(sizes)
  for (let count = 0; count < 90; count++) machine.execute(put('a', 'v'.repeat(1000)), 1)
  machine.execute({ kind: 'setQuota', quotaBytes: 100_000 }, 1)
  const kindsWith = (quotaBytes: number) =>
    new StoreUpkeep(machine, 60_000, quotaBytes).tick(0, true).map(({ kind }) => kind)
  expect(kindsWith(100_000)).toEqual(['compact'])
  expect(kindsWith(1_000_000)).toEqual(['setQuota'])
})
