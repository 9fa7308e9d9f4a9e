/** The leader parks writes, and passes the lock on with a commit. A hop takes 2 ms here. */
import { beforeAll, expect, test, vi } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { WriteTrial } from '../../src/client/write-trial.ts'
import { Writer } from '../../src/client/writer.ts'
import { encode } from '../../src/engine/values.ts'
import type { Database, InteractiveTransaction } from '../../src/index.ts'
import { parkMsMax, passFreshMs } from '../../src/write-lock/protocol/timing.ts'
import { untilTestEnds } from '../transactions/simulated.ts'
import { delayFiles } from './conditions.ts'
import { checkOut, insert, type Members, openMembers, pages } from './members.ts'

beforeAll(provideDriver, 900_000)

const roundTripMs = 4

/** Calls inserts without waiting for them, until `isOver`. Expects them to keep their order. */
async function insertInOrder(members: Members, db: Database, isOver: () => boolean) {
  const { random, sleep } = members
  const running = []
  while (!isOver()) {
    const settings = random.chance(0.05) ? { signal: new AbortController().signal } : {}
    running.push(db.run(insert, ['plain'], settings))
    await sleep(random.between(0, 4))
  }
  const ids = (await Promise.all(running)).map(({ lastInsertRowid }) => Number(lastInsertRowid))
  expect(ids).toEqual(ids.toSorted((a, b) => a - b))
}

/** Returns a function that sends a second migration through the writer of an open database. */
async function migratorOf(db: Database) {
  const { mock } = untilTestEnds(vi.spyOn(Writer.prototype, 'write'))
  const first = db.run('DELETE FROM orders')
  const writer = mock.contexts[0] as Writer
  await first
  return (script: string) => {
    const command = ['migrate', 2, script] as const
    return writer.write(command, encode(command), { timeoutMs: Infinity })
  }
}

async function migrateSlowly(db: Database, script: string, trial: () => Promise<void>) {
  const migrate = await migratorOf(db)
  untilTestEnds(vi.spyOn(WriteTrial.prototype, 'run')).mockImplementation(() =>
    trial().then(() => null),
  )
  await migrate(script)
}

test('a write that meets a short transaction ends together with its commit', async () => {
  const { follower, other, sleep, now } = await openMembers()
  const tx = await follower.begin()
  await tx.get(`${insert} RETURNING id`, ['first'])
  const written = other.run(insert, ['second']).then(now)
  await sleep(30)
  await tx.commit()
  const committedAt = now()
  expect((await written) - committedAt).toBeLessThan(roundTripMs / 2)
  expect(await other.get(pages)).toEqual({ pages: 'first,second' })
})

test('the next transaction begins together with the answer to the commit', async () => {
  const { follower, other, sleep, now } = await openMembers()
  const tx = await follower.begin()
  await tx.run(insert, ['first'])
  const next = other.transaction(async (one) => [await one.get(pages), now()] as const)
  await sleep(30)
  await tx.commit()
  const committedAt = now()
  const [seen, seenAt] = await next
  expect(seen).toEqual({ pages: 'first' })
  expect(seenAt - committedAt).toBeLessThan(roundTripMs / 2)
})

test('a rollback lets the parked writes through, ahead of the next transaction', async () => {
  const { leader, follower, other, sleep, timeOf } = await openMembers()
  const tx = await follower.begin()
  const written = other.run(insert, ['parked'])
  const next = leader.transaction((one) => one.get(pages))
  await sleep(30)
  await tx.rollback()
  expect(await timeOf(written)).toBeLessThan(3 * roundTripMs)
  expect(await next).toEqual({ pages: 'parked' })
})

test('a write that gives up behind a transaction is not applied', async () => {
  const { follower, other, leader, sleep } = await openMembers()
  const tx = await follower.begin({ exclusive: 'the import' })
  await sleep(10)
  const stop = new AbortController()
  const aborted = leader.run(insert, ['aborted'], { signal: stop.signal }).catch((error) => error)
  const late = other.run(insert, ['late'], { timeoutMs: 1000 }).catch((error) => error)
  await sleep(20)
  stop.abort()
  expect(await aborted).toMatchObject({ outcome: 'notApplied' })
  const message = expect.stringContaining('the import')
  expect(await late).toMatchObject({ code: 'TIMEOUT', outcome: 'notApplied', message })
  await tx.commit()
  expect(await other.get(pages)).toEqual({ pages: null })
})

