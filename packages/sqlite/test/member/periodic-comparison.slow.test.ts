/** The leader's periodic comparison reaches all rows, however often the members restart. */
import type { DiskMember } from 'kontiki'
import { beforeAll, expect, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import type { Position } from '../../src/engine/checksum.ts'
import { realRuntime } from '../../src/engine/runtime.ts'
import { startComparisons } from '../../src/member/comparison.ts'
import { DatabaseFile } from '../../src/member/database-file.ts'
import { Copy, newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const status = { role: 'leader', voters: ['a'], learners: [], peers: [] }
const server = { id: 'a', status: () => status, on() {} }

/** Starts a leader, and stops it after one range. Returns where that range began. */
async function compareOneRange(folder: string): Promise<Position> {
  const ticks: (() => void)[] = []
  const after = (ms: number, action: () => void) => {
    if (ms === 10_000) ticks.push(action)
    return () => {}
  }
  const file = new DatabaseFile(folder, { runtime: { ...realRuntime, after } })
  const { route } = new Copy({}, folder, file)
  await startComparisons(route, { server } as unknown as DiskMember, file)
  const from = new Promise<Position>((resolve) => (file.onChecksum = resolve))
  for (const tick of ticks.splice(0)) tick()
  return await from.finally(() => file.close())
}

test('the comparison continues after each restart', async () => {
  const folder = newFolder()
  const copy = new Copy({}, folder)
  await copy.write(`CREATE TABLE Large AS
    WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 5000) SELECT i FROM n`)
  await copy.file.close()
  expect(await compareOneRange(folder)).toEqual([''])
  expect(await compareOneRange(folder)).toEqual(['Large', 2000n])
  expect(await compareOneRange(folder)).toEqual(['Large', 4000n])
})
