// Runs Directus (@directus/api 35) as several instances. See docs/guide/existing-application.md.
// Directus still needs Redis, to announce changes of the schema and of permissions, and to run
// each scheduled flow once.
//
// 1. Import the file that DB_FILENAME names, and copy cluster.mjs. In a new project, first create
//    that file with `directus bootstrap`. Keep DB_FILENAME and DB_CLIENT=sqlite3.
// 2. Give all instances the same SECRET, a storage location that they share, and these settings:
//      REDIS=redis://redis.internal:6379
//      SYNCHRONIZATION_STORE=redis
// 3. From then on, run this program instead of `directus bootstrap` and `directus start`.
//
// Directus's other commands do not use this program, so they cannot reach the database.
import knex from 'knex'
import { openKnex, startInTurn } from './cluster.mjs'

knex.default = (config) => openKnex(config) // Directus calls knex.default to connect

const { getDatabase } = await import('@directus/api/database/index')
const { default: migrate } = await import('@directus/api/database/migrations/run')
const { startServer } = await import('@directus/api/server')

await startInTurn(() => migrate(getDatabase(), 'latest'))
await startServer()
