/** Transactions of the database and of Drizzle whose callbacks do not await their statements. */
import { tracingChannel } from 'node:diagnostics_channel'
import { inspect, types } from 'node:util'
import { eq, sql } from 'drizzle-orm'
import { integer, sqliteTable, text } from 'drizzle-orm/sqlite-core'
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { drizzle } from '../../src/drizzle.ts'
import type { Database } from '../../src/index.ts'
import type { Untyped } from '../orm-libraries.ts'
import { requireDriver } from '../transactions/simulated.ts'
import { addSql, balancesOf, ignore, open, surviveUnhandled, unchanged } from './unawaited.ts'

beforeEach(requireDriver)

const accounts = sqliteTable('accounts', {
  id: integer().primaryKey(),
  balance: integer(),
  note: text(),
})

/** The statements of a program that was written for a synchronous driver. */
interface Calls {
  add(id: number, amount: number): Untyped
  find(id: number): Untyped
  list(): Untyped
  set(id: number, values: { balance?: unknown; note?: unknown }): Untyped
}

type Program = (calls: Calls) => unknown

const ofDatabase = (tx: Untyped): Calls => ({
  add: (id, amount) => tx.run(addSql(id, amount)),
  find: (id) => tx.get('SELECT * FROM accounts WHERE id = ?', [id]),
  list: () => tx.all('SELECT * FROM accounts'),
  set: (id, { balance = null, note = null }) =>
    tx.run('UPDATE accounts SET balance = ?, note = ? WHERE id = ?', [balance, note, id]),
})

const ofDrizzle = (tx: Untyped): Calls => {
  const set = (id: number, values: object) =>
    tx.update(accounts).set(values).where(eq(accounts.id, id)).run()
  return {
    add: (id, amount) => set(id, { balance: sql`balance + ${amount}` }),
    find: (id) => tx.select().from(accounts).where(eq(accounts.id, id)).get(),
    list: () => tx.select().from(accounts).all(),
    set: (id, values) => set(id, { note: null, ...values }),
  }
}

const drizzleOn = (db: Database): Untyped => drizzle(db, {}, { nativeValues: true })

const runners: Record<string, (db: Database, program: Program) => Promise<unknown>> = {
  'db.transaction': (db, program) => db.transaction((tx) => program(ofDatabase(tx))),
  Drizzle: (db, program) => drizzleOn(db).transaction((tx: Untyped) => program(ofDrizzle(tx))),
  'a nested transaction of Drizzle': (db, program) =>
    drizzleOn(db).transaction((tx: Untyped) => {
      tx.transaction((nested: Untyped) => program(ofDrizzle(nested)))
    }),
}

const rightPrograms: Record<string, Program> = {
  'awaits nothing': ({ add }) => void [add(1, -30), add(2, 30)],
  'leaves a function behind': ({ add }) => {
    const transfer = async () => {
      for (let i = 0; i < 3; i++) await add(1, -10).then(() => add(2, 10))
    }
    transfer().catch(ignore)
  },
  'returns its last statement': ({ add }) => [add(1, -30), add(2, 30)][1],
  'is async, but awaits nothing': async ({ add }) => void [add(1, -30), add(2, 30)],
  'awaits a query later': async ({ add, find }) => {
    const [missing, row] = [find(8), find(1)]
    await add(1, -30)
    if (!(await missing)) await row.then(() => add(2, 30))
  },
  'passes its statements to Promise.all': ({ add, find, list }) =>
    Promise.all([find(8), add(1, -30), list(), add(2, 30)]),
  'returns a query as its last statement': ({ add, find }) => [add(1, -30), add(2, 30), find(8)][2],
  'returns queries from async functions': async ({ add, find }) => {
    await Promise.all([1, 8].map(async (id) => find(id)))
    await Promise.all([add(1, -30), add(2, 30)])
    return find(8)
  },
}

