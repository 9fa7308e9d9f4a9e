/**
 * Gives random statements to three members, with restarts, snapshots and imports. Each result and
 * the content of each member must be those of SQLite alone, and no member may stop.
 * STATEMENTS and SEED choose another run.
 */
import { copyFileSync } from 'node:fs'
import { join } from 'node:path'
import { Random } from 'kontiki/internal/base/random.js'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { provideDriver } from '../../../scripts/sqlite/driver.ts'
import { freePorts } from '../../../test/harness/waiting.ts'
import { type Driver, openDriver } from '../src/engine/driver.ts'
import { deterministicError, SqlError } from '../src/engine/errors.ts'
import { type DatabaseMember, openDatabase, type Table } from '../src/index.ts'
import { newFolder } from './copy.ts'
import { RandomSql, type RandomStatement } from './random-sql.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const statements = Number(process.env.STATEMENTS ?? 4000)
const seed = process.env.SEED ?? '1'

/** Each round has a new cluster. Every second round imports the database of the round before. */
const statementsPerRound = Math.min(10_000, Math.ceil(statements / 2))

/** The values in `noise` are compared between the members, and not with SQLite alone. */
const schema = [
  'CREATE TABLE noise (id INTEGER PRIMARY KEY, r DEFAULT (random()), at DEFAULT CURRENT_TIMESTAMP)',
  'CREATE VIRTUAL TABLE words USING fts5(text)',
]

/** The rows and the number of changes of each statement, or the code of an error. */
type Outcome = unknown[] | string

const plain = (value: unknown): unknown => {
  if (value instanceof Uint8Array) return Buffer.from(value)
  return typeof value === 'bigint' && Number.isSafeInteger(Number(value)) ? Number(value) : value
}

/** Zero has no sign in a result of a member. */
const rowsOf = (rows: Table['rows']): unknown =>
  rows.map((row) => row.map((value) => (value === 0 ? 0 : plain(value))))

class Reference {
  readonly driver: Driver

  constructor(path: string) {
    this.driver = openDriver(path)
    this.driver.exec(
      'PRAGMA foreign_keys = ON; PRAGMA synchronous = OFF; PRAGMA journal_mode = MEMORY',
    )
  }

  /**
   * Runs statements in one transaction, until one fails. Returns those that it has run. A statement
   * that fails is left out if `skips` says so, because long batches would never succeed otherwise.
   */
  run(
    next: () => RandomStatement,
    count: number,
    skips = () => false,
  ): [RandomStatement[], Outcome] {
    const [batch, results]: [RandomStatement[], unknown[]] = [[], []]
    this.driver.exec('BEGIN')
    try {
      while (batch.length < count) {
        const statement = next()
        batch.push(statement)
        this.driver.exec('SAVEPOINT one')
        try {
          results.push(this.#runOne(statement))
        } catch (error) {
          if (!this.driver.inTransaction() || !skips()) throw error
          this.driver.exec('ROLLBACK TO one')
          batch.pop()
        }
        this.driver.exec('RELEASE one')
      }
      this.driver.exec('COMMIT')
      return [batch, results]
    } catch (error) {
      if (this.driver.inTransaction()) this.driver.exec('ROLLBACK')
      return [batch, deterministicError(error)?.code ?? String(error)]
    }
  }

  #runOne({ sql, params }: RandomStatement): unknown {
    const prepared = this.driver.prepare(sql)
    const rows = prepared.columns.length > 0 ? [...prepared.iterate(...params)] : []
    if (prepared.columns.length === 0) prepared.run(...params)
    const isChange = /^(INSERT|REPLACE|UPDATE|DELETE)/.test(sql)
    return [rowsOf(rows), isChange ? Number(this.driver.prepare('SELECT changes()').get()?.[0]) : 0]
  }

  /** Returns the queries that read the whole content. */
  contentQueries(): string[] {
    const tables =
      "SELECT name, wr FROM pragma_table_list WHERE name GLOB 't[0-9]' OR name = 'words'"
    const rows = this.driver.prepare(tables).all()
    return [
      "SELECT name, sql FROM sqlite_schema WHERE name NOT GLOB '*_kontiki_*' ORDER BY name",
      ...rows.map(([name, wr]) => `SELECT ${wr ? '' : 'rowid,'} * FROM ${name} NOT INDEXED`),
    ]
  }
}

class Cluster {
  readonly members = new Map<string, DatabaseMember>()
  readonly errors: Error[] = []
  readonly #folder = newFolder()
  #servers = ''

  async start(): Promise<void> {
    const ids = ['a', 'b', 'c']
    this.#servers = (await freePorts(3)).map((port, i) => `${ids[i]}=127.0.0.1:${port}`).join()
    onTestFinished(() => this.close())
    for (const id of ids) await this.open(id)
  }

