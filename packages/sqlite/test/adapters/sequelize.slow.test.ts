/** Sequelize 6 on a database: values, transactions, schema changes and errors. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { KontikiError } from 'kontiki'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { type AdapterSettings, type Database, sequelizeConfig } from '../../src/index.ts'
import { Copy } from '../copy.ts'
import { migratedShop, openInstances, raisePrice, shop, wholeShop } from '../instances.ts'
import { loadLibraries, type Untyped } from '../orm-libraries.ts'

let libraries: Untyped
let Sequelize: Untyped

beforeAll(async () => {
  libraries = await loadLibraries()
  Sequelize = libraries.Sequelize
}, 900_000)

const failure = new Error('on purpose')

function open(db: Database, settings?: AdapterSettings): Untyped {
  const config = sequelizeConfig(db, Sequelize, settings)
  const sequelize = new Sequelize({ ...config, logging: false, define: { timestamps: false } })
  onTestFinished(() => sequelize.close())
  return { sequelize, migrate: config.migrate }
}

function defineBlog(sequelize: Untyped, moreColumns = {}): Untyped {
  const { STRING, DATE, BOOLEAN, BLOB, BIGINT } = Sequelize
  const name = { type: STRING, unique: true }
  const data = Sequelize.JSON
  const columns = { name, born: DATE, isAdmin: BOOLEAN, photo: BLOB, data, large: BIGINT }
  const User = sequelize.define('person', { ...columns, ...moreColumns })
  const Post = sequelize.define('note', { title: STRING }, { indexes: [{ fields: ['title'] }] })
  User.hasMany(Post, { onDelete: 'CASCADE' })
  const names = async () => (await User.findAll({ order: ['id'] })).map((one: Untyped) => one.name)
  return { sequelize, User, Post, names }
}

async function openBlog(db = new Copy().db): Promise<Untyped> {
  const blog = defineBlog(open(db).sequelize)
  await blog.sequelize.sync()
  return blog
}

/** Runs Umzug with migrations that receive the query interface. */
function runUmzug(orm: Untyped, ...steps: ((queries: Untyped) => unknown)[]): Promise<unknown[]> {
  const { sequelize, migrate } = orm
  const umzug = new libraries.Umzug({
    migrations: steps.map((step, i) => ({
      name: `${i}`,
      up: () => step(sequelize.getQueryInterface()),
    })),
    storage: new libraries.SequelizeStorage({ sequelize }),
  })
  return migrate(() => umzug.up())
}

const multiplication = 'UPDATE prices SET amount = amount * 100'
const multiply = ({ sequelize }: Untyped) => sequelize.query(multiplication)

test('stores values and relations, and returns ids and counts', async () => {
  const { User, Post } = await openBlog()
  const values = {
    name: 'Ada',
    born: new Date(1e12),
    isAdmin: true,
    photo: Buffer.of(0, 255),
    data: { tags: ['a; b'] },
    large: 2n ** 60n + 1n,
  }
  await User.create({ ...values, notes: [{ title: 't' }] }, { include: Post })
  const notes = [{ id: 1, title: 't', personId: 1 }]
  expect((await User.findOne({ include: Post })).toJSON()).toEqual({ ...values, id: 1, notes })
  const created = await User.bulkCreate([{ name: 'b' }, { name: 'c' }])
  expect(created.map(({ id }: Untyped) => id)).toEqual([2, 3])
  expect(await User.update({ isAdmin: false }, { where: { id: [2, 3] } })).toEqual([2])
  expect(await User.findOrCreate({ where: { name: 'd' } })).toMatchObject([{ id: 4 }, true])
  expect(await User.destroy({ where: { id: 1 } })).toBe(1)
  expect(await Post.count()).toBe(0)
  await User.truncate({ restartIdentity: true })
  expect(await User.count()).toBe(0)
})

test('an insert gives each instance its own id, or none', async () => {
  const { sequelize, User } = await openBlog()
  const named = (names: string) => [...names].map((name) => ({ name }))
  await sequelize.transaction(async (transaction: Untyped) => {
    const bulk = (rows: object[], options = {}) =>
      User.bulkCreate(rows, { ...options, transaction })
    const upsert = async (name: string) => [(await User.upsert({ name }, { transaction }))[0]]
    const ignoring = { ignoreDuplicates: true }
    for (const [write, hasIds] of [
      [() => bulk(named('abc')), true],
      [() => bulk(named('daeb'), { updateOnDuplicate: ['isAdmin'] }), true],
      [() => bulk(named('fg'), ignoring), true],
      [() => bulk(named('ahi'), ignoring), false],
      [() => bulk([{ name: 'j' }, { name: 'k', id: 100 }, { name: 'l' }]), true],
      [() => upsert('m'), true],
      [() => upsert('a'), true],
      [async () => [await User.create({ name: 'b' }, { ...ignoring, transaction })], false],
    ] as const) {
      for (const { name, id } of await write()) {
        const row = await User.findOne({ where: { name }, transaction })
        expect([name, id]).toEqual([name, hasIds ? row.id : null])
      }
    }
  })
})

