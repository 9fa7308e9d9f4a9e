/** Long transactions, migrations and deploys, while three instances of a service keep working. */
import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Database, kyselyDialect } from '@kontiki/sqlite'
import * as kysely from 'kysely'
import { Cluster } from './cluster.ts'
import type { Load } from './traffic-member.ts'

const schema = `CREATE TABLE posts (id INTEGER PRIMARY KEY, title TEXT, body);
  CREATE TABLE people (email TEXT); CREATE INDEX by_email ON people (email)`

class Service {
  /** The durations of the instances' calls, by their load and result. */
  readonly calls = new Map<string, number[]>()
  readonly cluster = new Cluster({}, false, {
    file: './traffic-member.js',
    takesLine: (line) => this.#takeLine(line),
  })
  readonly #events = new EventEmitter()

  async order(id: string, load: Load | 'stop'): Promise<void> {
    this.cluster.programs.get(id)?.type(load)
    await once(this.#events, 'done', { signal: AbortSignal.timeout(120_000) })
  }

  /** Stops all loads, and prints their results. Throws if a call has had another result. */
  async expectOnly(results: RegExp): Promise<void> {
    for (const { id } of this.cluster.members) await this.order(id, 'stop')
    for (const [kind, times] of this.calls) {
      console.log(
        `${kind}: ${times.length}, in at most ${times.reduce((a, b) => Math.max(a, b))} ms`,
      )
    }
    assert(this.calls.size > 0, 'the instances have made no calls')
    for (const kind of this.calls.keys()) assert.match(kind, results)
  }

  #takeLine(line: string): boolean {
    const [, kind, ms] = /^call (.*) (\d+)$/.exec(line) ?? []
    if (kind === undefined) return line === 'done' && this.#events.emit('done')
    if (!this.calls.get(kind)?.push(Number(ms))) this.calls.set(kind, [Number(ms)])
    return true
  }
}

async function withService(use: (service: Service, db: Database) => Promise<void>): Promise<void> {
  const service = new Service()
  try {
    await using db = service.cluster.connect(await service.cluster.start(3), [schema])
    await db.ready()
    await use(service, db)
    await db.compare()
    console.log('passed')
  } finally {
    await service.cluster.stop()
  }
}

async function timed(what: string, work: () => Promise<unknown>): Promise<number> {
  const startedAt = performance.now()
  await work()
  const ms = Math.round(performance.now() - startedAt)
  console.log(`${what}: ${ms} ms`)
  return ms
}

/** A transaction of many statements may take twice as long beside 100 inserts a second. */
export function longTransaction(statements: number): Promise<void> {
  return withService(async (service, db) => {
    const importPeople = async (): Promise<void> => {
      await using tx = await db.begin()
      for (let done = 0; done < statements; done += 2) {
        const email = `${crypto.randomUUID()}@example.com`
        const known = await tx.get('SELECT 1 FROM people WHERE email = ?', [email])
        if (known === undefined) await tx.run('INSERT INTO people VALUES (?)', [email])
      }
      await tx.commit()
    }
    await timed('warming up', importPeople)
    const aloneMs = await timed(`${statements} statements alone`, importPeople)
    await service.order('s2', 'inserts')
    await sleep(1000)
    const busyMs = await timed('beside 100 inserts a second', importPeople)
    await service.expectOnly(/ ok$/)
    assert(busyMs <= 2 * aloneMs, 'the inserts have slowed the transaction down too much')
  })
}

/** Kysely's migrations must end at their first attempt, beside inserts into the same table. */
export function backfill(megabytes: number): Promise<void> {
  return withService(async (service, db) => {
    const megabyte = `WITH n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 4000)
      INSERT INTO posts (title, body) SELECT 'Title ' || (i * 7919 % 4001), zeroblob(230) FROM n`
    for (let i = 0; i < megabytes; i++) await db.run(megabyte)
    const orm = new kysely.Kysely({ dialect: kyselyDialect(db, kysely) })
    const migrations: Record<string, kysely.Migration> = {}
    const migrate = async (name: string, ...statements: string[]): Promise<void> => {
      migrations[name] = {
        async up(tx) {
          for (const sql of statements) await kysely.sql.raw(sql).execute(tx)
        },
      }
      const provider = { getMigrations: async () => migrations }
      await timed(`${name} on ${megabytes} MB`, async () => {
        assert.ifError((await new kysely.Migrator({ db: orm, provider }).migrateToLatest()).error)
      })
    }
    await service.order('s1', 'queries')
    await service.order('s2', 'inserts')
    await service.order('s3', 'queries')
    // With this result, any insert during a migration would be a conflict.
    const count = 'SELECT count(*) FROM posts'
    await migrate(
      'backfill',
      'ALTER TABLE posts ADD slug',
      'UPDATE posts SET slug = lower(title)',
      count,
    )
    await migrate('index', 'CREATE INDEX by_slug ON posts (slug)', count)
    await service.expectOnly(/ ok$|^inserts TIMEOUT\/notApplied$/)
    const stored = await db.get("SELECT count(*) AS n FROM posts WHERE title = 'Hello'")
    assert.equal(stored?.n, service.calls.get('inserts ok')?.length)
  })
}

/** Each deploy restarts all three instances cleanly. No transaction may fail. */
export function rollingRestarts(deploys: number): Promise<void> {
  return withService(async (service, db) => {
    const { cluster } = service
    for (const { id } of cluster.members) await service.order(id, 'transactions')
    for (let deploy = 0; deploy < deploys; deploy++) {
      for (const member of cluster.members) {
        const program = cluster.programs.get(member.id)
        program?.signal('SIGTERM')
        await program?.ended
        await cluster.restart(member)
        await service.order(member.id, 'transactions')
      }
    }
    await service.expectOnly(/ ok$/)
    const stored = await db.get('SELECT count(*) / 2.0 AS n FROM posts')
    assert.equal(stored?.n, service.calls.get('transactions ok')?.length)
  })
}
