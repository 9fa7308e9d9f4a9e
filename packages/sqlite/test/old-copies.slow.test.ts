/** A member tries a write on its own copy before it knows whether that copy is current. */
import { beforeAll, expect, test, vi } from 'vitest'
import { provideDriver } from '../../../scripts/sqlite/driver.ts'
import { Database } from '../src/client/database.ts'
import type { OwnCopy, Route } from '../src/client/route.ts'
import { encodeEarly } from '../src/engine/early-write.ts'
import { encode } from '../src/engine/values.ts'
import { Copy } from './copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const join = 'INSERT INTO t SELECT count(*) FROM t a JOIN t b USING (x) JOIN t c USING (x)'

/** A follower that applies entries only when it must, and whose trials end before its queries. */
async function openFollower() {
  const [leader, follower] = [new Copy(), new Copy({ trialTimeoutMs: 2000 })]
  const reaching = () => follower.apply(leader.log.slice(follower.log.length))
  await leader.write('CREATE TABLE t (x)', 'CREATE INDEX useless ON t (x)')
  await reaching()
  const trials = vi.spyOn(follower.file.requests.trials, 'run')
  const route: Route = {
    ...leader.route,
    propose: (command) => leader.route.propose(leader.file.requests.admit(command)),
    async query(bytes) {
      const answer = await leader.route.query(bytes)
      await trials.mock.results[0]?.value
      return new Promise((resolve) => setImmediate(resolve, answer))
    },
    copy: { reaching, requests: follower.file.requests, migrated: [] } as unknown as OwnCopy,
  }
  return { leader, follower, route, db: new Database(route, []) }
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

test.each([
  ['leader', 7, true],
  ['leader', 6, false],
  ['follower', 7, false],
] as const)('a %s with the unapplied entry 7 admits a trial at %i: %s', (role, at, isAdmitted) => {
  const { requests } = new Copy().file
  requests.status = () => ({ role, term: 1, lastApplied: 6, lastLogIndex: 7 })
  const early = encodeEarly(at, encode(['hold']))
  expect(requests.admit(early) !== early).toBe(isAdmitted)
})

test.each([1, 2])('a transaction that spans %i terms asks so often for its turn', async (terms) => {
  const { db, leader, follower, route } = await openFollower()
  const status = { ...follower.file.requests.status(), term: 1 }
  follower.file.requests.status = () => status
  const asked = vi.spyOn(route, 'query')
  route.propose = async (command) => {
    await new Promise((resolve) => setImmediate(resolve))
    status.term = terms
    return leader.route.propose(command)
  }
  await using _ = await db.begin()
  expect(asked).toHaveBeenCalledTimes(terms)
})