test('an upsert gives an instance the key of the row that it has updated', async () => {
  const id = { type: Sequelize.UUID, primaryKey: true, defaultValue: Sequelize.UUIDV4 }
  const { sequelize, User } = defineBlog(open(new Copy().db).sequelize, { id })
  await sequelize.sync()
  const updating = { updateOnDuplicate: ['isAdmin'] }
  const users = [await User.create({ name: 'a' })]
  for (const name of 'ab') users.push((await User.upsert({ name }))[0])
  users.push(...(await User.bulkCreate([{ name: 'c' }, { name: 'a' }], updating)))
  for (const { name, id } of users) expect(id).toBe((await User.findOne({ where: { name } })).id)
  const withoutHooks = (more = {}) =>
    User.bulkCreate([{ name: 'a' }], { ...updating, hooks: false, ...more })
  await expect(withoutHooks()).rejects.toThrow('returning: false')
  await withoutHooks({ returning: false })
})

test('a bulk upsert whose keys exceed the size of a result names the remedy', async () => {
  const { sequelize } = open(new Copy().db)
  const Item = sequelize.define('item', {
    id: { type: Sequelize.TEXT, primaryKey: true },
    name: { type: Sequelize.STRING, unique: true },
    price: Sequelize.INTEGER,
  })
  await sequelize.sync()
  const items = Array.from({ length: 3000 }, (_, i) => ({ id: `${i}`.padEnd(200), name: `${i}` }))
  const upsert = (rows: object[]) => Item.bulkCreate(rows, { updateOnDuplicate: ['price'] })
  await expect(upsert(items)).rejects.toThrow(/TOO_LARGE.*insert fewer rows at a time/)
  expect(await Item.count()).toBe(0)
  await upsert(items.slice(0, 2000))
  await upsert(items.slice(2000))
  expect(await Item.count()).toBe(3000)
  // The remedy for another write stays as it is.
  const update = sequelize.query('UPDATE items SET price = 1 RETURNING id, id || id')
  await expect(update).rejects.toThrow('return fewer columns')
})

test('an upsert corrects each column of a composite key', async () => {
  const { sequelize } = open(new Copy().db)
  const Seat = sequelize.define('seat', {
    hall: { type: Sequelize.STRING, primaryKey: true, unique: 'guest' },
    code: { type: Sequelize.UUID, primaryKey: true, defaultValue: Sequelize.UUIDV4, field: 'c' },
    at: { type: Sequelize.DATE, primaryKey: true },
    guest: { type: Sequelize.STRING, unique: 'guest' },
    note: Sequelize.STRING,
  })
  await sequelize.sync()
  const seat = (guest: string, at: number) => ({ hall: 'h', guest, at: new Date(at), note: '' })
  const seats = [await Seat.create(seat('a', 1))]
  seats.push((await Seat.upsert(seat('a', 1), { conflictFields: ['hall', 'guest'] }))[0])
  const updating = { updateOnDuplicate: ['note'] }
  seats.push(...(await Seat.bulkCreate([seat('b', 2), seat('a', 3)], updating)))
  for (const one of seats) {
    const row = await Seat.findOne({ where: { guest: one.guest } })
    expect(one.where()).toEqual(row.where())
  }
})

test('an insert that can ignore a parent stores no child without one', async () => {
  const { User, Post, names } = await openBlog()
  const options = { include: [Post], ignoreDuplicates: true }
  const user = (name: string, more = {}) => ({ name, notes: [{ title: name }], ...more })
  await User.create({ name: 'a' })
  for (const write of [
    () => User.bulkCreate([{ name: 'a' }, user('b')], options),
    () => User.bulkCreate([{ name: 'a' }, user('b')], { ...options, hooks: false }),
    () => User.create(user('a'), options),
  ])
    await expect(write()).rejects.toThrow('ignoreDuplicates with include')
  expect(await names()).toEqual(['a'])
  await User.bulkCreate([user('a', { id: 1 }), user('b', { id: 5 })], options)
  const updating = { include: [Post], updateOnDuplicate: ['isAdmin'] }
  await User.bulkCreate([user('b', { id: 9 }), user('c', { id: 7 })], updating)
  const posts = await Post.findAll({ order: ['id'] })
  expect(posts.map((post: Untyped) => post.personId)).toEqual([1, 5, 5, 7])
})

