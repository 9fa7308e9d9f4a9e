/** A version of SQLite that the analysis does not understand costs speed, and never safety. */
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { Engine, internalTablesSql } from '../../src/engine/engine.ts'
import { realEngineRuntime } from '../../src/engine/engine-runtime.ts'
import { estimate } from '../../src/engine/needs-trial.ts'
import { renameOpcodes } from './doctored.ts'
import { requireDriver, SimulatedCopy } from './simulated.ts'

beforeEach(requireDriver)

const schema = 'CREATE TABLE t (id INTEGER PRIMARY KEY, a); INSERT INTO t VALUES (1, 2)'
const byKey = 'SELECT a FROM t WHERE id = 1'
const updateByKey = 'UPDATE t SET a = 3 WHERE id = 1'

function open() {
  const warn = vi.fn()
  const engine = new Engine(':memory:', { role: 'server', runtime: realEngineRuntime, warn })
  onTestFinished(() => engine.connection.close())
  engine.connection.driver.exec(`${internalTablesSql}; ${schema}`)
  return {
    warn,
    isOnEventLoop: (sql: string) => engine.read(sql, [], false, 1000) !== null,
    needsTrial: (sql: string) => estimate(engine, [sql], false) === true,
  }
}

test('the known plans hold for the installed SQLite', () => {
  const { warn, isOnEventLoop, needsTrial } = open()
  expect([isOnEventLoop(byKey), needsTrial(updateByKey)]).toEqual([true, false])
  expect(warn).not.toHaveBeenCalled()
})

test('a statement with an unknown opcode is neither quick nor bounded, and warns', () => {
  renameOpcodes({ Multiply: 'Repeat' })
  const { warn, isOnEventLoop, needsTrial } = open()
  expect([isOnEventLoop(byKey), needsTrial(updateByKey)]).toEqual([true, false])
  expect(isOnEventLoop('SELECT a * 2 FROM t WHERE id = 1')).toBe(false)
  expect(needsTrial('UPDATE t SET a = a * 2 WHERE id = 1')).toBe(true)
  expect(warn.mock.calls).toEqual([['UNKNOWN_SQLITE', expect.stringContaining('opcode Repeat')]])
})

test.each([
  { Next: 'Advance' },
  { Next: 'Noop' },
  { Prev: 'Noop' },
  { Count: 'Noop' },
  { NullRow: 'Noop' },
  { SeekGE: 'Noop' },
])('with %j, the start warns, and no statement is trusted', (names) => {
  renameOpcodes(names as never)
  const { warn, isOnEventLoop, needsTrial } = open()
  expect(warn.mock.calls).toEqual([['UNKNOWN_SQLITE', expect.stringContaining('unknown plan')]])
  expect([isOnEventLoop(byKey), needsTrial(updateByKey)]).toEqual([false, true])
})

test('a database with an unknown SQLite runs all kinds of calls', async () => {
  renameOpcodes({ Next: 'Advance' })
  const { db } = new SimulatedCopy({
    migrations: [schema],
    procedures: { add: { 1: (tx) => tx.run('UPDATE t SET a = a + 10').changes } },
  })
  await db.run(updateByKey)
  await db.transaction((tx) => tx.run('UPDATE t SET a = a * 2'))
  await db.call('add')
  expect(await db.get(byKey)).toEqual({ a: 16 })
})
