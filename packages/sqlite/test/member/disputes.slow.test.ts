/** The health of real members whose rows differ without a majority. */
import { join } from 'node:path'
import { openStore } from 'kontiki'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { defineDatabase, type Transaction } from '../../src/index.ts'
import { newFolder } from '../copy.ts'

beforeAll(provideDriver, 900_000)

test('health() fails on each member while the database refuses all statements', async () => {
  const [folder, ids] = [newFolder(), ['a', 'b', 'c']]
  const servers = (await freePorts(3)).map((port, at) => `${ids[at]}=127.0.0.1:${port}`).join()
  const open = async (id: string) => {
    const sign = (tx: Transaction) => tx.get('INSERT INTO t VALUES (?) RETURNING x', [id])
    const db = defineDatabase({
      migrations: ['CREATE TABLE t (x)'],
      procedures: { sign: { 1: sign } },
    })
    const place = { id, servers, dataDir: join(folder, id), bootstrap: true, timeoutMs: 60_000 }
    const store = await openStore({ ...place, machines: { db } })
    onTestFinished(() => store.close())
    await store.ready()
    return store
  }
  const stores = await Promise.all(ids.map(open))
  const [a = expect.fail()] = stores
  await waitFor('all are healthy', () => stores.every((store) => store.health().ok))

  await a.machines.db.call('sign')
  const reason = /refuses all statements.* a against b against c/
  const haveReason = () => stores.every((store) => reason.test(store.health().reason ?? ''))
  await waitFor('the dispute', haveReason, 90_000)
  await expect(a.machines.db.get('SELECT 1')).rejects.toMatchObject({ code: 'DIVERGED' })
  await a.put('key', 'the store goes on')
}, 180_000)
