/** The group of libSQL's client: over HTTP to `kontiki serve`, or on a local file. */
import { equal } from 'node:assert/strict'
import { createItems, fillItems, insertItem, paramsOf, scriptOfInserts } from './items.ts'
import { loadPackage, requirePackage, type Untyped } from './orm-packages.ts'
import { listOf, repeat } from './repetition.ts'
import { authToken, serve } from './served-cluster.ts'
import type { SweepGroup } from './sweep-group.ts'
import type { Trial } from './trial.ts'

export const libsqlGroup: SweepGroup = {
  name: 'libsql',
  size: 50_000,
  peer: { name: "libSQL's client on a file" },
  checkInstalled: () => requirePackage('@libsql/client'),
  measure,
}

async function openClient(trial: Trial): Promise<Untyped> {
  const { createClient } = loadPackage(trial, '@libsql/client')
  if (trial.isKontiki) {
    const { sqlPort } = await serve(trial, 'served', true)
    return createClient({ url: `http://127.0.0.1:${sqlPort}`, authToken })
  }
  const client = createClient({ url: `file:${trial.path('plain.sqlite')}` })
  await client.execute('PRAGMA journal_mode = WAL')
  return client
}

async function measure(trial: Trial, n: number): Promise<void> {
  const client = await openClient(trial)
  for (const sql of [createItems, fillItems(n), 'SELECT sum(id) FROM items']) {
    await client.execute(sql)
  }
  await trial.time('all rows', async () => {
    equal((await client.execute('SELECT * FROM items')).rows.length, n)
  })
  await trial.time('n/100 queries', () =>
    repeat(n / 100, 1, async (at) => {
      equal((await client.execute('SELECT * FROM items WHERE id = ?', [at + 1])).rows.length, 1)
    }),
  )
  await trial.time('batch of n/10 inserts', () => {
    const statements = listOf(n / 10, (at) => ({ sql: insertItem, args: paramsOf(at) }))
    return client.batch(statements, 'write')
  })
  await trial.time('script of n/50 inserts', () => client.executeMultiple(scriptOfInserts(n / 50)))
  equal((await client.execute('SELECT count(*) FROM items')).rows[0][0], n + n / 10 + n / 50)
}
