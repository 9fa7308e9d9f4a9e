/** The usual calls of each ORM on tables with relations need no helper process, and no trial. */
import { count, eq, inArray, relations } from 'drizzle-orm'
import { integer, sqliteTable, text } from 'drizzle-orm/sqlite-core'
import * as kysely from 'kysely'
import { jsonArrayFrom } from 'kysely/helpers/sqlite'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { drizzle } from '../../src/drizzle.ts'
import { type Runtime, realRuntime } from '../../src/engine/runtime.ts'
import {
  type Database,
  knexConfig,
  kyselyDialect,
  prismaAdapter,
  sequelizeConfig,
  typeormDataSource,
} from '../../src/index.ts'
import { DatabaseFile } from '../../src/member/database-file.ts'
import { HelperPool } from '../../src/member/helper-pool.ts'
import { Copy, newFolder } from '../copy.ts'
import { loadLibraries, prismaSchema, type Untyped } from '../orm-libraries.ts'
import { untilTestEnds } from '../transactions/simulated.ts'
import { transactionOptions } from './subjects.ts'

let libraries: Untyped

beforeAll(async () => {
  libraries = await loadLibraries()
}, 900_000)

/** Users 1 to 1000 have three posts each, and each post has a comment. */
const schema = `${prismaSchema};
  CREATE TABLE Comment (id INTEGER PRIMARY KEY AUTOINCREMENT,
    postId INTEGER NOT NULL REFERENCES Post ON DELETE CASCADE,
    userId INTEGER REFERENCES User ON DELETE SET NULL);
  CREATE INDEX by_author ON Post (authorId);
  CREATE INDEX by_post ON Comment (postId);
  CREATE INDEX by_user ON Comment (userId);
  INSERT INTO User (name) WITH n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1000)
    SELECT 'user ' || i FROM n;
  INSERT INTO Post (authorId) SELECT id FROM User, (VALUES (1), (2), (3)) ORDER BY id;
  INSERT INTO Comment (postId) SELECT id FROM Post`

type Calls = Record<string, () => PromiseLike<unknown>>

async function callsOfPrisma(db: Database): Promise<Calls> {
  const orm = new libraries.PrismaClient({ adapter: prismaAdapter(db), transactionOptions })
  const { user, post } = orm
  // The first call scans the stored dates once, in a helper.
  await user.findUnique({ where: { id: 1 } })
  return {
    create: () => user.create({ data: { name: 'Ada' } }),
    nestedCreate: () => user.create({ data: { name: 'Bob', posts: { create: [{}, {}] } } }),
    connect: () => post.create({ data: { author: { connect: { name: 'Ada' } } } }),
    createMany: () => post.createManyAndReturn({ data: [{ authorId: 1 }, { authorId: 2 }] }),
    upsert: () =>
      user.upsert({ where: { name: 'Ada' }, create: { name: 'Ada' }, update: { visits: 1 } }),
    include: () => user.findMany({ where: { id: { in: [1, 2, 3] } }, include: { posts: true } }),
    parent: () => post.findFirst({ where: { authorId: 1 }, include: { author: true } }),
    filter: () => post.findMany({ where: { author: { name: 'Ada' } }, take: 10 }),
    count: () => post.count({ where: { authorId: 1 } }),
    update: () => user.update({ where: { id: 1 }, data: { visits: { increment: 1 } } }),
    updateMany: () => post.updateMany({ where: { authorId: 4 }, data: { authorId: 5 } }),
    deleteMany: () => post.deleteMany({ where: { authorId: 6 } }),
    delete: () => user.delete({ where: { id: 7 } }),
  }
}

function callsOfDrizzle(db: Database): Calls {
  const id = () => integer().primaryKey({ autoIncrement: true })
  const users = sqliteTable('User', { id: id(), name: text(), visits: integer().default(0) })
  const posts = sqliteTable('Post', { id: id(), authorId: integer() })
  const ofUsers = relations(users, ({ many }) => ({ posts: many(posts) }))
  const ofPosts = relations(posts, ({ one }) => ({
    author: one(users, { fields: [posts.authorId], references: [users.id] }),
  }))
  const orm = drizzle(db, { schema: { users, posts, ofUsers, ofPosts } })
  const byAuthor = eq(posts.authorId, 1)
  return {
    insert: () => orm.insert(users).values({ name: 'Ada' }).returning(),
    insertMany: () =>
      orm
        .insert(posts)
        .values([{ authorId: 1 }, { authorId: 2 }])
        .returning(),
    upsert: () =>
      orm
        .insert(users)
        .values({ name: 'Ada' })
        .onConflictDoUpdate({ target: users.name, set: { visits: 1 } }),
    children: () =>
      orm.query.users.findMany({ where: inArray(users.id, [1, 2]), with: { posts: { limit: 2 } } }),
    parent: () => orm.query.posts.findFirst({ where: byAuthor, with: { author: true } }),
    join: () =>
      orm.select().from(posts).innerJoin(users, eq(users.id, posts.authorId)).where(byAuthor),
    count: () => orm.select({ posts: count() }).from(posts).where(byAuthor),
    update: () => orm.update(posts).set({ authorId: 5 }).where(eq(posts.authorId, 4)).returning(),
    delete: () => orm.transaction((tx) => tx.delete(users).where(eq(users.id, 7)).returning()),
  }
}

