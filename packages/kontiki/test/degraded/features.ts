/** The columns of the table: one use of each public feature, which checks its own result. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { kyselyDialect, prismaAdapter } from '@kontiki/sqlite'
import { sql } from 'drizzle-orm'
import * as kysely from 'kysely'
import { expect } from 'vitest'
import { directory } from '../../../../test/harness/built-stores.ts'
import { drizzle } from '../../../sqlite/src/drizzle.ts'
import { openDriver } from '../../../sqlite/src/engine/driver.ts'
import { fastifySessionStore } from '../../src/store/adapters/express-session.ts'
import { KeyvKontiki } from '../../src/store/adapters/keyv.ts'
import { RetryLater } from '../../src/store/queues/index.ts'
import { hasEtcdApi, putAndReadByEtcd } from './etcd.ts'
import type { Caller, Service } from './service.ts'

/**
 * What a feature needs: a `leader`; room in the `log`; room in the `quota`, or in its share for
 * `jobs`; or the caller's current `copy` of the state.
 */
export type Need = 'leader' | 'log' | 'quota' | 'jobs' | 'copy'

export interface Use {
  readonly service: Service
  readonly store: Caller
  readonly db: Caller['machines']['db']
  /** A name that only this use has. */
  readonly key: string
  /** A name for all uses of this feature by this caller. */
  readonly name: string
  /** Starts a loop at the first use only, so that later uses show whether it has resumed. */
  loop(start: (report: (value: unknown) => void) => Promise<unknown>): Loop
}

export interface Loop {
  /** Waits until the loop reports this value during this use. Rejects if the loop has ended. */
  reports(value: unknown): Promise<void>
}

export interface Feature {
  readonly needs: readonly Need[]
  /** Whether a caller has this feature. Default: each has it. */
  readonly isFor?: (store: Caller) => boolean
  use(use: Use): Promise<unknown>
}

function needing(...needs: Need[]) {
  return (use: Feature['use'], isFor: Feature['isFor'] = () => true): Feature => ({
    needs,
    use,
    isFor,
  })
}

const local = needing()
const read = needing('leader')
const command = needing('leader', 'log')
const write = needing('leader', 'log', 'quota')
const watching = needing('leader', 'log', 'quota', 'copy')
const job = needing('leader', 'log', 'quota', 'jobs')
const runningJob = needing('leader', 'log', 'quota', 'jobs', 'copy')
const sqlRead = needing('leader', 'copy')
const sqlWrite = needing('leader', 'log', 'copy')

const isMember = (store: Caller) => 'server' in store
const isClient = (store: Caller) => !isMember(store)

const insert = "INSERT INTO notes VALUES ('')"

/** The table stores this key before each condition. */
export const knownKey = 'known'

