/** The adapters fit the real types of TypeORM and Sequelize. Nothing runs this file. */
import { Sequelize } from 'sequelize'
import * as typeorm from 'typeorm'
import * as oldTypeorm from 'typeorm-0.3'
import type { Umzug } from 'umzug'
import { expectTypeOf } from 'vitest'
import { type Database, sequelizeConfig, typeormDataSource } from '../../src/index.ts'

export function typeormFits(db: Database, fromNest?: typeorm.DataSourceOptions): void {
  const dataSource = typeormDataSource(db, typeorm, { synchronize: true }, { holdMs: 5000 })
  expectTypeOf(dataSource).toEqualTypeOf<typeorm.DataSource>()
  const old = typeormDataSource(db, oldTypeorm, { type: 'sqlite', database: 'app.sqlite' })
  expectTypeOf(old).toEqualTypeOf<oldTypeorm.DataSource>()
  typeormDataSource(db, typeorm, fromNest)
  // @ts-expect-error: the option is misspelt
  typeormDataSource(db, typeorm, { synchronise: true })
  // @ts-expect-error: the second argument is the module
  typeormDataSource(db, typeorm.DataSource)
}

export async function sequelizeFits(db: Database, umzug: Umzug): Promise<void> {
  const config = sequelizeConfig(db, Sequelize, { holdMs: 5000 })
  const sequelize = new Sequelize({ ...config, logging: false })
  new Sequelize(config)
  const applied = await config.migrate(() => umzug.up())
  expectTypeOf(applied[0]?.name).toEqualTypeOf<string | undefined>()
  // @ts-expect-error: the second argument is the class
  sequelizeConfig(db, sequelize)
}
