/** Transactions of the ORMs whose callbacks do not await their statements, or run concurrently. */
import { AsyncResource } from 'node:async_hooks'
import { EventEmitter, once } from 'node:events'
import { beforeAll, describe, expect, test } from 'vitest'
import { kyselyDialect } from '../../src/index.ts'
import {
  addSql,
  balancesOf,
  ignore,
  open,
  surviveUnhandled,
  unchanged,
} from '../client/unawaited.ts'
import { loadLibraries, type Untyped } from '../orm-libraries.ts'
import { allSubjects, type Subject, wrapKysely } from './subjects.ts'

let libraries: Untyped

beforeAll(async () => {
  libraries = await loadLibraries()
}, 900_000)

const withCallbacks = Object.entries(allSubjects).filter(([name]) => !name.includes('commit()'))

describe.each(withCallbacks)('with %s', (name, openSubject) => {
  async function transact(work: (tx: Subject) => Promise<unknown>) {
    const db = open()
    const subject = await openSubject(libraries, db, {})
    const error = await subject.transaction(work).then(ignore, (thrown: unknown) => thrown)
    return { hasFailed: error !== undefined, balances: await balancesOf(db) }
  }

  const transfer = async (tx: Subject, amount: number): Promise<void> => {
    await tx.all(addSql(2, amount))
    await tx.all(addSql(1, -amount))
  }
  const whole = { hasFailed: false, balances: [70, 130] }
  const nothing = { hasFailed: true, balances: unchanged }

  test('a callback that awaits everything commits', async () => {
    expect(await transact((tx) => tx.transaction((own) => transfer(own, 30)))).toEqual(whole)
  })

  test('an unawaited failure before an awaited statement fails the transaction', async () => {
    surviveUnhandled()
    const outcome = await transact(async (tx) => {
      void tx.all(addSql(1, -300))
      await tx.all(addSql(2, 300))
    })
    expect(outcome).toEqual(nothing)
  })

  test('a failure that has a handler undoes only its statement', async () => {
    const outcome = await transact(async (tx) => {
      void tx.all(addSql(1, -300)).catch(ignore)
      // With any driver, Prisma drops a raw query that begins in the same tick as a failing one.
      await tx.all('SELECT 1')
      await transfer(tx, 30)
    })
    expect(outcome).toEqual(whole)
  })

  test('a callback can catch a failure after Node has reported it as unhandled', async () => {
    surviveUnhandled()
    const outcome = await transact(async (tx) => {
      const reported = once(process, 'unhandledRejection')
      const failing = tx.all(addSql(1, -300))
      await reported
      await transfer(tx, 30)
      await failing.catch(ignore)
    })
    expect(outcome).toEqual(whole)
  })

  // Prisma refuses later statements only after the commit, and without a call to its adapter.
  if (name === 'Prisma') return

  test('awaited work beside a nested transaction commits', async () => {
    const outcome = await transact(async (tx) => {
      const short = () => tx.transaction((own) => own.all('SELECT 1'))
      const long = (own: Subject) => transfer(own, 5).then(() => transfer(own, 10))
      await Promise.all([short(), long(tx)])
      // With any driver, TypeORM confuses the savepoints of concurrent nested transactions.
      await Promise.all([short(), name.startsWith('TypeORM') ? long(tx) : tx.transaction(long)])
    })
    expect(outcome).toEqual(whole)
  })

  test('the commit waits for a function that the callback has not awaited', async () => {
    surviveUnhandled()
    const { hasFailed, balances } = await transact(async (tx) => void transfer(tx, 30))
    expect({ hasFailed, balances }).toEqual(whole)
  })

  test('a nested transaction waits for such a function too', async () => {
    surviveUnhandled()
    const nested = (tx: Subject) => tx.transaction(async (own) => void transfer(own, 30))
    expect(await transact(nested)).toEqual(whole)
  })

  test('a failure in such a function fails the transaction', async () => {
    surviveUnhandled()
    expect(await transact(async (tx) => void transfer(tx, 300))).toEqual(nothing)
  })
})

