/**
 * Gives random statements to three members, with restarts, snapshots and imports. Each result and
 * the content of each member must be those of SQLite alone, and no member may stop.
 * STATEMENTS and SEED choose another run.
 */
import { copyFileSync } from 'node:fs'
import { join } from 'node:path'
import { Random } from 'kontiki/internal/base/random.js'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { openDriver } from '../../src/engine/driver.ts'
import { type DatabaseMember, openDatabase } from '../../src/index.ts'
import { newFolder } from '../copy.ts'
import { type Kind, type Program, procedures, rowsOf, runProgram, scriptOf } from './programs.ts'
import { RandomSql, schema } from './random-sql.ts'
import { Reference } from './reference.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const statements = Number(process.env.STATEMENTS ?? 4000)
const seed = process.env.SEED ?? '1'

/** Each round has a new cluster. Every second round imports the database of the round before. */
const statementsPerRound = Math.min(10_000, Math.ceil(statements / 2))

const kinds: Kind[] = ['statement', 'statement', 'batch', 'batch', 'procedure', 'transaction']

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
      procedures,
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
  const generator = new RandomSql(random.fork('sql'), { hasFullText: Number(seed) % 2 === 1 })
  const end = Math.min(statements, counts.statements + statementsPerRound)
  let down: string | null = null
  let changeAt = counts.statements + random.integer(20, 200)
  generator.readSchema(reference.driver)
  while (counts.statements < end) {
    const db = random.pick([...cluster.members.values()])
    if (random.chance(0.01)) {
      const program: Program = { kind: 'statement', statements: [generator.largestRowid()] }
      const outcome = await runProgram(db, program)
      if (outcome !== 'REFUSED') expect(outcome).toEqual(reference.run(program))
    }
    const kind = random.pick(kinds)
    const length = kind === 'statement' ? 1 : kind === 'batch' ? 25 : 10
    const program = reference.draw(generator, random, kind, length)
    const expected = reference.run(program)
    const context = `statement ${counts.statements}, ${kind}: ${scriptOf(program)}`
    expect(await runProgram(db, program), context).toEqual(expected)
    expect(cluster.errors, context).toEqual([])
    counts.statements += program.statements.length
    if (typeof expected === 'string') counts.inFailedBatches += program.statements.length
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
      if (earlier === null) expect(await runProgram(first, schema)).toEqual(reference.run(schema))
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
