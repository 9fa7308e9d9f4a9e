/** Whatever a database stores, it exports and loads again: as a file, a dump, and its schema. */
import { join } from 'node:path'
import { type Database, openDatabase } from '@kontiki/sqlite'
import { freePorts } from '@kontiki/testing/internal/process/index.js'
import { Random } from 'kontiki/internal/base/random.js'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { Workplace } from '../../../../test/harness/running.ts'
import { sampleOf } from '../../../../test/harness/sample.ts'
import { contentOf } from '../../../../test/harness/sqlite-sample.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { RandomDatabase } from './random-database.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

async function open(workplace: Workplace, name: string) {
  const address = `127.0.0.1:${await freePorts(1)}`
  const dataDir = join(workplace.folder, name)
  const place = { id: 'a', servers: { a: address }, dataDir, bootstrap: true }
  const db = await openDatabase({ ...place, timeoutMs: 60_000 })
  onTestFinished(() => db.close())
  await db.ready()
  const shell = async (script: string): Promise<string> => {
    const ended = await workplace.run(['sql', '--servers', address], script)
    const stderr = script.startsWith('.backup') ? expect.stringMatching(/^export\.sqlite: /) : ''
    expect(ended, name).toMatchObject({ status: 0, stderr })
    return ended.stdout
  }
  const content = async (): Promise<Record<string, unknown>> => {
    await db.backup(`${dataDir}.sqlite`)
    return contentOf(`${dataDir}.sqlite`)
  }
  return { db, shell, content }
}

async function resultsOf(db: Database, statements: readonly string[]): Promise<unknown[]> {
  const results = []
  for (const sql of statements) results.push((await db.table(sql)).rows)
  return results
}

const seeds = Array.from({ length: 12 }, (_, i) => i + 1)

test.each(sampleOf('the seeds of exports', seeds, 2))('seed %i loads again', async (seed) => {
  const workplace = new Workplace()
  onTestFinished(() => workplace.remove())
  const { statements, probes } = new RandomDatabase(new Random(seed))
  const original = await open(workplace, 'original')
  await resultsOf(original.db, statements)
  const expected = await original.content()
  const [dump, schema] = [await original.shell('.dump'), await original.shell('.schema')]
  await original.shell('.backup export.sqlite')
  const results = await resultsOf(original.db, probes)

  for (const [name, script] of Object.entries({ file: '.import export.sqlite', dump })) {
    const copy = await open(workplace, name)
    await copy.shell(script)
    expect(await copy.content(), name).toEqual(expected)
    expect(await resultsOf(copy.db, probes), name).toEqual(results)
  }
  const empty = await open(workplace, 'schema')
  await empty.shell(schema)
  expect((await empty.content()).schema).toEqual(expected.schema)
})
