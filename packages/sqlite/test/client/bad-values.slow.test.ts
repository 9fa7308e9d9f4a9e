/** Every public call of a database refuses bad values with a clear error, and changes nothing. */
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import {
  ofOperations,
  ofQueries,
  type Place,
  settingsOf,
  unclearAnswers,
} from '../../../../test/harness/bad-values.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { Members } from '../members.ts'

const members = new Members()
beforeAll(async () => void (await provideDriver()), 900_000)
afterAll(() => members.close())

test('a member, a client and their transactions', async () => {
  const [member] = await members.openAll({ migrations: ['CREATE TABLE t (n)'] })
  const [read, sql] = ['SELECT n FROM t', 'INSERT INTO t VALUES (1)']
  const file = join(members.folder, 'copy.sqlite')
  await member.backup(file)
  for (const db of [member, members.connect()]) {
    const places: Place[] = [
      ...settingsOf(ofQueries, {
        get: (bad) => db.get(read, [], bad),
        all: (bad) => db.all(read, [], bad),
        table: (bad) => db.table(read, [], bad),
      }),
      ...settingsOf(ofOperations, {
        run: (bad) => db.run(sql, [], bad),
        'run with a trial': (bad) => db.run('UPDATE t SET n = (SELECT count(*) FROM t)', [], bad),
        'stale get': (bad: object) => db.get(read, [], { ...bad, consistency: 'stale' }),
        batch: (bad) => db.batch([{ sql }], bad),
        tables: (bad) => db.tables([{ sql }], bad),
        call: (bad) => db.call('add', [], bad),
        ready: (bad) => db.ready(bad),
        compare: (bad) => db.compare(bad),
        backup: (bad) => member.backup(`${file}2`, bad),
        import: (bad) => db.import(file, bad),
        'tx.run': (bad) => db.transaction((tx) => tx.run(sql, [], bad)),
        'tx.batch': (bad) => db.transaction((tx) => tx.batch([{ sql }], bad)),
      }),
      ...settingsOf(
        { ...ofOperations, holdMs: 'timeoutMs' },
        {
          begin: (bad) => db.begin(bad).then((tx) => tx.rollback()),
          transaction: (bad) => db.transaction((tx) => tx.run(sql), bad),
        },
      ),
      ...(['run', 'get', 'batch', 'call', 'import'] as const).map((name): Place => {
        return [`${name} argument`, 'text', (first) => db[name](first)]
      }),
      ['backup path', 'text', (path) => member.backup(path)],
      ['transaction callback', 'function', (callback) => db.transaction(callback)],
    ]
    expect.soft(await unclearAnswers(places)).toEqual([])
    expect.soft(await db.all(read)).toEqual([])
  }
})