test.each(['a transaction', 'a migration'])(
  'writes that time out behind the slow entry of %s are not applied',
  async (kind) => {
    const { follower, other, leader, sleep } = await openMembers()
    const slowSql = "INSERT INTO orders (stock) SELECT 'slow' FROM visits AS a, visits AS b"
    delayFiles('apply', (_, { commands }) =>
      Buffer.from(commands[0]?.command ?? []).includes('slow') ? sleep(3000) : null,
    )
    const write = (db: Database) =>
      db.run(insert, ['x'], { timeoutMs: 1000 }).then(
        () => 'applied',
        ({ outcome }) => outcome,
      )
    const slowTrial = (tx: InteractiveTransaction) => tx.exec(slowSql).then(() => sleep(400))
    const slow =
      kind === 'a migration'
        ? migrateSlowly(follower, slowSql, () => sleep(400))
        : follower.transaction(slowTrial, { exclusive: true })
    const outcomes = []
    for (let i = 0; i < 50; i++) {
      outcomes.push(write(other), ...(i >= 40 ? [write(leader)] : []))
      await sleep(20)
    }
    const ended = await Promise.all(outcomes)
    await slow
    const applied = ended.filter((outcome) => outcome === 'applied').length
    expect(new Set(ended)).toEqual(new Set(['applied', 'notApplied']))
    expect(await other.get('SELECT count(*) AS n FROM visits')).toEqual({ n: applied })
  },
)

test('a quick migration that has waited for the lock does not pause like a slow one', async () => {
  const { follower, sleep, timeOf } = await openMembers()
  const migrate = await migratorOf(follower)
  const tx = await follower.begin({ exclusive: 'the import' })
  await tx.run(insert, ['first'])
  const migrated = migrate("INSERT INTO orders (stock) SELECT '' FROM visits AS a, visits AS b")
  await sleep(1000)
  await tx.commit()
  expect(await timeOf(migrated)).toBeLessThan(passFreshMs + parkMsMax)
})

test('a write with a short timeout is not held up by a parked write of its program', async () => {
  const { follower, other, sleep } = await openMembers()
  await using _ = await follower.begin()
  const parked = other.run(insert, ['patient'])
  await sleep(5)
  await other.run(insert, ['urgent'], { timeoutMs: 60 })
  await parked
  expect(await other.get(pages)).toEqual({ pages: 'patient,urgent' })
})

test('once writes have gone ahead of an idle transaction, no write waits for it', async () => {
  const { leader, follower, other, timeOf } = await openMembers()
  await using _ = await follower.begin({ holdMs: 60_000 })
  await other.run(insert, ['ahead'], { timeoutMs: 900 })
  expect(await leader.get(pages)).toEqual({ pages: 'ahead' })
  expect(await timeOf(leader.run(insert, ['later']))).toBeLessThan(3 * roundTripMs)
})

test('a holder that writes have overtaken keeps the lock for its second commit', async () => {
  const { leader, follower, other } = await openMembers()
  const tx = await follower.begin()
  await tx.run(insert, ['holder'])
  const next = leader.transaction((one) => one.get(pages))
  // This changes the rowid of the insert, so the first commit fails.
  await other.run(insert, ['ahead'], { timeoutMs: 60 })
  await tx.commit()
  expect(await next).toEqual({ pages: 'ahead,holder' })
})

test.each([
  [500, 5],
  [3, 200_000],
])("%d writes of %d bytes do not hold up their own program's commit", async (count, bytes) => {
  const { follower, timeOf } = await openMembers()
  const tx = await follower.begin()
  await tx.get(`${insert} RETURNING id`, ['holder'])
  const burst = Array.from({ length: count }, () => follower.run(insert, ['x'.repeat(bytes)]))
  expect(await timeOf(tx.commit())).toBeLessThan(3 * roundTripMs)
  const ids = (await Promise.all(burst)).map(({ lastInsertRowid }) => lastInsertRowid)
  expect(ids).toEqual(ids.map((_, i) => i + 2))
})

test('a write in pieces keeps its place among parked writes', async () => {
  const { follower, other, sleep } = await openMembers()
  const tx = await follower.begin()
  await tx.get(`${insert} RETURNING id`, ['holder'])
  const large = "INSERT INTO visits (page) VALUES ('large' || substr(?, 1, 0))"
  const written = Promise.all([
    other.run(insert, ['before']),
    other.run(large, ['x'.repeat(3e6)]),
    other.run(insert, ['after']),
  ])
  await sleep(30)
  await tx.commit()
  await written
  expect(await other.get(pages)).toEqual({ pages: 'holder,before,large,after' })
})