test('a statement that Kysely refuses during a commit fails no other transaction', async () => {
  surviveUnhandled()
  const { Kysely, DummyDriver, CompiledQuery } = libraries.latestKysely
  const db = open()
  const dialect = kyselyDialect(db, libraries.latestKysely)
  const stalled = Object.assign(new DummyDriver(), { commitTransaction: () => new Promise(ignore) })
  const neighbour = new Kysely({ dialect: { ...dialect, createDriver: () => stalled } })
  const late = await new Promise<Untyped>((resolve) => neighbour.transaction().execute(resolve))
  const driver = dialect.createDriver()
  const commitTransaction = (connection: object) => {
    void late.executeQuery(CompiledQuery.raw('SELECT 1'))
    return driver.commitTransaction(connection)
  }
  const createDriver = () => ({ ...driver, commitTransaction })
  const reported = once(process, 'unhandledRejection')
  const orm = wrapKysely(new Kysely({ dialect: { ...dialect, createDriver } }))
  await orm.transaction((tx) => tx.all(addSql(2, 30)))
  expect((await reported)[0].message).toContain('already committing')
  expect(await balancesOf(db)).toEqual([100, 130])
})

test('a loop of statements that waits for the commit is refused, and does not hang', async () => {
  const db = open()
  const committed = db.transaction(async (tx) => {
    await tx.run('UPDATE accounts SET balance = 0')
    const poll = async () => {
      for (;;) await tx.get('SELECT 1')
    }
    poll().catch(() => {})
  })
  await expect(committed).rejects.toMatchObject({ code: 'REFUSED', outcome: 'notApplied' })
  expect((await db.table('SELECT balance FROM accounts')).rows.flat()).toEqual(unchanged)
})

test('Sequelize refuses the commit if a rollback has undone a concurrent write', async () => {
  const db = open()
  const orm = await allSubjects.Sequelize(libraries, db, {})
  const add = (tx: Subject, amount: number) => tx.transaction((own) => own.all(addSql(1, amount)))
  const together = (...amounts: number[]) =>
    orm.transaction((tx) => Promise.allSettled(amounts.map((amount) => add(tx, amount))))
  await expect(together(1, -300)).rejects.toThrow('await each nested transaction')
  await expect(together(-300, 1)).rejects.toThrow('await each nested transaction')
  await together(1, 2)
  await orm.transaction(async (tx) => {
    await add(tx, 4)
    // A callback can also nest through the outer transaction.
    await tx.transaction(() => add(tx, 8).then(() => add(tx, -300))).catch(ignore)
  })
  expect(await balancesOf(db)).toEqual([107, 100])
})

const withNestedChecks = ['Drizzle', 'Knex', 'Sequelize', 'TypeORM 1'] as const

describe.each(withNestedChecks)('a nested rollback of %s', (name) => {
  const fail = () => Promise.reject(new Error('on purpose'))

  async function transact(work: (tx: Subject) => Promise<unknown>) {
    const db = open()
    const orm = await allSubjects[name](libraries, db, {})
    const isRefused = await orm.transaction(work).then(
      () => false,
      ({ message, cause }) => `${message} ${cause}`.includes('await each nested transaction'),
    )
    return [isRefused, ...(await balancesOf(db))]
  }

  test('that has undone a write of the outer transaction fails the commit', async () => {
    const outcome = await transact(async (tx) => {
      const events = new EventEmitter()
      const write = once(events, 'nested').then(() => tx.all(addSql(1, 1)))
      await tx.transaction(() => (events.emit('nested') ? write.then(fail) : write)).catch(ignore)
    })
    expect(outcome).toEqual([true, ...unchanged])
  })

  test('keeps a write that has begun before it', async () => {
    const nested = (tx: Subject) => tx.transaction((own) => own.all(addSql(2, 1)).then(fail))
    const outcome = await transact((tx) =>
      Promise.allSettled([tx.all(addSql(1, 1)), tx.all('SELECT 1').then(() => nested(tx))]),
    )
    expect(outcome).toEqual([false, 101, 100])
  })

  test('undoes the writes of its callback on the outer object, beside a query', async () => {
    const outcome = await transact(async (tx) => {
      const events = new EventEmitter()
      const query = once(events, 'written').then(() => tx.all('SELECT 1'))
      const nested = tx.transaction(async () => {
        await tx.all(addSql(2, 1))
        events.emit('written')
        await query.then(fail)
      })
      await nested.catch(() => tx.all(addSql(1, 1)))
    })
    expect(outcome).toEqual([false, 101, 100])
  })

  // TypeORM's nested callback has the outer manager, so such a write may be its own.
  if (name !== 'TypeORM 1') {
    test('keeps a later write to which a shared queue has given its context', async () => {
      const outcome = await transact(async (tx) => {
        const queue = new EventEmitter()
        let write: Promise<unknown> | undefined
        const nested = tx.transaction((own) => {
          write = once(queue, 'task').then(() => tx.all(addSql(1, 1)))
          return own.all(addSql(2, 1)).then(fail)
        })
        await nested.catch(() => queue.emit('task'))
        await write
      })
      expect(outcome).toEqual([false, 101, 100])
    })
  }

  // Drizzle and Knex run nested transactions one after the other.
  if (name === 'Drizzle' || name === 'Knex') {
    test('undoes a write that a shared queue has sent to its own object', async () => {
      const outcome = await transact(async (tx) => {
        const queue = new EventEmitter()
        const write = once(queue, 'task').then(([own]) => own.all(addSql(2, 1)))
        const nested = tx.transaction((own) => (queue.emit('task', own) ? write.then(fail) : write))
        await nested.catch(() => tx.all(addSql(1, 1)))
      })
      expect(outcome).toEqual([false, 101, 100])
    })
    return
  }

  test('never silently undoes an overlapping transaction', async () => {
    const outcome = await transact(async (tx) => {
      const events = new EventEmitter()
      const second = once(events, 'written').then(() =>
        tx.transaction(() => (events.emit('begun') ? first.then(fail) : first)),
      )
      const first: Promise<unknown> = tx.transaction(async (own) => {
        await own.all(addSql(1, 1))
        events.emit('written')
        await once(events, 'begun')
      })
      await second.catch(ignore)
    })
    expect(outcome).toEqual(name === 'Sequelize' ? [false, 101, 100] : [true, ...unchanged])
  })
})

