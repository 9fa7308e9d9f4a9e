/** A handler without a copy of the database, as in `kontiki sql --listen`. */
import { freePorts } from '@kontiki/testing/internal/process/index.js'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { connectDatabase, openDatabase } from '../../src/index.ts'
import { libsqlHandler } from '../../src/libsql.ts'
import { newFolder } from '../copy.ts'
import { execute, RawStream, transactionBatch } from './hrana.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

test('results have the limit of a member, alone, in a batch and in a transaction', async () => {
  const settings = { servers: { a: `127.0.0.1:${await freePorts(1)}` }, timeoutMs: 60_000 }
  const member = await openDatabase({ ...settings, id: 'a', dataDir: newFolder(), bootstrap: true })
  onTestFinished(() => member.close())
  const remote = connectDatabase(settings)
  onTestFinished(() => remote.close())
  const stream = new RawStream(libsqlHandler(remote, { insecure: true }))
  const args = [{ type: 'text', value: 'é'.repeat(1_500_000) }]
  await stream.send(execute('CREATE TABLE t (v)'), execute('INSERT INTO t VALUES (?)', { args }))

  const query = 'SELECT v FROM t'
  const [alone, batch, , inTransaction] = await stream.send(
    execute(query),
    transactionBatch('CREATE TABLE other (v)', query),
    ...['BEGIN', query, 'COMMIT'].map((sql) => execute(sql)),
  )
  const results = [alone, batch.step_results[2], inTransaction]
  const outcomes = results.map((one) => one.message ?? one.rows[0][0].value === args[0]?.value)
  expect(outcomes).toEqual([true, true, true])

  const [tooLarge] = await stream.send(execute(`SELECT ${Array(24).fill('v')} FROM t`))
  expect(tooLarge.code).toBe('RESPONSE_TOO_LARGE')
  expect(tooLarge.message).toContain(`more than ${32 * 1024 * 1024} bytes`)
  expect(await stream.isAutocommit()).toBe(true)
})
