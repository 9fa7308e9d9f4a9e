/** A server reads a short page itself, alone and in a transaction, and leaves a long one. */
import { beforeEach, expect, onTestFinished, test } from 'vitest'
import { Engine, internalTablesSql } from '../../src/engine/engine.ts'
import { SimulatedClock } from '../clock.ts'
import { requireDriver } from '../transactions/simulated.ts'

beforeEach(requireDriver)

const page = 'SELECT id FROM items WHERE id % ? = 0 ORDER BY id DESC LIMIT 2'

function open(runtime = new SimulatedClock()): Engine {
  const engine = new Engine(':memory:', { role: 'server', runtime })
  onTestFinished(() => engine.connection.close())
  engine.connection.driver.exec(`${internalTablesSql};
    CREATE TABLE items (id INTEGER PRIMARY KEY);
    WITH n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 20000)
    INSERT INTO items SELECT i FROM n`)
  engine.connection.refresh()
  return engine
}

test('a page stays on the event loop until it visits many rows', () => {
  const engine = open()
  expect(engine.read(page, [100], false, 1000)?.[1]).toEqual([[20_000], [19_900]])
  expect(engine.read(page, [9000], false, 1000)).toBeNull()
})

test('a page in a transaction sees its writes, and a stopped page leaves them intact', () => {
  const engine = open()
  const read = (step: number) => engine.attempt((executor) => executor.run(page, [step], Infinity))
  engine.connection.driver.exec('BEGIN; INSERT INTO items VALUES (30000)')
  expect(read(100)).not.toBeNull()
  expect(read(9000)).toBeNull()
  expect(read(100)?.[1]).toEqual([[30_000], [20_000]])
})

test('a page is stopped when its rows take long', () => {
  const clock = new SimulatedClock()
  const engine = open(clock)
  clock.now = () => ++clock.nowMs
  expect(engine.read(page, [100], false, 1000)).toBeNull()
})