test('a savepoint of Knex without a callback can undo any write since its start', async () => {
  const db = open()
  await allSubjects.Knex(libraries, db).transaction(async (tx) => {
    await tx.all(addSql(1, 1))
    const nested = await tx.orm.transaction()
    await tx.all(addSql(2, 1))
    await nested.rollback()
  })
  expect(await balancesOf(db)).toEqual([101, 100])
})

test('concurrent nested transactions of Sequelize commit only the right writes', async () => {
  const db = open()
  const orm = await allSubjects.Sequelize(libraries, db, {})
  // The steps of a callback: it reads, writes or fails.
  const callbacks = ['r', 'rf', 'w', 'wf', 'rrrrw', 'rrrrf', 'rrrrwf']
  const nest = (tx: Subject, steps: string, id: number) =>
    tx.transaction(async (own) => {
      for (const step of steps) {
        if (step === 'f') throw new Error('on purpose')
        await own.all(step === 'w' ? addSql(id, 1) : 'SELECT 1')
      }
    })
  const refused: string[] = []
  for (const pair of callbacks.flatMap((first) => callbacks.map((second) => [first, second]))) {
    await db.run('UPDATE accounts SET balance = 0')
    let expected = pair.map((steps) => Number(steps.endsWith('w')))
    await orm
      .transaction((tx) => Promise.allSettled(pair.map((steps, i) => nest(tx, steps, i + 1))))
      .catch(() => {
        refused.push(pair.join())
        expected = [0, 0]
      })
    expect(await balancesOf(db), pair.join()).toEqual(expected)
  }
  expect(refused.filter((pair) => !pair.includes('w') || !pair.includes('f'))).toEqual([])
  for (const pair of ['wf,r', 'r,wf', 'rf,rrrrw']) expect(refused).not.toContain(pair)
})

test("TypeORM's refusal of a late write names a remedy for a shared queue", async () => {
  const db = open()
  const orm = await allSubjects['TypeORM 1'](libraries, db, {})
  const transact = (bind: (task: () => Promise<unknown>) => () => Promise<unknown>) =>
    orm.transaction(async (tx) => {
      const queue = new EventEmitter()
      const task = bind(() => tx.all(addSql(1, 1)))
      let write: Promise<unknown> | undefined
      const nested = tx.transaction(async () => {
        write = once(queue, 'task').then(task)
        throw new Error('declined')
      })
      await nested.catch(() => queue.emit('task'))
      await write
    })
  await expect(transact((task) => task)).rejects.toThrow('AsyncResource.bind')
  await transact((task) => AsyncResource.bind(task))
  expect(await balancesOf(db)).toEqual([101, 100])
})
