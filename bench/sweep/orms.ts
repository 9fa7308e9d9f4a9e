/** Each ORM on Kontiki's database, or on node:sqlite in the form of the driver that it expects. */
import {
  type Database,
  knexConfig,
  kyselyDialect,
  sequelizeConfig,
  typeormDataSource,
} from 'kontiki/sqlite'
import { PlainDatabase, type PlainFile } from './databases.ts'
import type { Item } from './items.ts'
import { loadPackage, type Untyped } from './orm-packages.ts'
import type { Trial } from './trial.ts'

/** The calls of an ORM on the table `items`. */
export interface Orm {
  all(): Promise<unknown[]>
  add(items: Item[], tx?: Untyped): Promise<unknown>
  transaction(action: (tx: Untyped) => Promise<void>): Promise<unknown>
}

export type OpenOrm = (db: Database | PlainDatabase, trial: Trial) => Orm | Promise<Orm>

export const openDrizzle: OpenOrm = async (db) => {
  const { sqliteTable, integer, real, text } = await import('drizzle-orm/sqlite-core')
  const columns = { id: integer().primaryKey(), name: text(), price: real(), stock: integer() }
  const table = sqliteTable('items', columns)
  const orm: Untyped =
    db instanceof PlainDatabase
      ? await drizzleOn(db.file)
      : (await import('kontiki/drizzle')).drizzle(db)
  return {
    all: () => orm.select().from(table),
    add: (items, tx = orm) => tx.insert(table).values(items),
    transaction: (action) => orm.transaction(action),
  }
}

async function drizzleOn(file: PlainFile): Promise<unknown> {
  const { drizzle } = await import('drizzle-orm/sqlite-proxy')
  return drizzle(async (sql, params) => {
    const statement = file.prepare(sql)
    statement.setReturnArrays(true)
    return { rows: statement.all(...params) }
  })
}

export const openKysely: OpenOrm = (db, trial) => {
  const kysely = loadPackage(trial, 'kysely')
  const dialect =
    db instanceof PlainDatabase
      ? new kysely.SqliteDialect({ database: new (betterSqliteOn(db.file))() })
      : kyselyDialect(db, kysely)
  const orm = new kysely.Kysely({ dialect })
  return {
    all: () => orm.selectFrom('items').selectAll().execute(),
    add: (items, tx = orm) => tx.insertInto('items').values(items).execute(),
    transaction: (action) => orm.transaction().execute(action),
  }
}

export const openKnex: OpenOrm = (db, trial) => {
  const knex = loadPackage(trial, 'knex')
  const orm = knex(db instanceof PlainDatabase ? knexOn(db.file, trial) : knexConfig(db, knex))
  return {
    all: () => orm('items'),
    add: (items, tx = orm) => tx('items').insert(items),
    transaction: (action) => orm.transaction(action),
  }
}

function knexOn(file: PlainFile, trial: Trial): object {
  class PlainClient extends loadPackage(trial, 'knex/lib/dialects/better-sqlite3') {
    _driver(): unknown {
      return betterSqliteOn(file)
    }
  }
  return { client: PlainClient, connection: { filename: 'plain' }, useNullAsDefault: true }
}

export const openTypeorm: OpenOrm = async (db, trial) => {
  const typeorm = loadPackage(trial, 'typeorm')
  const columns = {
    id: { type: 'integer', primary: true, generated: true },
    name: { type: 'text' },
    price: { type: 'real' },
    stock: { type: 'integer' },
  }
  const entities = [new typeorm.EntitySchema({ name: 'items', columns })]
  const plain = { type: 'better-sqlite3', database: ':memory:', entities }
  const source =
    db instanceof PlainDatabase
      ? new typeorm.DataSource({ ...plain, driver: betterSqliteOn(db.file) })
      : typeormDataSource(db, typeorm, { entities })
  const { manager } = await source.initialize()
  return {
    all: () => manager.find('items'),
    add: (items, tx = manager) => tx.insert('items', items),
    transaction: (action) => manager.transaction(action),
  }
}

export const openSequelize: OpenOrm = (db, trial) => {
  const { Sequelize, DataTypes } = loadPackage(trial, 'sequelize')
  const config: object =
    db instanceof PlainDatabase
      ? { dialect: 'sqlite', dialectModule: { Database: sqlite3On(db.file) } }
      : sequelizeConfig(db, Sequelize)
  const orm = new Sequelize({ ...config, logging: false })
  const columns = { name: DataTypes.TEXT, price: DataTypes.REAL, stock: DataTypes.INTEGER }
  const model = orm.define('items', columns, { timestamps: false })
  return {
    all: () => model.findAll(),
    add: (items, transaction) =>
      transaction ? model.create(items[0], { transaction }) : model.bulkCreate(items),
    transaction: (action) => orm.transaction(action),
  }
}

/** Returns a class like the database of better-sqlite3. */
function betterSqliteOn(file: PlainFile): new () => object {
  return class {
    prepare(sql: string): object {
      const statement = file.prepare(sql)
      return {
        reader: statement.columns().length > 0,
        all: (...params: unknown[]) => statement.all(...params.flat()),
        run: (...params: unknown[]) => statement.run(...params.flat()),
        safeIntegers: () => {},
      }
    }

    pragma(): void {}

    close(): void {}
  }
}

/** Returns a class like the database of the package sqlite3. */
function sqlite3On(file: PlainFile): unknown {
  const call = (method: 'run' | 'all', sql: string, rest: Untyped[]): void => {
    const named = rest.filter((one) => typeof one === 'object' && !Array.isArray(one))
    const done = rest.find((one) => typeof one === 'function')
    const result: Untyped = file.prepare(sql)[method](...named)
    const effect = { lastID: result.lastInsertRowid, changes: result.changes }
    queueMicrotask(() => done?.call(effect, null, result))
  }
  return class {
    constructor(_path: string, _mode: number, opened: () => void) {
      queueMicrotask(opened)
    }

    run(sql: string, ...rest: unknown[]): void {
      call('run', sql, rest)
    }

    all(sql: string, ...rest: unknown[]): void {
      call('all', sql, rest)
    }

    serialize(action: () => void): void {
      action()
    }

    close(done?: () => void): void {
      done?.()
    }
  }
}
