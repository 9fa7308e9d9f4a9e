/** An import sends several parts at once, and reports its progress. */
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import { openDriver } from '../../src/engine/driver.ts'
import { encode } from '../../src/engine/values.ts'
import { newFolder } from '../copy.ts'
import { requireDriver, SimulatedCopy } from '../transactions/simulated.ts'

beforeEach(requireDriver)

function fileOfSixParts(): string {
  const path = join(newFolder(), 'app.sqlite')
  const file = openDriver(path)
  file.exec('CREATE TABLE t AS SELECT zeroblob(3000000) AS v')
  file.close()
  return path
}

test.each([[[]], [['CREATE TABLE other (v)']]])('progress is reported after %j', async (setUp) => {
  const [copy, path] = [new SimulatedCopy(), fileOfSixParts()]
  for (const sql of setUp) await copy.write(sql)
  const calls: number[][] = []
  await copy.db.import(path, { onProgress: (...call) => calls.push(call) })
  const { size } = statSync(path)
  const sizes = [1, 2, 3, 4, 5, 6].map((parts) => Math.min(size, parts * 512 * 1024))
  expect(calls).toEqual(sizes.map((bytes) => [bytes, size]))
  expect(await copy.rows('SELECT length(v) FROM t')).toEqual([[3_000_000]])
})

test('a row that is written between two parts fails the import, and stays', async () => {
  const copy = new SimulatedCopy()
  let written: Promise<unknown> | undefined
  const onProgress = (): void => {
    written ??= copy.route.propose(encode(['batch', ['CREATE TABLE t AS SELECT 1', [], null]]))
  }
  await expect(copy.db.import(fileOfSixParts(), { onProgress })).rejects.toThrow('t has rows')
  await written
  expect(await copy.rows('SELECT * FROM t')).toEqual([[1]])
})
