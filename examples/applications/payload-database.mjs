// The database adapter for payload.mjs. Pass `db` to Payload's `buildConfig`.
import { sqliteAdapter } from '@payloadcms/db-sqlite'
import { libsqlHandler } from 'kontiki/libsql'
import { migrations } from './migrations/index.ts'

const store = globalThis.cluster?.store // not set in `payload` commands and `next build`
// The handler needs no token, because only this client can call it. With the extended codes,
// Payload reports a duplicate value as a validation error.
const fetch = store && libsqlHandler(store.machines.db, { extendedCodes: true, insecure: true })

export const db = sqliteAdapter({
  client: { url: store ? 'http://kontiki.invalid' : ':memory:', fetch },
  prodMigrations: migrations,
  push: false,
  transactionOptions: {}, // makes each save and each migration atomic
})