  async open(id: string): Promise<void> {
    const member = await openDatabase({
      id,
      servers: this.#servers,
      dataDir: join(this.#folder, id),
      bootstrap: true,
      timeoutMs: 120_000,
      // So a member that was down for long gets a snapshot, and otherwise replays the log.
      snapshots: { logEntriesMax: 40 },
      raft: { trailingEntriesMax: 10 },
    })
    member.server.on('error', (error) => this.errors.push(error))
    this.members.set(id, member)
  }

  async stop(id: string): Promise<void> {
    await this.members.get(id)?.close()
    this.members.delete(id)
  }

  async close(): Promise<void> {
    await Promise.all([...this.members.keys()].map((id) => this.stop(id)))
  }
}

function run(
  db: DatabaseMember,
  batch: RandomStatement[],
  isInteractive: boolean,
): Promise<Table[]> {
  const oneByOne = async (target: Pick<DatabaseMember, 'table'>): Promise<Table[]> => {
    const tables = []
    for (const { sql, params } of batch) tables.push(await target.table(sql, params))
    return tables
  }
  if (isInteractive) return db.transaction(oneByOne)
  return batch.length > 1 ? db.tables(batch) : oneByOne(db)
}

async function send(
  db: DatabaseMember,
  batch: RandomStatement[],
  isInteractive = false,
): Promise<Outcome> {
  try {
    const tables = await run(db, batch, isInteractive)
    return tables.map(({ rows, changes }) => [rowsOf(rows), changes])
  } catch (error) {
    if (error instanceof SqlError) return error.code
    throw error
  }
}

async function compareContents(cluster: Cluster, reference: Reference): Promise<void> {
  for (const sql of reference.contentQueries()) {
    const expected = rowsOf(reference.driver.prepare(sql).all())
    for (const [id, db] of cluster.members) {
      expect(rowsOf((await db.table(sql)).rows), `${id}: ${sql}`).toEqual(expected)
    }
  }
}

const counts = { statements: 0, inFailedBatches: 0, restarts: 0, imports: 0 }

/** Fills the cluster from the file of an earlier round, and returns the path of the reference. */
async function importInto(db: DatabaseMember, earlier: Reference): Promise<string> {
  const [path, analyzed] = [join(newFolder(), 'alone.sqlite'), join(newFolder(), 'app.sqlite')]
  earlier.driver.prepare('VACUUM INTO ?').run(path)
  copyFileSync(path, analyzed)
  const file = openDriver(analyzed)
  file.exec('ANALYZE')
  file.close()
  await db.import(analyzed)
  counts.imports += 1
  return path
}

/** A bug of SQLite lets some statements damage an index, and an import refuses such a file. */
function isSound({ driver }: Reference): boolean {
  try {
    return driver.prepare('PRAGMA integrity_check(1)').get()?.[0] === 'ok'
  } catch {
    return false
  }
}

async function play(cluster: Cluster, reference: Reference, random: Random): Promise<void> {
  const generator = new RandomSql(random.fork('sql'))
  const end = Math.min(statements, counts.statements + statementsPerRound)
  let down: string | null = null
  let changeAt = counts.statements + random.integer(20, 200)
  generator.readSchema(reference.driver)
  while (counts.statements < end) {
    const db = random.pick([...cluster.members.values()])
    if (random.chance(0.01)) {
      const statement = generator.largestRowid()
      const outcome = await send(db, [statement])
      if (outcome !== 'REFUSED') expect(outcome).toEqual(reference.run(() => statement, 1)[1])
    }
    const count = random.pick([1, 1, 1, 10, 100, 100])
    const skips = (): boolean => random.chance(count === 1 ? 0.7 : 0.998)
    const [batch, expected] = reference.run(() => generator.next(), count, skips)
    const context = `statement ${counts.statements}: ${batch.map(({ sql }) => sql).join('; ')}`
    expect(await send(db, batch, count === 10 && random.chance(0.5)), context).toEqual(expected)
    expect(cluster.errors, context).toEqual([])
    if (/CREATE|ALTER|DROP/.test(context)) generator.readSchema(reference.driver)
    counts.statements += batch.length
    if (typeof expected === 'string') counts.inFailedBatches += batch.length
    if (counts.statements < changeAt && (down === null || counts.statements < end)) continue
    changeAt = counts.statements + random.integer(1, statementsPerRound / 3)
    if (down !== null) {
      await cluster.open(down)
      await compareContents(cluster, reference)
      counts.restarts += 1
      down = null
    } else if (counts.statements < end) {
      down = random.pick([...cluster.members.keys()])
      await cluster.stop(down)
    }
  }
}

test(
  `three members agree with SQLite alone on ${statements} statements, seed ${seed}`,
  async ({ annotate }) => {
    const random = new Random(seed)
    let earlier: Reference | null = null
    while (counts.statements < statements) {
      const cluster = new Cluster()
      await cluster.start()
      const first = cluster.members.get('a') as DatabaseMember
      const path: string = earlier === null ? ':memory:' : await importInto(first, earlier)
      const reference = new Reference(path)
      onTestFinished(() => reference.driver.close())
      for (const sql of earlier === null ? schema : []) {
        reference.driver.exec(sql)
        await first.run(sql)
      }
      await play(cluster, reference, random)
      await compareContents(cluster, reference)
      await cluster.members.get('b')?.compare()
      expect(cluster.errors).toEqual([])
      await cluster.close()
      earlier = earlier === null && isSound(reference) ? reference : null
    }
    await annotate(JSON.stringify(counts))
    expect(counts.inFailedBatches).toBeLessThan(statements / 2)
    expect(Math.min(counts.inFailedBatches, counts.restarts, counts.imports)).toBeGreaterThan(0)
  },
  600_000 + 100 * statements,
)
