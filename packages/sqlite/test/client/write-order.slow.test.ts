/** The order of each instance's unawaited writes, while the write lock passes between instances. */
import { beforeAll, expect, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { type Instance, openService } from '../competing-loads/service.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const insert = 'INSERT INTO visits (page) VALUES (?)'
const insertWithTrial = "INSERT INTO visits (page) SELECT ? WHERE 'a' LIKE 'a'"

test.each([3, 12, 40])('writes that are up to %i ms apart keep their order', async (gapMs) => {
  const { instances, random, sleep } = await openService(3)
  const write = async ({ machines: { db } }: Instance, name: number): Promise<void> => {
    const pages = Array.from({ length: 150 }, (_, i) => `${name}/${i}`)
    const calls: Promise<unknown>[] = []
    for (const page of pages) {
      calls.push(db.run(random.chance(0.15) ? insertWithTrial : insert, [page]))
      if (random.chance(0.1)) calls.push(db.transaction((tx) => tx.run(insert, ['transaction'])))
      if (random.chance(0.7)) await sleep(random.pick([1, gapMs / 2, gapMs]))
    }
    await Promise.all(calls)
    const own = 'SELECT page FROM visits WHERE page GLOB ? ORDER BY id'
    expect((await db.table(own, [`${name}/*`])).rows.flat()).toEqual(pages)
  }
  await Promise.all(instances.map(write))
})
