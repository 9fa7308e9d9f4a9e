// Opens the store in each instance of an existing application. Copy it into your project, as
// docs/guide/existing-application.md describes. Without Knex, remove its import and `openKnex`,
// and call `store.close()` last when the application shuts down.
//
// A CommonJS application cannot `require` this module, because it awaits at the top level. Start
// such an application with these lines instead:
//
//   import('./cluster.mjs').then((cluster) => {
//     globalThis.cluster = cluster // for the file that creates the ORM
//     require('./server.js')
//   })
import knex from 'knex'
import { openStore } from 'kontiki'
import { defineDatabase, knexConfig } from 'kontiki/sqlite'

export const store = await openStore({
  dataDir: 'data',
  discover: process.env.DISCOVER, // such as 10.0.0.1:7101,10.0.0.2:7101,10.0.0.3:7101
  listen: process.env.LISTEN, // such as 10.0.0.1:7101
  secret: process.env.KONTIKI_SECRET,
  machines: { db: defineDatabase() },
  timeoutMs: 30_000, // limits each statement, and the wait for the write lock
})
await store.ready({ missingVoterMs: 60_000 })

// Replaces knex(config). Destroying the result at shutdown also closes the store.
export function openKnex(config, settings) {
  const orm = knex({ ...config, ...knexConfig(store.machines.db, knex, settings) })
  const destroy = orm.client.destroy.bind(orm.client)
  orm.client.destroy = () => destroy().then(() => store.close())
  return orm
}

// Runs start() in one instance at a time. If an instance crashes meanwhile, the others wait for up
// to `ttl`. Keep `ttl` well above the longest time for which start() blocks the event loop, or the
// instance loses the lock.
export function startInTurn(start) {
  return store.lock('locks/start', () => start(), { ttl: '1m' })
}
