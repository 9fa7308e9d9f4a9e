// Runs Vendure 3 as several instances. See docs/guide/existing-application.md.
//
// 1. Import the database file, and copy cluster.mjs, without Knex.
// 2. Start the server with this program. For Vendure's worker, build the options in the same way.
import { bootstrap } from '@vendure/core'
import { typeormOptions } from 'kontiki/sqlite'
import typeorm from 'typeorm'
import { startInTurn, store } from './cluster.mjs'
import { config } from './vendure-config.js'

// With the type better-sqlite3, Vendure registers a custom SQL function, and fails to start. With
// the type sqlite, its API has no `regex` filter.
const options = { ...config.dbConnectionOptions, type: 'sqlite' }
const dbConnectionOptions = typeormOptions(store.machines.db, typeorm, options)
await startInTurn(() => bootstrap({ ...config, dbConnectionOptions }))