test('writes keep their order when a transaction ends just after their refusal', async () => {
  const members = await openMembers()
  const { follower, other, sleep } = members
  let isOver = false
  const writing = insertInOrder(members, other, () => isOver)
  for (let holdMs = 90; holdMs < 110; holdMs++) {
    await checkOut(follower, () => sleep(holdMs))
    // A short transaction makes the leader give passes again.
    await checkOut(follower)
    await checkOut(follower)
  }
  isOver = true
  await writing
})

test('a loop of slow writes leaves most of the time to loops of transactions', async () => {
  const { leader, follower, other, sleep, now } = await openMembers()
  delayFiles('apply', (_, { commands }) =>
    commands.some(({ command }) => Buffer.from(command).includes('slow')) ? sleep(60) : null,
  )
  const endsAt = now() + 1000
  const count = async (call: () => Promise<unknown>) => {
    let calls = 0
    for (; now() < endsAt; calls++) await call()
    return calls
  }
  const [writes, ...transactions] = await Promise.all([
    count(() => other.run(insert, ['slow'])),
    count(() => checkOut(leader)),
    count(() => checkOut(follower)),
  ])
  expect(writes).toBeGreaterThan(4)
  expect(Math.min(...transactions)).toBeGreaterThan(2 * writes)
})

test('after a change of the leader, a write finds the table of the write before it', async () => {
  const { follower, other, cluster, world } = await openMembers()
  await other.run(insert, ['clears the flag'])
  const last = cluster.leader
  world.server(last as string)?.running?.host.member.replica?.handOver(() => {})
  await cluster.until(() => ![null, last].includes(cluster.leader))
  await follower.get(pages)
  const statements = ['CREATE TABLE n (x)', 'CREATE INDEX xs ON n (x)', 'INSERT INTO n VALUES (1)']
  await Promise.all(statements.map((sql) => follower.run(sql)))
  expect(await follower.get('SELECT x FROM n')).toEqual({ x: 1 })
})

test('long after a change of the leader, a write needs one entry', async () => {
  const { follower, cluster, world, sleep } = await openMembers()
  await follower.run(insert, ['clears the flag'])
  const last = cluster.leader
  world.server(last as string)?.running?.host.member.replica?.handOver(() => {})
  await sleep(500)
  const lastIndex = () => Number(cluster.status(cluster.leader as string)?.lastLogIndex)
  const before = lastIndex()
  await follower.run(insert, ['rare'])
  expect([cluster.leader === last, lastIndex() - before]).toEqual([false, 1])
})

test('transactions follow an earlier write of their program that is refused', async () => {
  const { follower, other, sleep } = await openMembers()
  for (let holdMs = 96; holdMs < 108; holdMs++) {
    for (const db of [follower, other]) await checkOut(db)
    const tx = await follower.begin()
    const calls = Promise.all([
      other.run(insert, ['write']),
      other.transaction((one) => one.run(insert, ['first'])),
      other.transaction((one) => one.run(insert, ['second'])),
    ])
    await sleep(holdMs)
    await tx.rollback()
    const ids = (await calls).map(({ lastInsertRowid }) => Number(lastInsertRowid))
    expect(ids).toEqual(ids.toSorted((a, b) => a - b))
  }
})

test('no transaction has a conflict while the leadership changes hands', async () => {
  const { all, cluster, world, random, sleep } = await openMembers()
  let isOver = false
  const loop = async (work: () => Promise<unknown>) => {
    while (!isOver) await work()
  }
  const loops = Promise.all([
    ...all.map((db) => loop(() => checkOut(db))),
    ...all.map((db) => loop(() => db.run(insert, ['plain']).then(() => sleep(10)))),
  ])
  const handOver = async () => {
    for (let change = 1; change <= 20; change++) {
      await sleep(random.between(60, 80))
      const last = cluster.leader
      world.server(last as string)?.running?.host.member.replica?.handOver(() => {})
      await cluster.until(() => ![null, last].includes(cluster.leader))
    }
    isOver = true
  }
  await Promise.all([loops, handOver()])
}, 120_000)
