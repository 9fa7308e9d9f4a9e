/** The holder of the write lock does not wait for its member's copy of the database. */
import { KontikiError } from 'kontiki'
import { beforeEach, expect, test, vi } from 'vitest'
import { prepareClose } from '../../src/client/closing.ts'
import { Database } from '../../src/client/database.ts'
import { HelperPool } from '../../src/member/helper-pool.ts'
import { requireDriver, SimulatedCopy, untilTestEnds } from './simulated.ts'

beforeEach(requireDriver)

const insert = 'INSERT INTO t VALUES (?)'
const all = 'SELECT group_concat(text) AS texts FROM t'

/** Opens a leader, and a follower that applies entries only in `catchUp`. */
async function open() {
  const leader = new SimulatedCopy()
  const follower = new SimulatedCopy()
  const status = { ...follower.file.requests.status(), role: 'follower' } as const
  follower.file.requests.status = () => status
  const catchUp = (end?: number) => follower.apply(leader.log.slice(follower.log.length, end))
  await leader.write('CREATE TABLE t (text)')
  await catchUp()
  await leader.db.transaction((tx) => tx.run(insert, ['new']))
  const { calls } = vi.spyOn(follower.file.requests, 'answer').mock
  const localSteps = () => calls.filter(([{ kind }]) => kind === 'step').length
  const db = leader.connect({ copy: follower.asOwnCopy() })
  return { leader, follower, clock: leader.clock, db, catchUp, localSteps }
}

test('a transaction begins on the leader, and returns to a current copy', async () => {
  const { db, catchUp, localSteps } = await open()
  const tx = await db.begin()
  await tx.run(insert, ['own'])
  expect(await tx.get(all)).toEqual({ texts: 'new,own' })
  expect(localSteps()).toBe(0)
  await catchUp()
  expect(await tx.get(all)).toEqual({ texts: 'new,own' })
  expect(localSteps()).toBeGreaterThan(0)
  await tx.commit()
})

test('a transaction does not return to a copy that lacks a write that it has seen', async () => {
  const { leader, db, catchUp } = await open()
  await using tx = await db.begin()
  await leader.db.run(insert, ['ahead'], { timeoutMs: 100 })
  expect(await tx.get(all)).toEqual({ texts: 'new,ahead' })
  await catchUp(-1)
  expect(await tx.get(all)).toEqual({ texts: 'new,ahead' })
})

test('a transaction does not repeat a slow statement in order to return', async () => {
  const { leader, db, catchUp, localSteps } = await open()
  leader.slowDownTrials()
  await using tx = await db.begin({ timeoutMs: 1000 })
  await tx.exec("SELECT instr('takes 600 ms', 'a')")
  await catchUp()
  await tx.get(all)
  expect(localSteps()).toBe(0)
})

test('a transaction returns to its copy after many round trips to the leader', async () => {
  const { leader, follower, clock, catchUp } = await open()
  const query = (bytes: Uint8Array) => clock.sleep(100).then(() => leader.route.query(bytes))
  await using tx = await leader
    .connect({ copy: follower.asOwnCopy(), query })
    .begin({ timeoutMs: 1000 })
  for (let i = 0; i < 10; i++) await tx.run(insert, ['own'])
  await catchUp()
  await tx.get(all)
  expect(await clock.timeOf(tx.get(all))).toBe(0)
})

test.each([1e6, 3e6])('a result of %i bytes does not wait for the copy', async (bytes) => {
  const { leader, follower, clock, localSteps } = await open()
  const query = async (request: Uint8Array) => {
    const response = await leader.route.query(request)
    if (response.length > 600_000) throw new KontikiError('TOO_LARGE', 'notApplied', 'too large')
    return response
  }
  const reading = leader.connect({ copy: follower.asOwnCopy(), query }).transaction(async (tx) => {
    await tx.run(insert, ['own'])
    const row = await tx.get<{ data: Buffer }>('SELECT zeroblob(?) AS data', [bytes])
    return row?.data.length
  })
  expect(await clock.timeOf(reading)).toBeLessThan(50)
  expect([await reading, localSteps()]).toEqual([bytes, 0])
})

