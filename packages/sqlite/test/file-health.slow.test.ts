/** A database notices its own damage, and knows when all of it has been compared. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { beforeAll, expect, test } from 'vitest'
import { provideDriver } from '../../../scripts/sqlite/driver.ts'
import type { Checksum, Position } from '../src/engine/checksum.ts'
import { Copy, newFolder } from './copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const fill = `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 3000)
  INSERT INTO t SELECT 'row ' || i || '.' FROM n`

async function withZeroedPage(): Promise<Copy> {
  const folder = newFolder()
  const first = new Copy({}, folder)
  await first.write('CREATE TABLE t (x)', fill)
  await first.file.close()
  const path = join(folder, '1.sqlite')
  const bytes = readFileSync(path)
  const page = bytes.indexOf('row 2000.') & ~4095
  writeFileSync(path, bytes.fill(0, page, page + 4096))
  return new Copy({}, folder)
}

test('a query that meets damage starts the check', async () => {
  const copy = await withZeroedPage()
  copy.file.isReplaceable = () => true
  copy.file.check()
  await expect(copy.rows('SELECT x FROM t WHERE rowid = 2000')).rejects.toThrow('damaged')
  const problem = () =>
    Promise.resolve()
      .then(() => copy.file.check())
      .catch(String)
  await expect.poll(problem, { timeout: 30_000 }).toContain('1.sqlite is damaged')
}, 60_000)

test('a damaged file is not copied, and a lone member serves its whole pages', async () => {
  const copy = await withZeroedPage()
  const { chunks } = await copy.file.snapshot()
  await expect(buffer(chunks)).rejects.toMatchObject({ code: 'CORRUPT' })
  copy.file.check()
  expect(await copy.rows('SELECT x FROM t WHERE rowid = 1')).toEqual([['row 1.']])
}, 60_000)

test('a file counts as compared after the checksums of all parts, until it is copied', async () => {
  const copy = new Copy()
  await copy.write('CREATE TABLE t (x)', fill)
  const compareFrom = async (from: Position | null): Promise<void> => {
    if (from !== null)
      await compareFrom(((await copy.propose(['checksum', from, ''])) as Checksum)[1])
  }
  await compareFrom(['t'])
  expect(copy.file.comparedIndex()).toBeNull()
  await compareFrom([''])
  expect(copy.file.comparedIndex()).toBe(copy.file.stored().index)
  await buffer((await copy.file.snapshot()).chunks)
  expect(copy.file.comparedIndex()).toBeNull()
}, 60_000)
