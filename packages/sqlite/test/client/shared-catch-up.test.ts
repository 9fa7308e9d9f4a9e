/** Queries share a request for the leader's index, but never one from before their call. */
import { beforeEach, expect, test, vi } from 'vitest'
import { requireDriver, SimulatedCopy } from '../transactions/simulated.ts'

beforeEach(requireDriver)

const answerMs = 40

/** Opens a leader that reads its index at once, but whose answers take time. */
async function open() {
  const leader = new SimulatedCopy()
  await leader.write('CREATE TABLE t (text)')
  const follower = new SimulatedCopy()
  const catchUp = () => follower.apply(leader.log.slice(follower.log.length))
  await catchUp()
  const query = vi.fn(async (bytes: Uint8Array) => {
    const answer = await leader.route.query(bytes)
    await leader.clock.sleep(answerMs)
    return answer
  })
  const db = leader.connect({ copy: follower.asOwnCopy(), query })
  await db.ready()
  query.mockClear()
  return { leader, db, query, catchUp }
}

const select = 'SELECT * FROM t'

test('queries that begin together send one request', async () => {
  const { db, query } = await open()
  await Promise.all(Array.from({ length: 1000 }, () => db.all(select)))
  expect(query).toHaveBeenCalledOnce()
})

test('a query sees a write that was completed after a running request began', async () => {
  const { leader, db, catchUp } = await open()
  const early = db.all(select)
  await leader.clock.sleep(answerMs / 2)
  await leader.write("INSERT INTO t VALUES ('new')")
  const late = db.all(select)
  expect(await early).toEqual([])
  await leader.clock.sleep(2 * answerMs)
  await catchUp()
  expect(await late).toEqual([{ text: 'new' }])
})

test('a short timeout, an abort or a failed request does not end other queries', async () => {
  const { db, query } = await open()
  query.mockRejectedValueOnce(new Error('no leader'))
  await expect(db.all(select)).rejects.toThrow('no leader')
  const signal = AbortSignal.abort()
  const calls = [{ timeoutMs: 1 }, { signal }, {}].map((settings) => db.all(select, [], settings))
  const [, , patient] = await Promise.allSettled(calls)
  expect(patient).toEqual({ status: 'fulfilled', value: [] })
  const timeouts = query.mock.calls.slice(1).map((call: unknown[]) => Object(call[1]).timeoutMs)
  expect(timeouts.filter((ms) => ms === 1)).toHaveLength(1)
})

test('queries with different timeouts do not share a request', async () => {
  const { db, query } = await open()
  await Promise.all([1000, 9000].map((timeoutMs) => db.all(select, [], { timeoutMs })))
  const timeouts = query.mock.calls.map((call: unknown[]) => Object(call[1]).timeoutMs)
  expect(timeouts.toSorted()).toEqual([1000, 9000])
})
