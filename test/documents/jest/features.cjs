// Uses each feature of the library once. Jest, Vitest and a Next.js app run this function.
const assert = require('node:assert/strict')
const { once } = require('node:events')
const { get } = require('node:http')
const { join } = require('node:path')
const { text } = require('node:stream/consumers')

const migrations = ['CREATE TABLE files (content BLOB)']

async function useStore(store, { serveConsole }) {
  const stop = new AbortController()
  const { signal } = stop
  const watch = store.watch('key', { signal })
  await store.put('key', 1, { ttl: '1h', signal })
  assert.equal((await watch.next()).value.entry.value, 1)
  assert.equal(await store.update('key', (n) => n + 1), 2)
  assert.equal((await store.observe('key').next()).value[0].value, 2)
  assert.equal(await store.lock('lock', () => store.increment('key')), 3)
  assert.equal(await store.election('leader').run(() => 'led'), 'led')
  await new Promise((ran) => store.every('task', '1s', ran, { signal }))
  await store.queue('jobs').add('job')
  assert.equal(await new Promise((ran) => store.queue('jobs').work(ran, { signal })), 'job')
  stop.abort()
  const [page] = await once(get(await serveConsole(store)), 'response')
  assert.match(await text(page), /data-console/)
}

async function useDatabase(db, folder) {
  const insert = 'INSERT INTO files VALUES (?)'
  await db.transaction((tx) => tx.run(insert, [Buffer.from('hi')]))
  await db.run(insert, [new Uint8Array(3_000_000)])
  assert.equal((await db.get('SELECT sum(length(content)) AS n FROM files')).n, 3_000_002)
  await assert.rejects(db.run('DELETE FROM missing'), { code: 'SQLITE_ERROR' })
  await db.compare()
  await db.backup(join(folder, 'backup.sqlite'))
}

/** `library` has the exports of kontiki, kontiki/console and kontiki/sqlite. */
module.exports = async (library, folder) => {
  for (const thread of [false, true]) {
    const settings = (name) => ({ dataDir: join(folder, name + thread), thread, timeoutMs: 60_000 })
    const store = await library.openStore(settings('store'))
    await useStore(store, library).finally(() => store.close())
    const db = await library.openDatabase({ ...settings('db'), migrations })
    await useDatabase(db, folder).finally(() => db.close())
  }
}