const wrongPrograms: Record<string, Program> = {
  'tests for a row that exists': ({ add, find }) => void (find(1) && add(2, 30)),
  'awaits its write, but not its check': async ({ add, find }) => {
    if (find(9)) await add(2, 30)
  },
  'tests a list': async ({ add, list }) => {
    if (!Array.isArray(list())) await add(2, 30)
  },
  'returns its check after a write': ({ add, find }) => [find(9), add(2, 30)][0],
  'returns its check after an awaited write': async ({ add, find }) => {
    const row = find(9)
    if (row) await add(2, 30)
    return row
  },
  'returns its check in an object': async ({ add, find }) => {
    const row = find(9)
    return { row, result: row && (await add(2, 30)) }
  },
  'counts rows, and awaits them later': async ({ add, list }) => {
    const rows = list()
    if (!rows.length) await add(2, 30)
    await rows
  },
  'tests a column, and awaits the row next': async ({ add, find }) => {
    const row = find(1)
    if (row.balance < 500) throw new Error('the balance is too low')
    await add((await row).id, 30)
  },
  'binds JSON, and awaits its statement later': async ({ find, set }) => {
    const row = find(1)
    await set(2, { balance: 1, note: JSON.stringify(row) })
    await row
  },
  'binds undefined': ({ find, set }) => void set(2, { balance: find(1).balance }),
  'binds NaN': ({ find, set }) => void set(2, { balance: find(1).balance + 1 }),
  'binds a text': ({ find, set }) => void set(2, { note: `from ${find(1)}` }),
  'binds JSON': ({ list, set }) => void set(2, { note: JSON.stringify(list()) }),
  'binds a count': ({ list, set }) => set(2, { balance: list().length }),
  'spreads a row': ({ find, set }) => void set(2, { ...find(1) }),
  'lists the values of a row': ({ find, set }) =>
    void set(2, { note: Object.values(find(1)).join() }),
  'awaits only the write': async ({ find, set }) => await set(2, { balance: find(1).balance }),
  'binds a rowid, and returns its statement': ({ add, set }) => {
    const result = add(1, 1)
    set(2, { balance: result.lastInsertRowid })
    return result
  },
  'binds JSON, and returns its statement': ({ find, set }) => {
    const row = find(1)
    set(2, { note: JSON.stringify(row) })
    return row
  },
  'branches on a column': ({ add, find }) => void (find(1).balance > 50 || add(2, 30)),
  'branches on a counter': ({ add }) => void (add(9, -30).changes === 0 || add(2, 30)),
  'writes if a row exists': ({ add, find }) => void (find(9) && add(2, 30)),
  'branches on a column, and returns its statement': ({ add, find }) => {
    const row = find(1)
    if (!(row.balance > 50)) add(2, 30)
    return row
  },
  'binds a column, and awaits its statement later': async ({ find, set }) => {
    const row = find(1)
    await set(2, { balance: row.balance })
    await row
  },
}

const failingPrograms: Record<string, Program> = {
  last: ({ add }) => void [add(2, 300), add(1, -300)],
  'first, before one that is returned': ({ add }) => [add(1, -300), add(2, 300)][1],
}

describe.each(Object.entries(runners))('in %s', (_name, run) => {
  test.each(Object.entries(rightPrograms))('a callback that %s works', async (_, program) => {
    const db = open()
    await run(db, program)
    expect(await balancesOf(db)).toEqual([70, 130])
  })

  test.each(Object.entries(wrongPrograms))('a callback that %s is refused', async (_, program) => {
    const db = open()
    await expect(run(db, program)).rejects.toThrow(/await each|Failed query|a value is NaN/)
    expect(await balancesOf(db)).toEqual(unchanged)
  })

  test.each(Object.entries(failingPrograms))('a statement fails %s', async (_, program) => {
    const db = open()
    const error: Untyped = await run(db, program).catch((thrown) => thrown)
    expect((error?.cause ?? error)?.code).toBe('SQLITE_CONSTRAINT_CHECK')
    expect(await balancesOf(db)).toEqual(unchanged)
  })

  test('a callback that only reads can leave a query unused', async () => {
    await run(open(), async ({ find, list }) => {
      const [account, others] = [find(9), list()]
      return (await account) && (await others)
    })
  })

  test('the error names the query, and its remedy works', async () => {
    const db = open()
    const program =
      (awaits: boolean): Program =>
      async ({ add, find }) => {
        const before = find(2)
        await add(2, 30)
        return awaits ? await before : before
      }
    await expect(run(db, program(false))).rejects.toThrow(/statement 1 \(select .*accounts.*\?\)/i)
    await run(db, program(true))
    expect(await balancesOf(db)).toEqual([100, 130])
  })

  test('a callback that binds a promise changes nothing', async () => {
    const db = open()
    const binding = run(db, ({ add, find, set }) => void [add(1, 1), set(2, { note: find(1) })])
    await expect(binding).rejects.toThrow()
    expect(await balancesOf(db)).toEqual(unchanged)
  })

  test('a callback can await its statements late, and a library can probe them', async () => {
    const db = open()
    await run(db, async ({ add, find }) => {
      const [missing, failing] = [find(9), add(1, -300)]
      expect(missing.subscribe).toBeUndefined()
      expect(missing).toBeInstanceOf(Promise)
      await add(2, 30)
      expect(await missing).toBeUndefined()
      await failing.catch(ignore)
    })
    expect(await balancesOf(db)).toEqual([100, 130])
  })

  test('a statement returns a native promise, which Node can trace and print', async () => {
    const db = open()
    const channel = tracingChannel('statements')
    channel.start.subscribe(ignore)
    onTestFinished(() => void channel.start.unsubscribe(ignore))
    await run(db, async ({ add }) => {
      const failing = channel.tracePromise(() => add(1, -300)) as unknown
      await expect(failing).rejects.toThrow()
      const adding = add(2, 30)
      expect([types.isPromise(adding), inspect(adding)]).toEqual([
        true,
        expect.stringMatching(/^Promise/),
      ])
      await Promise.prototype.then.call(adding, ignore)
    })
    expect(await balancesOf(db)).toEqual([100, 130])
  })
})

