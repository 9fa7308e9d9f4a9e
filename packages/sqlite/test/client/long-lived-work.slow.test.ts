/** Work that outlives the callback of a transaction is no part of that transaction. */
import { openStore } from 'kontiki'
import { beforeAll, expect, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { defineDatabase } from '../../src/index.ts'
import { newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

test('a worker and a periodic task can write, even if a failing callback starts them', async () => {
  const machines = { db: defineDatabase({ migrations: ['CREATE TABLE log (text)'] }) }
  await using store = await openStore({ dataDir: newFolder(), machines })
  const { db } = store.machines
  const stop = new AbortController()
  const { signal } = stop
  const running: Promise<void>[] = []
  const write = (text: string) => db.run('INSERT INTO log VALUES (?)', [text])
  const queue = store.queue('jobs')
  await queue.add({})
  const callback = async () => {
    const ofJob = new Promise((resolve) => {
      running.push(queue.work(() => resolve(write('job')), { signal }))
    })
    const ofTask = new Promise((resolve) => {
      running.push(store.every('task', '1s', () => resolve(write('task')), { signal }))
    })
    await Promise.all([ofJob, ofTask])
    throw new Error('declined')
  }
  await expect(db.transaction(callback, { holdMs: 1 })).rejects.toThrow('declined')
  stop.abort()
  await Promise.all(running)
  const { rows } = await db.table('SELECT DISTINCT text FROM log ORDER BY text')
  expect(rows.flat()).toEqual(['job', 'task'])
})