function callsOfKysely(db: Database): Calls {
  const orm: Untyped = new kysely.Kysely({ dialect: kyselyDialect(db, kysely) })
  const postsOfUser = (from: Untyped) =>
    jsonArrayFrom(from.selectFrom('Post').select('id').whereRef('authorId', '=', 'User.id')).as(
      'posts',
    )
  const queries: Record<string, Untyped> = {
    insert: orm.insertInto('Post').values({ authorId: 1 }).returningAll(),
    ignore: orm
      .insertInto('User')
      .values({ name: 'user 1' })
      .onConflict((on: Untyped) => on.doNothing()),
    nested: orm.selectFrom('User').select(postsOfUser).where('name', '=', 'user 1'),
    join: orm
      .selectFrom('Post')
      .leftJoin('Comment', 'postId', 'Post.id')
      .selectAll()
      .where('authorId', 'in', [1, 2])
      .orderBy('userId'),
    update: orm.updateTable('Comment').set({ userId: 7 }).where('postId', 'in', [1, 2]),
    delete: orm.deleteFrom('User').where('name', '=', 'user 7').returning('id'),
  }
  return Object.fromEntries(
    Object.entries(queries).map(([name, query]) => [name, () => query.execute()]),
  )
}

function callsOfKnex(db: Database): Calls {
  const knex = libraries.knex(knexConfig(db, libraries.knex))
  onTestFinished(() => knex.destroy())
  const postsOf = (authorId: number) => knex('Post').select('id').where({ authorId })
  return {
    insert: () => knex('Post').insert({ authorId: 1 }).returning('id'),
    insertMany: () =>
      knex('Post')
        .insert([{ authorId: 1 }, { authorId: 2 }])
        .returning('id'),
    merge: () =>
      knex('User').insert({ name: 'user 1', visits: 1 }).onConflict('name').merge(['visits']),
    join: () =>
      knex('Comment')
        .distinct('Comment.*')
        .leftJoin('Post', 'Post.id', 'postId')
        .whereIn('authorId', [1, 2]),
    group: () =>
      knex('Post').select('authorId').count().whereIn('authorId', [1, 2]).groupBy('authorId'),
    max: () => knex('Comment').max('userId').where({ postId: 1 }).first(),
    deleteBySubquery: () => knex('Comment').whereIn('postId', postsOf(3)).delete(),
    delete: () => knex.transaction((tx: Untyped) => tx('User').whereIn('id', [7, 8]).delete()),
    renumber: () =>
      knex.raw(
        `UPDATE Comment AS a SET userId = b.position FROM (SELECT id,
          ROW_NUMBER() OVER (PARTITION BY postId ORDER BY userId) AS position
          FROM Comment WHERE postId IN (?, ?)) AS b WHERE b.id = a.id`,
        [1, 2],
      ),
    hasTable: () => knex.schema.hasTable('User'),
    columnInfo: () => knex('User').columnInfo(),
  }
}

async function callsOfTypeorm(db: Database, typeorm: Untyped): Promise<Calls> {
  const id = { type: Number, primary: true, generated: true }
  const schemas = [
    {
      name: 'User',
      columns: { id, name: { type: String }, visits: { type: Number, default: 0 } },
      relations: {
        posts: { type: 'one-to-many', target: 'Post', inverseSide: 'author', cascade: true },
      },
    },
    {
      name: 'Post',
      columns: { id, authorId: { type: Number } },
      relations: { author: { type: 'many-to-one', target: 'User', inverseSide: 'posts' } },
    },
  ]
  const entities = schemas.map((one) => new typeorm.EntitySchema({ ...one, tableName: one.name }))
  const source: Untyped = typeormDataSource(db, typeorm, { entities })
  await source.initialize()
  onTestFinished(() => source.destroy())
  const users = source.getRepository('User')
  const posts = source.getRepository('Post')
  const withPosts = { relations: { posts: true } }
  return {
    save: () => users.save({ name: 'Ada' }),
    nestedSave: () => users.save({ name: 'Bob', posts: [{}, {}] }),
    saveChange: () => users.save({ id: 1, visits: 1 }),
    insertMany: () => posts.insert([{ authorId: 1 }, { authorId: 2 }]),
    upsert: () => users.upsert({ name: 'Eve', visits: 1 }, ['name']),
    children: () => users.find({ where: { id: typeorm.In([1, 2, 3]) }, ...withPosts }),
    oneWithChildren: () => users.findOne({ where: { name: 'Bob' }, ...withPosts }),
    separate: () => users.find({ where: { id: 1 }, ...withPosts, relationLoadStrategy: 'query' }),
    parent: () => posts.findOne({ where: { authorId: 1 }, relations: { author: true } }),
    filter: () => posts.find({ where: { author: { name: 'Bob' } }, take: 10 }),
    page: () => posts.findAndCount({ where: { authorId: 1 }, order: { id: 'DESC' }, take: 2 }),
    exists: () => posts.existsBy({ authorId: 1 }),
    increment: () => users.increment({ id: 1 }, 'visits', 1),
    update: () => posts.update({ authorId: 4 }, { authorId: 5 }),
    delete: () => posts.delete({ authorId: 6 }),
    remove: () => users.remove({ id: 7 }),
  }
}

