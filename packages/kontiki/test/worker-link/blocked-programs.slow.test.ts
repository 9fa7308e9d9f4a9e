/** Three instances of a service, two of which run jobs that block their event loops. */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { directory, kontiki } from '../../../../test/harness/built-stores.ts'
import { Program } from '../../../../test/harness/running.ts'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { inThread, shop, writeModule } from './modules.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

test('two instances that block for 7 s cause no failure and no election', async (context) => {
  const [folder, { machines, thread }] = [directory(), inThread(shop)]
  const servers = (await freePorts(3)).map((port, at) => `${'abc'[at]}=127.0.0.1:${port}`).join()
  // A busy host must cause no election. Both timeouts are still shorter than a block.
  const raft = { electionTimeoutMinMs: 2000, electionTimeoutMaxMs: 3000 }
  const placeOf = (id: string) => ({
    id,
    servers,
    raft,
    timeoutMs: 5000,
    bootstrap: true,
    dataDir: join(folder, id),
  })
  const workers = ['a', 'b'].map((id) => {
    const main = writeModule(`import { machines } from '${thread}'
      const place = ${JSON.stringify(placeOf(id))}
      const store = await kontiki.openStore({ ...place, machines, thread: new URL('${thread}') })
      await store.ready()
      store.queue('${id}').work(async (round) => {
        await store.machines.db.transaction((tx) => tx.run('INSERT INTO t VALUES (0)'))
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 7000)
        console.log('round', round)
      }, { ttl: '30s' })
      console.log('working')`)
    const program = new Program([process.execPath, fileURLToPath(main)], { hasGroup: true })
    onTestFinished(async () => void (await program.kill()))
    return program
  })
  const store = await kontiki.openStore({ ...placeOf('c'), machines, thread })
  const admin = kontiki.openAdmin({ servers })
  onTestFinished(() => admin.close().then(() => store.close()))
  await Promise.all([store.ready(), ...workers.map((one) => one.shows(/working/))])
  await admin.transferLeadership('a')
  const { db, counter } = store.machines
  await db.ready()
  const { term } = store.server.status()

  for (const round of [1, 2, 3]) for (const id of 'ab') await store.queue(id).add(round)
  let n = 0
  while (!workers.every(({ stdout }) => stdout.includes('round 3'))) {
    await store.put('key', ++n)
    expect((await store.get('key'))?.value).toBe(n)
    await store.queue('mails').add(n)
    await db.transaction((tx) => tx.run('INSERT INTO t VALUES (?)', [n]))
    expect(await db.get('SELECT max(n) AS n FROM t')).toEqual({ n })
    expect(await counter.commands.add()).toBe(n)
    expect(store.health().ok).toBe(true)
    await sleep(100)
  }
  expect(store.server.status()).toMatchObject({ term, leaderId: 'a' })
  await context.annotate(`${6 * n} calls`)
})
