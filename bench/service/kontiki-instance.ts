/** One of three instances of the service on Kontiki. It loads the release that it is given. */
import { once } from 'node:events'
import { createWriteStream, statSync } from 'node:fs'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { pathToFileURL } from 'node:url'
import type { Database } from '@kontiki/sqlite'
import type { MemberStore } from 'kontiki'
import { fromParent } from '../load/group.mjs'
import { runInstance } from './instance.ts'
import type { StoredData } from './ledger.ts'
import { hasLastingCounter, range, userCount } from './requests.ts'
import {
  type Backend,
  type Background,
  keepJobsSeconds,
  type Session,
  schemaWith,
  sessionSeconds,
  workerConcurrency,
} from './shop.ts'
import type { KontikiSettings } from './systems.ts'

const { place, directory, library, optimistic, raft = {} } = fromParent<KontikiSettings>()
const closing = new AbortController()
let kontiki: typeof import('kontiki')
let store: MemberStore
let db: Database

function load(name: string) {
  return import(pathToFileURL(join(library, 'packages', name, 'dist/index.js')).href)
}

async function open(): Promise<Backend> {
  kontiki = await load('kontiki')
  const { defineDatabase }: typeof import('@kontiki/sqlite') = await load('sqlite')
  const machines = { db: defineDatabase({ migrations: [schemaWith('INTEGER')] }) }
  const opened = await kontiki.openStore({ ...place, raft, machines })
  store = opened
  db = opened.machines.db
  await store.ready({ timeoutMs: 60_000 })
  // Queries read this member's own copy, which must first catch up after a restart.
  await db.ready({ timeoutMs: 60_000 })
  const sessions = store.typed<Session>('')
  const queue = store.queue<number>('receipts', { keep: keepJobsSeconds })
  return {
    putSession: (key, session) => sessions.put(key, session, { ttl: sessionSeconds }),
    getSession: async (key) => (await sessions.get(key))?.value,
    increment: (key, ttl) => store.increment(key, 1, ttl === undefined ? {} : { ttl }),
    productsById: (ids) =>
      db.all(`SELECT id, name, price FROM products WHERE id IN (${ids.map(() => '?')})`, ids),
    run: async (sql, params) => (await db.run(sql, params)).rows,
    transaction: (action) =>
      db.transaction(
        (tx) =>
          action({
            run: async (sql, params) => (await tx.run(sql, params)).rows,
            getForUpdate: (sql, params) => tx.get(sql, params),
          }),
        optimistic ? { optimistic } : {},
      ),
    addJob: (request) => queue.add(request),
    async countUnfinishedJobs() {
      const { done: _, ...unfinished } = await queue.counts()
      return Object.values(unfinished).reduce((sum, count) => sum + count)
    },
    async startBackground({ runJob, runTask, onError }) {
      queue.work(runJob, { concurrency: workerConcurrency, onError }).catch(onError)
      store.every('task', '1s', runTask, { onError }).catch(onError)
      void holdLock(onError)
    },
  }
}

/** Holds a lock until the instance closes. Reports each loss, and then takes the lock again. */
async function holdLock(onError: Background['onError']): Promise<void> {
  while (!closing.signal.aborted) {
    try {
      await store.lock(`held-by-${place.id}`, ({ signal }) => once(signal, 'abort'))
    } catch (error) {
      if (!closing.signal.aborted) onError(error)
    }
  }
}

/** Reads the values of a table by their key, in pages, from this member's own copy. */
async function readTable<Value>(table: string, key: string, value: string) {
  const sql = `SELECT ${key} AS key, ${value} AS value FROM ${table}
    WHERE ${key} > ? GROUP BY 1 ORDER BY 1 LIMIT 5000`
  const values: Record<number, Value> = {}
  let last = -1
  for (;;) {
    const rows = await db.all(sql, [last], { consistency: 'stale', timeoutMs: 60_000 })
    if (rows.length === 0) return values
    for (const row of rows) {
      last = Number(row.key)
      values[last] = row.value as Value
    }
  }
}

async function storedData(): Promise<StoredData> {
  const counters: Record<number, number> = {}
  for (const user of range(userCount).filter(hasLastingCounter)) {
    counters[user] = Number((await store.get(`requests/${user}`))?.value ?? 0)
  }
  // After a linearizable query, this member's copy has all acknowledged writes.
  await db.get('SELECT 1')
  return {
    counters,
    taskRuns: Number((await store.get('task-runs'))?.value ?? 0),
    orders: await readTable('order_lines', 'request', 'group_concat(product ORDER BY line)'),
    transfers: await readTable('transfers', 'request', "concat_ws(',', source, target, amount)"),
    receipts: await readTable('receipts', 'request', "'done'"),
    updates: await readTable('products', 'id', 'updates'),
    balances: await readTable('accounts', 'id', 'balance'),
  }
}

/** Writes a backup of the cluster, and returns its size in bytes. */
async function backUp(): Promise<number> {
  const admin = kontiki.openAdmin({ servers: place.servers })
  const file = join(directory, 'service.backup')
  try {
    await pipeline(admin.backup(), createWriteStream(file))
    return statSync(file).size
  } finally {
    await admin.close()
  }
}

runInstance(open, {
  storedData,
  backUp,
  leads: () => store.server.status().role === 'leader',
  close() {
    closing.abort()
    return store.close()
  },
})
