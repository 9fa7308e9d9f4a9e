/** A member tries a write on its own copy before it knows whether that copy is current. */

import { KontikiError } from 'kontiki'
import { beforeAll, expect, test, vi } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { Database } from '../../src/client/database.ts'
import { estimateCacheMs } from '../../src/client/estimator.ts'
import type { OwnCopy, Route } from '../../src/client/route.ts'
import { decodeEarlyWrite, encodeEarlyWrite } from '../../src/engine/early-write.ts'
import type { Procedures } from '../../src/engine/procedures.ts'
import { realRuntime } from '../../src/engine/runtime.ts'
import { encode } from '../../src/engine/values.ts'
import { RepairableReads } from '../../src/member/repairable-reads.ts'
import { SqlError } from '../../src/sql/errors.ts'
import { leaseMs } from '../../src/write-lock/protocol/timing.ts'
import { Copy } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const join = 'INSERT INTO t SELECT count(*) FROM t a JOIN t b USING (x) JOIN t c USING (x)'

/** A follower that applies entries only when it must, and whose trials end before its queries. */
async function openFollower(procedures: Procedures = {}) {
  const clock = { ms: 0 }
  const runtime = { ...realRuntime, now: () => clock.ms }
  const definition = { procedures, runtime, trialTimeoutMs: 2000 }
  const [leader, follower] = [new Copy({ procedures }), new Copy(definition)]
  const reaching = (index: number) =>
    index > follower.log.length ? follower.apply(leader.log.slice(follower.log.length)) : null
  await leader.write('CREATE TABLE t (x)', 'CREATE INDEX useless ON t (x)')
  await reaching(1)
  const trials = vi.spyOn(follower.file.requests.trials, 'run')
  const route: Route = {
    ...leader.route,
    runtime,
    propose: (command) => leader.route.propose(leader.file.requests.admit(command)),
    async query(bytes) {
      const answer = await leader.route.query(bytes)
      await trials.mock.results[0]?.value
      return new Promise((resolve) => setImmediate(resolve, answer))
    },
    copy: { reaching, requests: follower.file.requests, migrated: [] } as unknown as OwnCopy,
  }
  return { leader, follower, route, trials, clock, db: new Database(route, []) }
}

test('a write on a current copy waits for no query', async () => {
  const { db, route } = await openFollower()
  route.query = () => new Promise(() => {})
  expect(await db.run(join)).toMatchObject({ changes: 1 })
})

test('a write that is cheap only on an old copy is not applied', async () => {
  const { db, leader } = await openFollower()
  await leader.write(`WITH n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 10000)
    INSERT INTO t SELECT 0 FROM n`)
  await expect(db.run(join)).rejects.toMatchObject({ code: 'TOO_MUCH_WORK' })
  expect(Buffer.from(leader.log[2]?.command ?? []).includes('early')).toBe(true)
})

test('the error of an old copy does not reach the caller', async () => {
  const { db, leader } = await openFollower()
  await leader.write('CREATE TABLE later (x)')
  expect(await db.run('INSERT INTO later VALUES (1)')).toMatchObject({ lastInsertRowid: 1 })
})

test('a write during a repair has its trial on the new file', async () => {
  const { db, leader, follower, route } = await openFollower()
  await db.run(join)
  await follower.apply(leader.log.slice(1))
  follower.file.requests.isHeld()
  const reads = new RepairableReads(follower.file, async () => {})
  const copy = { ...route.copy, reaching: reads.reaching } as OwnCopy
  route.copy = copy
  await follower.file.close()
  const written = db.run(join)
  for (let i = 0; i < 3; i++) await new Promise((resolve) => setImmediate(resolve))
  reads.use(leader.file)
  route.copy = { ...copy, requests: leader.file.requests }
  expect(await written).toMatchObject({ changes: 1 })
})

test.each(['malformed', 'too large'])('a %s early write needs no new trial', async (why) => {
  const { db, leader, route, trials } = await openFollower()
  const tooLarge = new KontikiError('TOO_LARGE', 'notApplied', 'the command is too large')
  route.propose = (command) =>
    why === 'too large' && decodeEarlyWrite(command)
      ? Promise.reject(tooLarge)
      : leader.route.propose(command)
  await db.run(join)
  expect(await leader.rows('SELECT x FROM t')).toEqual([[0]])
  expect(trials).toHaveBeenCalledOnce()
})

