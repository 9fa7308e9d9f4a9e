/** A machine on disk in the simulator. `kontiki sim` runs it for one seed in five. */
import { expect, test } from 'vitest'
import { LedgerWorld } from '../../src/sim/on-disk/ledger-world.ts'

test('each command is executed once, under all faults that the runs should meet', () => {
  const met = new Set<string>()
  for (let seed = 1; seed <= 8; seed++) {
    const world = new LedgerWorld(seed)
    world.play()
    expect(world.failure, `seed ${seed}`).toBeNull()
    for (const what of world.counts.keys()) met.add(what)
  }
  const rare = ['batches lost', 'results replayed', 'files installed', 'batch without space']
  expect([...met]).toEqual(expect.arrayContaining(rare))
})
