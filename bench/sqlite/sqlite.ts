/** Benchmark of `openDatabase`: writes against PostgreSQL, and stale reads against SQLite alone. */
import type pg from 'pg'
import type { Settings } from '../load/benchmark.js'
import { Group } from '../load/group.mjs'
import type { Measured } from '../load/loops.mjs'
import { MissingPeer } from '../peers/line-process.mjs'
import { explainDriver } from './missing-driver.ts'
import { measurePostgres } from './postgres.ts'
import { withPostgres } from './postgres-servers.ts'
import { accountsSchema, type SqlLoad, warming } from './sql-loads.ts'

export const about = 'inserts and transactions in a follower and in the leader; reads of one row'

export const kindNames = ['insert', 'transaction', 'read']

const workloads = [
  { kind: 'insert', inFlight: 1 },
  { kind: 'insert', inFlight: 64 },
  { kind: 'transaction', inFlight: 1 },
] as const

interface Loads {
  readonly warming: readonly SqlLoad[]
  readonly measured: readonly SqlLoad[]
}

export async function run(settings: Settings): Promise<object[]> {
  const { kinds = kindNames, warmUpMs, measureMs, delayed, hasPostgres } = settings
  const isChosen = ({ kind }: { kind: string }): boolean => kinds.includes(kind)
  const loads: Loads = {
    warming: warming.filter(isChosen),
    measured: workloads.filter(isChosen).map((load) => ({ ...load, warmUpMs, measureMs })),
  }
  const group = await Group.start('sqlite/sqlite-member.js', {}, 3, delayed).catch(explainDriver)
  const rows = await group.stopAfter(async () => [
    ...(await writeToKontiki(group, loads)),
    ...(kinds.includes('read') ? await readFromKontiki(group) : []),
  ])
  if (!hasPostgres) return rows
  try {
    rows.push(...(await withPostgres(delayed, ({ pool }) => writeToPostgres(pool, loads))))
  } catch (error) {
    if (!(error instanceof MissingPeer)) throw error
    console.error(`PostgreSQL is left out: ${error.message}`)
  }
  return rows
}

async function writeToKontiki(group: Group, loads: Loads): Promise<object[]> {
  const rows: object[] = []
  for (const load of loads.warming) await group.askAll(load.kind, load)
  const leads = await group.askAll<boolean>('leads')
  for (const load of loads.measured) {
    const { kind, inFlight } = load
    for (const role of ['follower', 'leader']) {
      const measured = await group.ask<Measured>(leads.indexOf(role === 'leader'), kind, load)
      rows.push({ what: `sqlite ${kind}, ${role}`, unit: '/s', inFlight, ...measured })
    }
  }
  return rows
}

async function readFromKontiki(group: Group): Promise<object[]> {
  const [stale, alone] = await group.ask<number[]>(0, 'read')
  return [
    { what: 'sqlite stale read', unit: 'µs', value: stale },
    { what: 'sqlite alone read', unit: 'µs', value: alone },
  ]
}

async function writeToPostgres(pool: pg.Pool, loads: Loads): Promise<object[]> {
  const rows: object[] = []
  await pool.query(`CREATE TABLE items (id bigserial PRIMARY KEY, data text); ${accountsSchema}`)
  for (const load of loads.warming) await measurePostgres(pool, load)
  for (const load of loads.measured) {
    const measured = await measurePostgres(pool, load)
    rows.push({ what: `postgres ${load.kind}`, unit: '/s', inFlight: load.inFlight, ...measured })
  }
  return rows
}