test('a brief procedure that has once succeeded needs only one trial when it throws', async () => {
  const book = (_: unknown, isFree: boolean) => isFree || expect.fail('sold out')
  const { db, leader, follower, trials, clock } = await openFollower({ book: { 1: book } })
  await db.call('book', [true])
  await follower.apply(leader.log.slice(1))
  clock.ms += estimateCacheMs
  trials.mockClear()
  for (let i = 0; i < 2; i++) await expect(db.call('book', [false])).rejects.toThrow('sold out')
  expect(trials).toHaveBeenCalledOnce()
})

test('a refused early write leaves the trial of an open transaction alone', async () => {
  const { leader, follower } = await openFollower()
  await using tx = await leader.db.begin()
  await tx.run('INSERT INTO t VALUES (1)')
  const yieldLock = vi.spyOn(leader.file.requests.trials, 'yieldLock')
  await leader.route.propose(encodeEarlyWrite(1, encode(['hold'])))
  expect(yieldLock).not.toHaveBeenCalled()
  await follower.apply(leader.log.slice(1))
  expect(follower.results).toEqual(leader.results)
})

test.each([
  ['leader', 7, true],
  ['leader', 6, false],
  ['follower', 7, false],
] as const)('a %s with the unapplied entry 7 admits a trial at %i: %s', (role, at, isAdmitted) => {
  const { requests } = new Copy().file
  requests.status = () => ({ role, term: 1, lastApplied: 6, lastLogIndex: 7 })
  const early = encodeEarlyWrite(at, encode(['hold']))
  expect(requests.admit(early) !== early).toBe(isAdmitted)
})

test('a transaction that spans two terms asks twice for the write lock', async () => {
  const { db, leader, follower, route } = await openFollower()
  const status = { ...follower.file.requests.status(), term: 1 }
  follower.file.requests.status = () => status
  const asked = vi.spyOn(route, 'query')
  route.propose = async (command) => {
    await new Promise((resolve) => setImmediate(resolve))
    status.term = 2
    return leader.route.propose(command)
  }
  await using _ = await db.begin()
  expect(asked).toHaveBeenCalledTimes(2)
})

test('a transaction asks again if its lock may have expired while it set the flag', async () => {
  const { db, leader, route, clock } = await openFollower()
  const asked = vi.spyOn(route, 'query')
  route.propose = async (command) => {
    await new Promise((resolve) => setImmediate(resolve))
    clock.ms += leaseMs
    return leader.route.propose(command)
  }
  await using _ = await db.begin()
  expect(asked).toHaveBeenCalledTimes(2)
})

test('a transaction does not hold back a small write that was called before it', async () => {
  const { db } = await openFollower()
  const [, rows] = await Promise.all([
    db.run('INSERT INTO t VALUES (1)'),
    db.transaction((tx) => tx.all('SELECT x FROM t')),
  ])
  expect(rows).toEqual([{ x: 1 }])
})

test.each(['SQLITE_CORRUPT', 'SQLITE_NOTADB', 'SQLITE_NOMEM'])(
  'the migrations are tried again after %s of one member',
  async (code) => {
    const { route } = new Copy()
    const propose = vi.fn(route.propose).mockRejectedValueOnce(new SqlError(code, 'of one member'))
    const db = new Database({ ...route, propose, copy: null }, ['CREATE TABLE t (x)'])
    await expect(db.all('SELECT x FROM t')).rejects.toMatchObject({ code })
    expect(await db.all('SELECT x FROM t')).toEqual([])
  },
)

test.each(['SQLITE_CORRUPT', 'SQLITE_ERROR', 'SQLITE_INTERNAL', 'SQLITE_READONLY'])(
  '%s during the read of the applied migrations is no failure of a migration',
  async (code) => {
    const { route } = new Copy()
    const error = new SqlError(code, 'of one member')
    const query = vi.fn(route.query).mockRejectedValue(error)
    const db = new Database({ ...route, query, copy: null }, ['CREATE TABLE t (x)'])
    await expect(db.all('SELECT x FROM t')).rejects.toStrictEqual(error)
    query.mockImplementation(route.query)
    expect(await db.all('SELECT x FROM t')).toEqual([])
  },
)