test('a result that the leader cannot send in pieces waits for the copy', async () => {
  const { leader, follower, clock, catchUp } = await open()
  const query = async (bytes: Uint8Array) => {
    const response = await leader.route.query(bytes)
    if (response.length > 1000) throw new KontikiError('TOO_LARGE', 'notApplied', 'too large')
    return response
  }
  const readLarge = (db: Database) =>
    db.transaction(async (tx) => {
      await tx.run(insert, ['own'])
      return await tx.all('SELECT zeroblob(1000) FROM t')
    })
  await expect(readLarge(leader.connect({ query }))).rejects.toThrow('too large')
  const reading = readLarge(leader.connect({ copy: follower.asOwnCopy(), query }))
  const [rows] = await Promise.all([reading, clock.sleep(300).then(() => catchUp())])
  expect(rows).toHaveLength(2)
  expect(await leader.db.get(all)).toEqual({ texts: 'new,own' })
})

test('a transaction uses the leader while its own file is being synced', async () => {
  const { follower, clock, db, catchUp } = await open()
  await catchUp()
  const run = untilTestEnds(vi.spyOn(HelperPool.prototype, 'run'))
  run.mockResolvedValueOnce(true).mockImplementationOnce(() => clock.sleep(3000) as never)
  const syncing = follower.file.sync(0)
  await clock.sleep(1)
  // Both copies have their own clocks, and the follower's must not run ahead.
  vi.spyOn(follower.clock, 'after').mockImplementation(clock.after.bind(clock))
  expect(await clock.timeOf(db.transaction((tx) => tx.run(insert, ['own'])))).toBeLessThan(50)
  await syncing
})

test('an exclusive transaction ends although its copy stops in the middle', async () => {
  const { leader, clock, db, catchUp } = await open()
  await catchUp()
  const tx = await db.begin({ exclusive: true })
  await tx.run(insert, ['own'])
  // This changes the rowid of the insert, so the commit needs a new trial.
  await leader.write("INSERT INTO t VALUES ('ahead')")
  expect(await db.get(all)).toEqual({ texts: 'new,ahead' })
  await expect(db.get('SELECT * FROM missing')).rejects.toThrow('no such table')
  expect(await clock.timeOf(tx.commit())).toBeLessThan(50)
  expect(await leader.db.get(all)).toEqual({ texts: 'new,ahead,own' })
})

test('a write that has the lock runs its trial on the leader', async () => {
  const { leader, clock, db, catchUp } = await open()
  await catchUp()
  const tx = await leader.db.begin()
  await tx.run(insert, ['first'])
  const write = db.run("INSERT INTO t SELECT 'tried' WHERE 'a' LIKE 'a'")
  const next = leader.connect().transaction((one) => one.get(all))
  await clock.sleep(1000)
  expect(await clock.timeOf(Promise.all([tx.commit(), write, next]))).toBeLessThan(50)
  expect(await next).toEqual({ texts: 'new,first,tried' })
})

test('a closing client passes the lock on, but only after its commit in flight', async () => {
  const { leader, clock } = await open()
  const propose = (bytes: Uint8Array) => clock.sleep(100).then(() => leader.route.propose(bytes))
  const route = { ...leader.route, propose, openTickets: new Set<string>() }
  const db = new Database(route, [])
  await db.transaction(() => {})
  expect(prepareClose(db, route)).toBeNull()
  const tx = await db.begin()
  await tx.run(insert, ['last'])
  const own = Promise.allSettled([tx.commit(), db.transaction((one) => one.get(all))])
  await clock.sleep(10)
  const next = leader.db.transaction((one) => one.get(all))
  expect(await clock.timeOf(Promise.all([prepareClose(db, route), next]))).toBe(100)
  expect(await next).toEqual({ texts: 'new,last' })
  expect(await own).toMatchObject([{ status: 'fulfilled' }, { reason: { code: 'CLOSED' } }])
})