export const features: Readonly<Record<string, Feature>> = {
  ready: sqlRead(({ store }) => store.ready()),
  get: read(async ({ store }) => expect((await store.get(knownKey))?.value).toBe(1)),
  'stale get': local(async ({ store }) => {
    expect((await store.get(knownKey, { consistency: 'stale' }))?.value).toBe(1)
  }),
  entries: read(async ({ store }) => {
    expect((await store.entries({ prefix: knownKey }).next()).value).toMatchObject({ value: 1 })
  }),
  put: write(async ({ store, key }) => {
    await store.put(key, 1)
    expect((await store.get(key))?.value).toBe(1)
  }),
  delete: command(async ({ store, key }) => expect((await store.delete(key)).deleted).toBe(0)),
  ttl: write(async ({ service, store, key }) => {
    await store.put(key, 1, { ttl: 1 })
    while ((await store.get(key)) !== null) await service.sleep(500)
  }),
  'putIfAbsent and setTtl': write(async ({ store, key }) => {
    expect(await store.putIfAbsent(key, 1, { ttl: '1h' })).toBe(true)
    expect(await store.setTtl(key, '1d')).toBe(true)
  }),
  increment: write(async ({ store, key }) => {
    expect(await store.increment(key, 3, { ttl: '1h' })).toBe(3)
    expect(await store.increment(key, -1, { create: false })).toBe(2)
  }),
  update: write(async ({ store, key }) => {
    await store.update(key, () => 2)
    expect((await store.get(key))?.value).toBe(2)
  }),
  transaction: write(async ({ store, key }) => {
    const parts = { if: [{ key, version: 0 }], do: [{ put: key, value: 1, ttl: '1h' }] }
    expect((await store.transaction(parts)).succeeded).toBe(true)
  }),
  lease: write(async ({ store, key }) => {
    const lease = await store.lease('1m')
    await store.put(key, 1, { lease })
    await lease.close()
    expect(await store.get(key)).toBeNull()
  }),
  lock: watching(async ({ store, key }) => {
    const hold = () => store.lock(key, ({ fencingToken }) => fencingToken)
    expect(new Set(await Promise.all([hold(), hold()])).size).toBe(2)
  }),
  watch: watching(async ({ store, key }) => {
    const { revision } = await store.put(key, 1)
    const changes = store.watch(key, { fromRevision: revision })
    expect((await changes.next()).value).toMatchObject({ kind: 'put' })
    await changes.return()
  }),
  observe: watching(async ({ store, name, key, loop }) => {
    const observer = loop(async (report) => {
      for await (const [entry] of store.observe(name)) report(entry?.value)
    })
    await store.put(name, key)
    await observer.reports(key)
  }),
  election: watching(({ service, store, name, loop }) => {
    return loop((report) =>
      store.election(name).run(async ({ signal }) => {
        for (; !signal.aborted; await service.sleep(500)) report('leads')
      }),
    ).reports('leads')
  }),
  every: watching(({ store, name, loop }) => {
    return loop((report) => store.every(name, 2, () => report('ran'), { onError() {} })).reports(
      'ran',
    )
  }),
  'channel.publish': job(async ({ store, key }) => {
    const before = await store.channel(key).currentId()
    expect((await store.channel(key).publish(1)).id).not.toBe(before)
  }),
  'channel.subscribe': runningJob(async ({ service, store, name, key, loop }) => {
    const subscriber = loop(async (report) => {
      for (let hadGap = false; ; hadGap = true) {
        const beganBeforeRestore = !service.wasRestored
        try {
          const subscription = store.channel(name).subscribe()
          // As the manual advises after a gap: subscribe again, and reload the state.
          if (hadGap) report((await store.get(name))?.value)
          for await (const { message } of subscription) report(message)
          return
        } catch (error) {
          const spansRestore = beganBeforeRestore && service.wasRestored
          if (!spansRestore && !service.mayOutrunSubscribers) throw error
          expect(error).toMatchObject({ code: 'compacted' })
        }
      }
    })
    if (service.wasRestored || service.mayOutrunSubscribers) await store.put(name, key)
    await store.channel(name).publish(key)
    await subscriber.reports(key)
  }),
  'queue.work': runningJob(async ({ store, name, key, loop }) => {
    const queue = store.queue(name)
    const worker = loop((report) => queue.work(report, { onError() {} }))
    await queue.add(key, { id: key })
    await worker.reports(key)
    expect((await queue.get(key, { wait: '1h' }))?.state).toBe('done')
  }),
  updateProgress: runningJob(async ({ store, name, key, loop }) => {
    const queue = store.queue(name)
    loop(() => queue.work((input, run) => run.updateProgress(input), { onError() {} }))
    await queue.add(key, { id: key, name: 'report', keep: '1d' })
    expect(await queue.get(key, { wait: '1h' })).toMatchObject({ state: 'done', name: 'report' })
  }),
  'queue.finished and onDone': runningJob(async ({ store, name, key, loop }) => {
    const queue = store.queue(name)
    const jobs = queue.finished()
    loop((report) => queue.work(() => {}, { onDone: report, onError() {} }))
    await queue.add(key, { id: key, attempts: 100, backoff: 0 })
    for await (const { id } of jobs) if (id === key) break
  }),
  'queue.cancel': job(async ({ store, key }) => {
    await store.queue(key).add(1, { id: 'late', delay: '1h' })
    expect(await store.queue(key).cancel('late')).toBe(true)
  }),
  'queue.add with replace': job(async ({ store, key }) => {
    for (const input of [1, 2]) await store.queue(key).add(input, { id: 'one', replace: true })
    expect((await store.queue(key).get('one'))?.input).toBe(2)
  }),
  'queue.addAll and clear': job(async ({ store, key }) => {
    await store.queue(key).addAll([{ input: 1 }, { input: 2 }])
    expect(await store.queue(key).clear('waiting')).toBe(2)
  }),
  'queue.pause and resume': write(async ({ store, key }) => {
    const queue = store.queue(key)
    expect([await queue.pause(), await queue.isPaused(), await queue.resume()]).not.toContain(false)
  }),
  'RetryLater and queue.retryAll': runningJob(async ({ store, name, key, loop }) => {
    const queue = store.queue<string>(name)
    const errors = new Map<string, Error[]>()
    const handle = (input: string): void => {
      if (!errors.has(input)) errors.set(input, [new RetryLater('100ms'), new Error('refused')])
      const error = errors.get(input)?.shift()
      if (error !== undefined) throw error
    }
    loop(() => queue.work(handle, { attempts: 1, onError() {} }))
    await queue.add(key, { id: key })
    const failed = await queue.get(key, { wait: '1h' })
    expect([failed?.state, failed?.error], failed?.error).toEqual(['failed', 'refused'])
    expect(await queue.retryAll()).toBeGreaterThan(0)
    const retried = await queue.get(key, { wait: '1h' })
    expect(retried?.state, retried?.error).toBe('done')
  }),
  'queue.counts': read(async ({ store, key }) => {
    expect((await store.queue(key).counts()).waiting).toBe(0)
    expect(await store.queue(key).counts({ states: ['retrying'] })).toEqual({ retrying: 0 })
  }),
  Keyv: write(async ({ store, key }) => {
    const cache = new KeyvKontiki(store)
    await cache.set(key, 'cached', 3_600_000)
    expect(await cache.get(key)).toBe('cached')
  }),
  sessions: write(async ({ store, key }) => {
    const [sessions, session] = [fastifySessionStore(store), { user: 'ada', cookie: {} }]
    await promisify<string, object, void>(sessions.set)(key, session)
    await promisify<string, object, void>(sessions.touch)(key, session)
    expect(await promisify(sessions.get)(key)).toEqual(session)
  }),
  'state machine': command(async ({ store: { machines } }) => {
    const sold = await machines.tickets.commands.sell()
    expect(await machines.tickets.queries.sold()).toBeGreaterThanOrEqual(sold)
  }),
  'SQL query': sqlRead(async ({ db }) =>
    expect(await db.all('SELECT 1 FROM notes WHERE 0')).toEqual([]),
  ),
  'SQL write': sqlWrite(async ({ db }) => expect((await db.run(insert)).changes).toBe(1)),
  'SQL procedure': sqlWrite(async ({ db }) => expect(await db.call('note')).toBe(1)),
  'SQL transaction': sqlWrite(async ({ db }) => {
    expect((await db.transaction((tx) => tx.run(insert))).changes).toBe(1)
  }),
  'SQL temporary table': sqlWrite(({ db }) => {
    return db.batch([{ sql: 'CREATE TEMP TABLE scratch (n)' }, { sql: 'DROP TABLE scratch' }])
  }),
  'SQL large write': sqlWrite(async ({ db }) => {
    const { changes } = await db.run('INSERT INTO notes VALUES (length(?))', ['x'.repeat(1.7e6)])
    expect(changes).toBe(1)
  }),
  Drizzle: sqlWrite(async ({ db }) => {
    expect((await drizzle(db).transaction(async (tx) => tx.run(sql.raw(insert)))).changes).toBe(1)
  }),
  Kysely: sqlWrite(async ({ db }) => {
    const builder = new kysely.Kysely({ dialect: kyselyDialect(db, kysely) })
    const result = await builder.transaction().execute((tx) => kysely.sql.raw(insert).execute(tx))
    expect(result.numAffectedRows).toBe(1n)
  }),
  "Prisma's adapter": sqlWrite(async ({ db }) => {
    const connection = await prismaAdapter(db).connect()
    expect(await connection.executeRaw({ sql: insert, args: [], argTypes: [] })).toBe(1)
  }),
  'db.backup': sqlRead(async ({ db }) => {
    const path = join(directory(), 'backup.sqlite')
    await db.backup(path)
    expect(readFileSync(path).includes('CREATE TABLE notes')).toBe(true)
  }, isMember),
  // Only one caller imports, because each import replaces the whole database.
  'db.import': sqlWrite(async ({ store: { machines }, key }) => {
    const path = join(directory(), 'import.sqlite')
    const file = openDriver(path)
    file.exec(`CREATE TABLE "${key}" (n)`)
    file.close()
    await machines.imported.import(path)
    expect(await machines.imported.all(`SELECT n FROM "${key}"`)).toEqual([])
  }, isClient),
  "etcd's API": watching(async ({ store, key }) => {
    expect(await putAndReadByEtcd(store, key, 'stored')).toBe('stored')
  }, hasEtcdApi),
  members: read(async ({ service }) =>
    expect((await service.admin.members(service.adminLimits)).kind).toBe('members'),
  ),
  backup: command(async ({ service }) => {
    expect((await service.backup()).includes(knownKey)).toBe(true)
  }),
}