test('the query interface inserts without a model', async () => {
  const { sequelize, names } = await openBlog()
  const queries = sequelize.getQueryInterface()
  await queries.bulkInsert('people', [{ name: 'a' }], {}, null)
  for (const name of 'ab')
    await queries.insert(null, 'people', { name }, { ignoreDuplicates: true })
  expect(await names()).toEqual(['a', 'b'])
})

test('a query runs all of its SQL, or is refused', async () => {
  const { sequelize, names } = await openBlog()
  const insert = (name: string) => `INSERT INTO people (name) VALUES ('${name}');`
  await expect(sequelize.query(insert('a') + insert('b'))).rejects.toThrow('several statements')
  await sequelize.query(`${insert('c;d')}; -- Done`)
  await sequelize.query(`-- A comment\n${insert('e')}`)
  await sequelize.query('-- Only a comment')
  await sequelize.query(
    `CREATE TRIGGER two AFTER INSERT ON notes BEGIN ${insert('f')} SELECT 1; END`,
  )
  expect(await names()).toEqual(['c;d', 'e'])
})

test('afterCommit runs only after the outermost transaction has committed', async () => {
  const { db } = new Copy()
  const { sequelize, User } = defineBlog(open(db, { holdMs: 1 }).sequelize)
  await sequelize.sync()
  const hooks: string[] = []
  const transact = async (meanwhile: () => unknown) => {
    const transaction = await sequelize.transaction()
    await User.create({ name: `${await User.count({ transaction })}` }, { transaction })
    transaction.afterCommit(() => hooks.push('outer'))
    await sequelize.transaction({ transaction }, async (nested: Untyped) => {
      nested.afterCommit(() => hooks.push('nested'))
    })
    await meanwhile()
    await transaction.commit()
  }
  await expect(transact(() => User.create({ name: 'other' }))).rejects.toThrow('CONFLICT')
  expect(hooks).toEqual([])
  await transact(() => {})
  expect(hooks).toEqual(['outer', 'nested'])
})

test("rejects with Sequelize's errors", async () => {
  const { sequelize, User, Post } = await openBlog()
  await User.create({ name: 'Ada' })
  await expect(User.create({ name: 'Ada' })).rejects.toMatchObject({
    name: 'SequelizeUniqueConstraintError',
    fields: ['name'],
    parent: { code: 'SQLITE_CONSTRAINT', errno: 19, outcome: 'notApplied' },
  })
  await expect(Post.create({ personId: 9 })).rejects.toThrow(Sequelize.ForeignKeyConstraintError)
  await expect(sequelize.query('SELECT missing')).rejects.toThrow(Sequelize.DatabaseError)
  await expect(sequelize.query('BEGIN')).rejects.toThrow('a raw BEGIN is refused')
  const orphaning = sequelize.transaction(async (transaction: Untyped) => {
    await sequelize.query('PRAGMA foreign_keys = OFF', { transaction })
    await Post.create({ personId: 9 }, { transaction })
  })
  await expect(orphaning).rejects.toThrow(Sequelize.ForeignKeyConstraintError)
})

test('a query fails if its column types could not be read', async () => {
  const { db } = new Copy()
  const { User } = await openBlog(db)
  await User.create({ data: {} })
  vi.spyOn(db, 'table').mockRejectedValueOnce(new KontikiError('TIMEOUT', 'notApplied', 'late'))
  await expect(User.findOne()).rejects.toMatchObject({ parent: { code: 'TIMEOUT' } })
  expect((await User.findOne()).data).toEqual({})
})

test('nests transactions, and keeps them apart from other callers', async () => {
  const { sequelize, User, names } = await openBlog()
  await sequelize.transaction({ isolationLevel: 'READ COMMITTED' }, async (outer: Untyped) => {
    await User.create({ name: 'outer' }, { transaction: outer })
    const inner = sequelize.transaction({ transaction: outer }, async (transaction: Untyped) => {
      await User.create({ name: 'inner' }, { transaction })
      throw failure
    })
    await expect(inner).rejects.toBe(failure)
    expect(await names()).toEqual([])
  })
  const transaction = await sequelize.transaction()
  await User.create({ name: 'undone' }, { transaction })
  const other = User.create({ name: 'other' })
  // Sequelize reads the column types first, and sends the statement after the rollback.
  const late = sequelize.query('DELETE FROM `people`', { transaction }).catch(() => 'refused')
  for (let i = 0; i < 10; i++) await null
  await transaction.rollback()
  await other
  expect(await late).toBe('refused')
  expect(await names()).toEqual(['outer', 'other'])
})

