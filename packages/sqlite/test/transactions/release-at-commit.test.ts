/** The leader passes the write lock on when it has applied the holder's commit, and no earlier. */
import { beforeEach, expect, test } from 'vitest'
import { decodeCommand } from '../../src/engine/commands.ts'
import type { Database } from '../../src/index.ts'
import { openMembers, requireDriver, SimulatedCopy } from './simulated.ts'

beforeEach(requireDriver)

const insert = 'INSERT INTO t VALUES (?)'
const texts = 'SELECT group_concat(text) AS texts FROM t'

/** Opens a leader, and a client whose commits and their answers each take 100 ms. */
async function open() {
  const leader = new SimulatedCopy()
  await leader.write('CREATE TABLE t (text)')
  const { clock, route } = leader
  const distant = leader.connect({
    async propose(bytes) {
      if (decodeCommand(bytes)[0] !== 'commit') return await route.propose(bytes)
      await clock.sleep(100)
      const response = await route.propose(bytes)
      await clock.sleep(100)
      return response
    },
  })
  const tx = await distant.begin()
  await tx.run(insert, ['first'])
  return { leader, clock, tx, distant }
}

test.each(['a client', 'a lagging follower'])('%s continues right after a commit', async (kind) => {
  const { leader, clock, tx } = await open()
  const follower = new SimulatedCopy()
  await follower.apply(leader.log)
  const db = leader.connect(kind === 'a client' ? {} : { copy: follower.asOwnCopy() })
  const committed = tx.commit()
  const next = db.transaction((one) => one.get(texts))
  const waitedMs = await clock.timeOf(next)
  expect(waitedMs).toBeGreaterThanOrEqual(100)
  expect(waitedMs).toBeLessThan(150)
  expect(await next).toEqual({ texts: 'first' })
  await committed
})

test("a client's next callback begins after its caller has seen the commit", async () => {
  const { tx, distant } = await open()
  const events: string[] = []
  const next = distant.transaction(() => events.push('next callback'))
  await tx.commit()
  events.push('committed')
  await next
  expect(events).toEqual(['committed', 'next callback'])
})

test('the next holder reads a commit whose rowid has changed since its trial', async () => {
  const { leader, clock, tx } = await open()
  await leader.write("INSERT INTO t VALUES ('ahead')")
  const next = leader.db.transaction((one) => one.get(texts))
  await clock.sleep(1)
  await tx.commit()
  expect(await next).toEqual({ texts: 'ahead,first' })
})

// A holder of the previous release commits again after a conflict of its counters.
test('a holder whose commit has a conflict keeps the lock until it leaves', async () => {
  const { leader, clock, tx } = await open()
  await tx.get(texts)
  await leader.write("INSERT INTO t VALUES ('ahead')")
  const refused = expect(tx.commit()).rejects.toMatchObject({ code: 'CONFLICT' })
  const next = leader.db.transaction((one) => one.get(texts))
  expect(await clock.timeOf(next)).toBeGreaterThanOrEqual(200)
  expect(await next).toEqual({ texts: 'ahead' })
  await refused
})

test("another transaction's commit does not release the lock", async () => {
  const { leader, clock, tx } = await open()
  await clock.sleep(3000)
  const holder = await leader.db.begin()
  const next = leader.connect().transaction((one) => one.get(texts))
  await tx.commit()
  await holder.run(insert, ['holder'])
  await holder.commit()
  expect(await next).toEqual({ texts: 'first,holder' })
})

test('no transaction reads the unfinished commit of a deposed leader', async () => {
  const { cluster, leader, follower } = await openMembers({ migrations: ['CREATE TABLE t (text)'] })
  await using _ = cluster
  const seen: unknown[] = []
  const read = (db: Database) =>
    db.transaction(async (tx) => seen.push(await tx.get(texts)), { timeoutMs: 20_000 })
  await follower.run(insert, ['kept'])
  const tx = await leader.begin({ timeoutMs: 2000 })
  await tx.run(insert, ['uncertain'])
  const reading = [read(leader), read(follower)]
  await cluster.run(100)
  const deposed = cluster.leader as string
  cluster.partition(
    [deposed],
    cluster.serverIds.filter((id) => id !== deposed),
  )
  // The commit enters the log of the old leader, which cannot replicate it.
  await expect(tx.commit()).rejects.toMatchObject({ code: 'TIMEOUT' })
  await reading[1]
  expect(seen).toEqual([{ texts: 'kept' }])
  cluster.heal()
  await Promise.all(reading)
  // The outcome of the commit was unknown, so it may have reached the new leader.
  expect([{ texts: 'kept' }, await follower.get(texts)]).toContainEqual(seen[1])
})