test('the commit of db.begin fails after an unawaited failure, or a mistaken promise', async () => {
  const db = open()
  for (const program of [
    failingPrograms.last,
    wrongPrograms['binds undefined'],
    wrongPrograms['writes if a row exists'],
  ]) {
    const tx = await db.begin()
    program?.(ofDatabase(tx))
    await expect(tx.commit()).rejects.toMatchObject({ outcome: 'notApplied' })
  }
  const tx = await db.begin()
  await Promise.all([tx.run(addSql(1, -30)), tx.run(addSql(2, 30)), tx.commit()])
  expect(await balancesOf(db)).toEqual([70, 130])
})

test('a write needs no await, even if it returns rows', async () => {
  const db = open()
  await db.transaction((tx) => {
    void tx.all(`${addSql(1, -30)} RETURNING id`)
    void tx.batch([{ sql: addSql(2, 20) }])
    void tx.exec(addSql(2, 10))
  })
  expect(await balancesOf(db)).toEqual([70, 130])
})

test('the answer of a nested transaction of Drizzle must be awaited', async () => {
  const db = open()
  const checked = drizzleOn(db).transaction(async (tx: Untyped) => {
    if (tx.transaction(async () => false)) await ofDrizzle(tx).add(2, 30)
  })
  await expect(checked).rejects.toMatchObject({ code: 'REFUSED' })
  expect(await balancesOf(db)).toEqual(unchanged)
})

test('a raw query of Drizzle that has never run fails the transaction', async () => {
  const db = open()
  const half = drizzleOn(db).transaction((tx: Untyped) => {
    ofDrizzle(tx).add(1, -30)
    tx.run(addSql(2, 30))
  })
  await expect(half).rejects.toThrow('has not awaited a query')
  const none = drizzleOn(db).transaction((tx: Untyped) => void tx.run(addSql(2, 30)))
  await expect(none).rejects.toThrow('has not awaited a query')
  await drizzleOn(db).transaction((tx: Untyped) => tx.run(addSql(2, 1)))
  expect(await balancesOf(db)).toEqual([100, 101])
})

test("Drizzle's findFirst must be awaited", async () => {
  const db = open()
  const orm = drizzle(db, { schema: { accounts } })
  const payIfFound = (find: (query: Untyped) => Untyped) =>
    orm.transaction(async (tx) => {
      const [found] = await find(tx.query.accounts.findFirst({ where: eq(accounts.id, 9) }))
      await ofDrizzle(tx).add(found ? 1 : 2, 30)
    })
  await expect(payIfFound((query) => [query])).rejects.toThrow('has not awaited a query')
  await payIfFound(async (query) => [await query])
  await payIfFound(async (query) => [await query.prepare().execute()])
  expect(await balancesOf(db)).toEqual([100, 160])
})

