/** Repairs of machines on disk, in simulated time. */
import { expect, test } from 'vitest'
import { Ledgers } from './simulated-ledgers.ts'

/** Server b has a copy of the files of a. All servers have had equal results since. */
async function withCopy(comparedIndex: number | null): Promise<Ledgers> {
  const ledgers = await Ledgers.start()
  const { cluster } = ledgers
  ledgers.comparedIndex = comparedIndex
  await cluster.close('b')
  await ledgers.add(2)
  await cluster.admin().takeSnapshot(cluster.addresses.a as string)
  await cluster.close('a')
  await ledgers.open('a')
  await cluster.admin().transferLeadership('a')
  await ledgers.open('b')
  await ledgers.reach(5)
  await ledgers.add(4)
  return ledgers
}

test('a copy and its source do not outvote the only other files', async () => {
  const ledgers = await withCopy(null)
  for (const id of ['a', 'b']) ledgers.filesOf(id).lines.shift()
  await ledgers.add(8)
  expect(ledgers.replaced).toEqual([])
  expect(ledgers.filesOf('c').lines).toHaveLength(17)
  expect(ledgers.warnings.filter((line) => line.includes('DIVERGED'))).toEqual([
    expect.stringContaining('a, b against c'),
  ])
})

test('a copy is a witness once all of it was compared', async () => {
  const ledgers = await withCopy(1)
  ledgers.filesOf('c').lines.shift()
  await ledgers.add(3)
  await ledgers.reach(12)
  expect(ledgers.replaced).toEqual(['c'])
})
