/**
 * Benchmark of nine transactions in flight: with the write lock, optimistic, and in PostgreSQL.
 *
 * A transaction is a transfer of one read and two writes. "On one row", all transfers have the same
 * source. "On many rows", they choose among 1,000 accounts. PostgreSQL locks rows with
 * `FOR UPDATE`.
 *
 * The transactions come from the host of a follower or standby, or three from each host. With
 * `--delay`, the three on the host of the leader or primary reach it without a delay.
 */
import pg from 'pg'
import type { Row, Settings } from '../load/benchmark.js'
import { type Delayed, Group } from '../load/group.mjs'
import type { Measured } from '../load/loops.mjs'
import { type Figures, Rounds } from '../service/rounds.ts'
import { fixedTimeouts, type StartedSystem, type System, withSystems } from '../service/turns.ts'
import { explainDriver } from './missing-driver.ts'
import { measurePostgres } from './postgres.ts'
import { clientOptions, withPostgres } from './postgres-servers.ts'
import { accountsSchema, type SqlLoad } from './sql-loads.ts'

export const about = 'nine transactions in flight, on many rows and on one row'

export const measureMs = 2000

export const runsItsRounds = true

export const systemNames = ['kontiki', 'optimistic', 'postgres']

/** Runs a load on a host. Host 0 has the leader or the primary. */
type RunOn = (host: number, load: SqlLoad) => Promise<Measured>

/** Waits until a system that was stopped commits again. */
type Recover = () => Promise<RunOn>

interface Workload {
  readonly name: string
  readonly isOnOneRow: boolean
  readonly hosts: readonly number[]
}

const inFlight = 9
const allHosts = [0, 1, 2]

const workloads: readonly Workload[] = [
  { name: 'many rows from all hosts', isOnOneRow: false, hosts: allHosts },
  { name: 'many rows from a follower', isOnOneRow: false, hosts: [1] },
  { name: 'one row from all hosts', isOnOneRow: true, hosts: allHosts },
  { name: 'one row from a follower', isOnOneRow: true, hosts: [1] },
]

const recovery: SqlLoad = { kind: 'transaction', inFlight: 1, warmUpMs: 0, measureMs: 50 }

const rateOf = ({ name }: Workload): string => `${name}, /s`

export async function run(settings: Settings): Promise<Row[]> {
  const { chosenSystems = systemNames, delayed } = settings
  const rounds = new Rounds()
  const systems = chosenSystems.map((name) => ({
    name,
    start: name === 'postgres' ? postgres(delayed) : kontiki(delayed, name === 'optimistic'),
  }))
  await withSystems(systems, (started) => measureRounds(started, settings, rounds))
  const ratios = rounds.ratios(['kontiki', 'optimistic'], workloads.map(rateOf))
  console.log(`\n${rounds.table()}\n${ratios}`)
  return rounds.rows('transactions')
}

async function measureRounds(
  systems: readonly StartedSystem<Recover>[],
  settings: Settings,
  rounds: Rounds,
): Promise<void> {
  const { measureMs } = settings
  // Node compiles the code meanwhile.
  for (const system of systems) await measure(system, workloads[0] as Workload, 5 * measureMs)
  await rounds.measure(settings.rounds, systems, workloads, (system, workload) =>
    measure(system, workload, measureMs),
  )
}

function measure(system: StartedSystem<Recover>, workload: Workload, ms: number): Promise<Figures> {
  const { name, isOnOneRow, hosts } = workload
  const times = { warmUpMs: 200, measureMs: ms }
  const load = { ...recovery, ...times, isOnOneRow, inFlight: inFlight / hosts.length }
  return system.takeTurn(async (recover) => {
    const runOn = await recover()
    const shares = await Promise.all(hosts.map((host) => runOn(host, load)))
    for (const { failed, problem } of shares) {
      if (failed > 0) console.log(`  ${system.name}, ${name}: ${failed} failed with: ${problem}`)
    }
    return {
      [rateOf(workload)]: shares.reduce((sum, { perSecond }) => sum + perSecond, 0),
      [`${name}, failures`]: shares.reduce((sum, { failed }) => sum + failed, 0),
    }
  })
}

function kontiki(delayed: Delayed, optimistic: boolean): System<Recover>['start'] {
  return async (action) => {
    const starting = Group.start('sqlite/sqlite-member.js', { raft: fixedTimeouts }, 3, delayed)
    const group = await starting.catch(explainDriver)
    const recover: Recover = async () => {
      await group.askAll('transaction', recovery)
      const leader = await group.find('leads')
      return (host, load) => group.ask((leader + host) % 3, 'transaction', { ...load, optimistic })
    }
    await group.stopAfter(() => action(recover))
  }
}

function postgres(delayed: Delayed): System<Recover>['start'] {
  return (action) =>
    withPostgres(delayed, async ({ localPort, pool }) => {
      const localPool = new pg.Pool({ ...clientOptions(localPort), idleTimeoutMillis: 0 })
      const runOn: RunOn = (host, load) => measurePostgres(host === 0 ? localPool : pool, load)
      await pool.query(accountsSchema)
      await action(() => runOn(1, recovery).then(() => runOn)).finally(() => localPool.end())
    })
}