test.each<[string, (tx: Untyped) => unknown]>([
  ['a started query', (tx) => void ofDrizzle(tx).find(9)],
  ['a lazy query', (tx) => void tx.get('SELECT 1')],
])(
  '%s that a nested callback leaves unused fails only a transaction that writes',
  async (_, read) => {
    const db = open()
    const transact = (writes: boolean) =>
      drizzleOn(db).transaction(async (tx: Untyped) => {
        await tx.transaction(async (nested: Untyped) => read(nested))
        if (writes) await ofDrizzle(tx).add(2, 30)
      })
    await transact(false)
    await expect(transact(true)).rejects.toThrow('await each')
    expect(await balancesOf(db)).toEqual(unchanged)
  },
)

test('synchronous nested transactions of Drizzle keep their place among statements', async () => {
  const db = open()
  await drizzleOn(db).transaction((tx: Untyped) => {
    const append = (own: Untyped, digit: number) =>
      own.update(accounts).set({ balance: sql`balance * 10 + ${digit}` })
    tx.transaction((nested: Untyped) => void append(nested, 1).run())
    append(tx, 2).run()
    tx.transaction(() => void append(tx, 3).run())
    append(tx, 4).run()
    return append(tx, 5)
  })
  expect(await balancesOf(db)).toEqual([10_012_345, 10_012_345])
})

test('a callback of Drizzle that awaits must not leave a raw query unused', async () => {
  const db = open()
  const read = 'SELECT balance FROM accounts'
  const transact = (build: (tx: Untyped) => unknown) =>
    drizzleOn(db).transaction(async (tx: Untyped) => {
      build(tx)
      await ofDrizzle(tx).add(2, 30)
    })
  for (const build of [
    (tx: Untyped) => tx.get(read),
    (tx: Untyped) => tx.all(`${addSql(1, -30)} RETURNING id`),
  ])
    await expect(transact(build)).rejects.toThrow('has not awaited a query')
  expect(await balancesOf(db)).toEqual(unchanged)
})

describe('a nested callback of Drizzle that waits for a later statement of the outer one', () => {
  async function transact(amount: number, finish: (nested: Untyped) => unknown) {
    const db = open()
    const error = await drizzleOn(db)
      .transaction((tx: Untyped) => {
        const nested = tx.transaction((own: Untyped) =>
          later.then(() => ofDrizzle(own).add(1, amount)),
        )
        const later = ofDrizzle(tx).add(2, 30)
        return finish(nested)
      })
      .then(ignore, ({ code }: Untyped) => code)
    return [error, ...(await balancesOf(db))]
  }

  test('commits', async () => {
    expect(await transact(-30, (nested) => nested.then(() => 1))).toEqual([undefined, 70, 130])
    expect(await transact(-30, (nested) => nested)).toEqual([undefined, 70, 130])
  })

  test('never undoes that statement silently', async () => {
    expect(await transact(-300, (nested) => nested.catch(ignore))).toEqual([undefined, 100, 130])
    expect(await transact(-300, (nested) => void nested.catch(ignore))).toEqual([
      'REFUSED',
      ...unchanged,
    ])
  })
})

test.each(['has no listener', 'removes its listener'])(
  'a transaction hides no unhandled rejection from a program that %s',
  async (name) => {
    surviveUnhandled()
    const own = new Error('on purpose')
    const crashed = new Promise((resolve) => process.setUncaughtExceptionCaptureCallback(resolve))
    onTestFinished(() => process.setUncaughtExceptionCaptureCallback(null))
    if (name === 'has no listener') process.off('unhandledRejection', ignore)
    await open().transaction(async (tx) => {
      await tx.run(addSql(1, -300)).catch(ignore)
      process.off('unhandledRejection', ignore)
      void Promise.reject(own)
      expect(await crashed).toBe(own)
    })
    process.on('unhandledRejection', ignore)
  },
)

test('a failure in a function that the callback has not awaited fails the commit', async () => {
  surviveUnhandled()
  const db = open()
  const transfer = async ({ add }: Calls) => [await add(2, 300), await add(1, -300)]
  await expect(db.transaction((tx) => void transfer(ofDatabase(tx)))).rejects.toThrow('CHECK')
  expect(await balancesOf(db)).toEqual(unchanged)
})
