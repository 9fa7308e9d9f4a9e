/** Other requests of a program, while one of its transactions has the write lock. */
import { beforeEach, expect, test, vi } from 'vitest'
import { requireDriver, SimulatedCopy } from './simulated.ts'

beforeEach(requireDriver)

const roundTripMs = 40

/** Opens a leader, and a distant follower that applies entries only in `catchUp`. */
async function open() {
  const [leader, follower] = [new SimulatedCopy(), new SimulatedCopy()]
  const { clock } = leader
  const catchUp = () => follower.apply(leader.log.slice(follower.log.length))
  await leader.write('CREATE TABLE t (text)')
  await leader.propose(['hold'])
  await catchUp()
  const query = vi.fn((bytes: Uint8Array) =>
    clock.sleep(roundTripMs).then(() => leader.route.query(bytes)),
  )
  const db = leader.connect({ copy: follower.asOwnCopy(), query })
  return { leader, clock, db, query }
}

test('a burst of queries shares one check of the copy', async () => {
  const { db, query } = await open()
  await using _ = await db.begin()
  query.mockClear()
  await Promise.all(Array.from({ length: 100 }, () => db.all('SELECT * FROM t')))
  expect(query.mock.calls.length).toBe(2)
})

test('a query does not rely on a check from before its call', async () => {
  const { leader, clock, db } = await open()
  await using _ = await db.begin()
  await db.all('SELECT 1')
  await clock.sleep(roundTripMs)
  await leader.write("INSERT INTO t VALUES ('new')")
  expect(await db.all('SELECT * FROM t')).toEqual([{ text: 'new' }])
})

test('a query that the copy has answered does not run on the leader too', async () => {
  const { leader, clock, db, query } = await open()
  await using _ = await db.begin()
  await db.all('SELECT 1')
  await leader.write("INSERT INTO t VALUES ('new')")
  await clock.sleep(5 * roundTripMs)
  expect(query.mock.calls.filter(([bytes]) => Buffer.from(bytes).includes('SELECT'))).toEqual([])
})