function callsOfSequelize(db: Database): Calls {
  const { Sequelize } = libraries
  const define = { timestamps: false, freezeTableName: true }
  const orm = new Sequelize({ ...sequelizeConfig(db, Sequelize), logging: false, define })
  onTestFinished(() => orm.close())
  const name = { type: Sequelize.STRING, unique: true }
  const User = orm.define('User', { name, visits: { type: Sequelize.INTEGER, defaultValue: 0 } })
  const Post = orm.define('Post', {})
  User.hasMany(Post, { foreignKey: 'authorId' })
  Post.belongsTo(User, { foreignKey: 'authorId' })
  const byAuthor = { where: { authorId: 1 } }
  return {
    create: () => User.create({ name: 'Ada' }),
    nestedCreate: () => User.create({ name: 'Bob', Posts: [{}, {}] }, { include: Post }),
    bulkCreate: () => Post.bulkCreate([{ authorId: 1 }, { authorId: 2 }]),
    upsert: () => User.upsert({ name: 'Ada', visits: 1 }),
    findOrCreate: () => User.findOrCreate({ where: { name: 'Eve' } }),
    findByPk: () => User.findByPk(1),
    children: () => User.findAll({ where: { id: [1, 2, 3] }, include: Post }),
    oneWithChildren: () => User.findOne({ where: { name: 'Bob' }, include: Post }),
    separate: () =>
      User.findAll({ where: { id: [1, 2] }, include: { model: Post, separate: true } }),
    parent: () => Post.findOne({ ...byAuthor, include: User }),
    filter: () => Post.findAll({ include: { model: User, where: { name: 'Bob' } }, limit: 10 }),
    page: () => Post.findAndCountAll({ ...byAuthor, order: [['id', 'DESC']], limit: 2 }),
    increment: () => User.increment('visits', { where: { id: 1 } }),
    update: () => Post.update({ authorId: 5 }, { where: { authorId: 4 } }),
    destroy: () =>
      orm.transaction((transaction: Untyped) => User.destroy({ where: { id: 7 }, transaction })),
  }
}

/** Returns the number of helper jobs and trials of each call that has any. */
async function countSlowPaths(
  callsOf: (db: Database) => Calls | Promise<Calls>,
): Promise<Record<string, number>> {
  // The clock stands still, because a transaction that a busy host delays goes to a helper too.
  const runtime: Runtime = { ...realRuntime, now: () => 0 }
  const folder = newFolder()
  const copy = new Copy({ migrations: [schema] }, folder, new DatabaseFile(folder, { runtime }))
  await copy.db.ready()
  const calls = await callsOf(copy.db)
  const spies = (['run', 'read', 'lend'] as const).map((name) =>
    untilTestEnds(vi.spyOn(HelperPool.prototype, name)),
  )
  const counts: Record<string, number> = {}
  for (const [name, call] of Object.entries(calls)) {
    await call()
    const jobs = spies.flatMap((spy) => spy.mock.calls.splice(0)).length
    if (jobs > 0) counts[name] = jobs
  }
  return counts
}

test.each(
  Object.entries({
    Prisma: callsOfPrisma,
    Drizzle: callsOfDrizzle,
    Kysely: callsOfKysely,
    Knex: callsOfKnex,
    'TypeORM 1': (db: Database) => callsOfTypeorm(db, libraries.typeorm),
    'TypeORM 0.3': (db: Database) => callsOfTypeorm(db, libraries.oldTypeorm),
    Sequelize: callsOfSequelize,
  }),
)('the calls of %s stay on the event loop', async (_, callsOf) => {
  expect(await countSlowPaths(callsOf)).toEqual({})
})

test('a large scan and a join without an index go to helpers', async () => {
  const counts = await countSlowPaths((db) => ({
    scan: () => db.all('SELECT a.id FROM User a, User b WHERE a.visits > b.visits'),
    join: () =>
      db.run(
        `UPDATE User SET visits = (SELECT count(*) FROM Post WHERE Post.id + 0 = User.id)
          WHERE id < 3`,
      ),
  }))
  expect(Object.keys(counts)).toEqual(['scan', 'join'])
})
