// Runs Strapi 5 as several instances. See docs/guide/existing-application.md.
//
// 1. Import .tmp/data.db, and copy cluster.mjs. Keep `client: 'sqlite'` in config/database.js.
// 2. Give all instances the same secrets, such as APP_KEYS, and an upload provider that they share.
// 3. Move the jobs of config/cron-tasks.js to `store.every`, or they run in every instance.
// 4. Run this program instead of `strapi start`.
//
// Commands such as `strapi export` do not use this program, so they cannot reach the database.
import { createRequire } from 'node:module'

const { createStrapi } = createRequire(import.meta.url)('@strapi/strapi')
const { openKnex, startInTurn } = await import('./cluster.mjs')

const strapi = createStrapi() // in a TypeScript project, pass { distDir: 'dist' }
await strapi.db.connection.destroy()
strapi.db.connection = openKnex({}, { nativeValues: true, readCommitted: true })
strapi.db.connection.client.config.client = 'better-sqlite3' // Strapi's migrations read this name
await startInTurn(() => strapi.start())
