// Imports the libraries from this folder for the test beside it.

export { PrismaBetterSqlite3 } from '@prisma/adapter-better-sqlite3'
export { betterAuth } from 'better-auth'
export { drizzleAdapter } from 'better-auth/adapters/drizzle'
export { getMigrations } from 'better-auth/db/migration'
export { default as BetterSqlite } from 'better-sqlite3'
export { default as knex } from 'knex'
export * as latestKysely from 'kysely'
export { Migrator } from 'kysely/migration'
export { Sequelize } from 'sequelize'
export * as typeorm from 'typeorm'
export * as oldTypeorm from 'typeorm-0.3'
export { SequelizeStorage, Umzug } from 'umzug'
