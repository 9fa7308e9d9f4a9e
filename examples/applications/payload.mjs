// Runs Payload 3 as several instances. See docs/guide/existing-application.md.
//
// 1. Import the file that the adapter's `url` names, and copy cluster.mjs, without Knex.
// 2. Give all instances the same `secret`, and a storage adapter for uploads that they share.
// 3. Create migrations with `payload migrate:create`. Copy payload-database.mjs, and pass its `db`
//    to `buildConfig`.
// 4. With NODE_ENV=production, import this module before the server answers requests. With Next.js,
//    do that in `register` of instrumentation.js, and add kontiki to `serverExternalPackages`.
//
// Payload saves documents with RETURNING, so each row must fit the limit for a write's result. Its
// jobs with `autoRun` run in every instance, so call `payload.jobs.run()` from `store.every`.
//
// Payload can also use standalone servers that run with --sql-extended-codes. Then it needs none of
// these files: pass `client: { url, authToken }` to the adapter, and run `payload migrate` once
// before each deploy.
import { getPayload } from 'payload'
import * as cluster from './cluster.mjs'

globalThis.cluster = cluster
const { default: config } = await import('./payload.config.js')
export const payload = await cluster.startInTurn(() => getPayload({ config }))