test('a conflict rejects the commit, even if Sequelize repeats it', async () => {
  // Sequelize prints a warning for each failed commit.
  const warn = vi.spyOn(globalThis.console, 'warn').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  const copy = new Copy({ migrations: [shop] })
  const { sequelize } = open(copy.db)
  const retry = { max: 3, match: [/./], backoffBase: 1 }
  const conflicting = sequelize.transaction({ retry }, async (transaction: Untyped) => {
    await sequelize.query('SELECT * FROM prices', { transaction })
    await sequelize.query(multiplication, { transaction })
    await copy.write('UPDATE prices SET amount = 6')
  })
  await expect(conflicting).rejects.toMatchObject({
    name: 'SequelizeDatabaseError',
    parent: { code: 'CONFLICT', outcome: 'notApplied' },
  })
  expect(await copy.rows('SELECT * FROM prices')).toEqual([[6]])
})

test('binds large integers as sqlite3 does, with nativeValues', async () => {
  const typesIn = ({ sequelize }: Untyped) =>
    sequelize.query('SELECT typeof($2) AS a, typeof($1) AS b', { bind: [2 ** 40, 2], plain: true })
  const { db } = new Copy()
  expect(await typesIn(open(db))).toEqual({ a: 'integer', b: 'integer' })
  expect(await typesIn(open(db, { nativeValues: true }))).toEqual({ a: 'integer', b: 'real' })
})

test('rebuilds a table without a cascade, and completely or not at all', async () => {
  const { db } = new Copy()
  const { User, Post } = await openBlog(db)
  await User.create({ name: 'Ada', notes: [{}] }, { include: Post })
  const { sequelize } = defineBlog(open(db).sequelize, { extra: Sequelize.STRING })
  await sequelize.sync({ alter: true })
  const queries = sequelize.getQueryInterface()
  await queries.renameColumn('people', 'extra', 'more')
  await sequelize.transaction((transaction: Untyped) =>
    queries.removeColumn('people', 'photo', { transaction }),
  )
  const required = { type: Sequelize.STRING, allowNull: false }
  await expect(queries.changeColumn('people', 'more', required)).rejects.toThrow()
  expect(await db.all('SELECT name, more FROM people, notes')).toEqual([
    { name: 'Ada', more: null },
  ])
  expect((await queries.showAllTables()).sort()).toEqual(['notes', 'people'])
  await queries.dropAllTables()
  expect(await queries.showAllTables()).toEqual([])
})

test('a rebuild takes its transaction from useCLS', async () => {
  const storage = new AsyncLocalStorage<Map<string, unknown>>()
  Sequelize.useCLS({
    run: (work: () => void) => storage.run(new Map(storage.getStore()), work),
    bind: (work: unknown) => work,
    get: (name: string) => storage.getStore()?.get(name),
    set: (name: string, value: unknown) => storage.getStore()?.set(name, value),
  })
  onTestFinished(() => void delete Sequelize._cls)
  const { db } = new Copy({ migrations: [shop] })
  const { sequelize } = open(db)
  await sequelize.transaction(async () => {
    await sequelize.query(multiplication)
    await sequelize.getQueryInterface().removeColumn('users', 'age')
  })
  expect(await db.all(wholeShop)).toEqual(migratedShop)
})

test('migrate is all or nothing, and the transactions in it are savepoints', async () => {
  const copy = new Copy({ migrations: [shop] })
  const orm = open(copy.db)
  const failing = runUmzug(orm, multiply, () => Promise.reject(failure))
  await expect(failing).rejects.toThrow('on purpose')
  const unfinished = runUmzug(orm, multiply, ({ sequelize }) => sequelize.transaction())
  await expect(unfinished).rejects.toThrow('it has left a transaction open')
  expect(await copy.rows('SELECT * FROM prices')).toEqual([[5]])
  const applied = await runUmzug(orm, async ({ sequelize }) => {
    const undone = await sequelize.transaction()
    await sequelize.query(multiplication, { transaction: undone })
    await undone.rollback()
    for (const sql of ['BEGIN', multiplication, 'COMMIT']) await sequelize.query(sql)
  })
  expect(applied).toHaveLength(1)
  expect(await copy.rows('SELECT * FROM prices')).toEqual([[500]])
})

test('migrate does not capture other callers, and inherits PRAGMA foreign_keys', async () => {
  const copy = new Copy({ migrations: [shop] })
  const { sequelize, migrate } = open(copy.db)
  const readPrice = () => sequelize.query('SELECT amount FROM prices', { plain: true })
  const readOutside = AsyncLocalStorage.bind(readPrice)
  await sequelize.query('PRAGMA foreign_keys = OFF')
  await migrate(async () => {
    await sequelize.query(multiplication)
    await sequelize.query("REPLACE INTO users VALUES (1, 'Ada', 37)")
    expect([await readPrice(), await readOutside()]).toEqual([{ amount: 500 }, { amount: 5 }])
  })
  expect(await copy.rows('SELECT * FROM posts')).toEqual([[1]])
})

test('a migration includes the calls of a second adapter for its database', async () => {
  const copy = new Copy({ migrations: [shop] })
  const { migrate } = open(copy.db)
  const { sequelize } = defineBlog(open(copy.db).sequelize)
  const failing = migrate(async () => {
    await sequelize.sync()
    await sequelize.query(multiplication)
    throw failure
  })
  await expect(failing).rejects.toBe(failure)
  expect(await copy.rows('SELECT * FROM prices')).toEqual([[5]])
  expect(await sequelize.getQueryInterface().showAllTables()).not.toContain('people')
})

test('three instances migrate, sync and run transactions at once', async () => {
  const dbs = await openInstances([shop])
  const orms = dbs.map((db) => open(db, { holdMs: 60_000 }))
  const dropAge = (queries: Untyped) => queries.removeColumn('users', 'age')
  const applied = await Promise.all(orms.map((orm) => runUmzug(orm, multiply, dropAge)))
  expect(applied.flat()).toHaveLength(2)
  expect(await dbs[0].all(wholeShop)).toEqual(migratedShop)
  const blogs = orms.map(({ sequelize }) => defineBlog(sequelize))
  await Promise.all(blogs.map(({ Post }) => Post.sync()))
  await Promise.all(blogs.map(({ sequelize }) => sequelize.sync({ force: true })))
  await Promise.all(blogs.map(({ User }) => User.findOrCreate({ where: { name: 'once' } })))
  expect(await blogs[1].names()).toEqual(['once'])
  await dbs[0].run('UPDATE prices SET amount = 5')
  const amount = await raisePrice(orms, ({ sequelize }) =>
    sequelize.transaction(async (transaction: Untyped) => {
      const price = await sequelize.query('SELECT amount FROM prices', { transaction, plain: true })
      const bind = [price.amount + 1]
      await sequelize.query('UPDATE prices SET amount = $1', { transaction, bind })
    }),
  )
  expect(await dbs[2].all('SELECT amount FROM prices')).toEqual([{ amount }])
}, 120_000)

test('refuses an unsupported version, and a different copy of Sequelize', async () => {
  const { db } = new Copy()
  const ofVersion = (version: string): Untyped => ({ version, addHook() {}, removeHook() {} })
  for (const version of ['5.22.5', '7.0.0-alpha.48']) {
    expect(() => sequelizeConfig(db, ofVersion(version))).toThrow(`6; this is version ${version}`)
  }
  expect(() => sequelizeConfig(db, undefined as never)).toThrow('needs the class Sequelize')
  Sequelize.removeHook('afterInit', 'kontiki')
  const sequelize = new Sequelize(sequelizeConfig(db, ofVersion('6.0.0')))
  await expect(sequelize.authenticate()).rejects.toThrow('a different copy of Sequelize')
})

test("a connection ignores the driver's settings, and refuses an extension", async () => {
  const connection = await open(new Copy().db).sequelize.connectionManager.getConnection({})
  expect(() => connection.configure('busyTimeout', 1000)).not.toThrow()
  expect(() => connection.loadExtension('vector')).toThrow('an extension of SQLite')
})

test('in a migration, a rollback undoes the rows before a nested transaction', async () => {
  const { db } = new Copy({ migrations: ['CREATE TABLE log (step)'] })
  const { sequelize, migrate } = open(db)
  const rolledBack = () =>
    sequelize.transaction(async (transaction: Untyped) => {
      await sequelize.query('INSERT INTO log VALUES (1)', { transaction })
      await sequelize.transaction({ transaction }, async () => {})
      throw failure
    })
  await migrate(() => expect(rolledBack()).rejects.toThrow(failure))
  expect(await db.all('SELECT step FROM log')).toEqual([])
})
