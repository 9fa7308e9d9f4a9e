/**
 * Benchmark of `openDatabase` beside dqlite, which also embeds a replicated SQLite. Three Go
 * programs embed Debian's build of it, as three Node programs embed Kontiki.
 *
 * The load comes from a follower's program, and the number in a name is the number of operations in
 * flight. An `insert` adds a row of 200 bytes, a `transaction` is the transfer on many rows of
 * transactions.ts, and a `get` reads one account by its key.
 *
 * Both systems sync their log on a majority before they acknowledge a write. Kontiki's entries have
 * statements, and those of dqlite have changed pages. A transfer takes two round trips and 12
 * messages in Kontiki, and six round trips and 14 messages in dqlite 1.11.
 */
import { waitFor } from '@kontiki/testing/internal/process/index.js'
import type { Row, Settings } from '../load/benchmark.js'
import { Group } from '../load/group.mjs'
import type { Measured } from '../load/loops.mjs'
import { type Figures, Rounds } from '../service/rounds.ts'
import { fixedTimeouts, type StartedSystem, type System, withSystems } from '../service/turns.ts'
import { withDqlite } from './dqlite-servers.ts'
import { explainDriver } from './missing-driver.ts'

export const about = 'inserts, transactions and reads by key in a follower, beside dqlite'

export const measureMs = 1000

export const runsItsRounds = true

export const systemNames = ['kontiki', 'dqlite']

export const kindNames = ['insert', 'transaction', 'get']

/** One of a system's three programs. Those of both systems answer the same requests. */
interface Member {
  ask<Answer>(ask: string, more?: object): Promise<Answer>
}

type Members = readonly Member[]

interface Workload {
  readonly kind: string
  readonly inFlight: number
}

const workloads: readonly Workload[] = [
  { kind: 'insert', inFlight: 1 },
  { kind: 'insert', inFlight: 64 },
  { kind: 'transaction', inFlight: 1 },
  { kind: 'transaction', inFlight: 9 },
  { kind: 'get', inFlight: 1 },
  { kind: 'get', inFlight: 64 },
]

const recovery = { inFlight: 1, warmUpMs: 0, measureMs: 20 }

const nameOf = ({ kind, inFlight }: Workload): string => `${kind}-${inFlight}`

const rateOf = (workload: Workload): string => `${nameOf(workload)}, /s`

export async function run(settings: Settings): Promise<Row[]> {
  const { chosenSystems = systemNames, kinds = kindNames, measureMs } = settings
  const chosen = workloads.filter(({ kind }) => kinds.includes(kind))
  const systems: System<Members>[] = chosenSystems.map((name) => ({
    name,
    start: name === 'dqlite' ? withDqlite : kontiki(chosen, 4 * measureMs),
  }))
  const rounds = new Rounds()
  await withSystems(systems, (started) =>
    rounds.measure(settings.rounds, started, chosen, (system, workload) =>
      measure(system, workload, measureMs),
    ),
  )
  console.log(`\n${rounds.table()}\n${rounds.ratios(['kontiki'], chosen.map(rateOf))}`)
  return rounds.rows('dqlite')
}

function measure(system: StartedSystem<Members>, workload: Workload, ms: number): Promise<Figures> {
  const name = nameOf(workload)
  const load = { ...workload, warmUpMs: 200, measureMs: ms }
  return system.takeTurn(async (members) => {
    const follower = await waitFor(`${system.name} commits again`, () => workingFollower(members))
    const { perSecond, failed, problem } = await follower.ask<Measured>(workload.kind, load)
    if (failed > 0) console.log(`  ${system.name}, ${name}: ${failed} failed with: ${problem}`)
    return { [rateOf(workload)]: perSecond, [`${name}, failures`]: failed }
  })
}

/** Returns a follower that can commit. The stop between two turns may have caused an election. */
async function workingFollower(members: Members): Promise<Member | null> {
  for (const member of members) {
    const { failed } = await member.ask<Measured>('transaction', recovery)
    if (failed === 0 && !(await member.ask<boolean>('leads'))) return member
  }
  return null
}

function kontiki(warming: readonly Workload[], warmingMs: number): System<Members>['start'] {
  return async (action) => {
    const starting = Group.start('sqlite/sqlite-member.js', { raft: fixedTimeouts })
    const group = await starting.catch(explainDriver)
    await group.stopAfter(async () => {
      // Node compiles the code meanwhile.
      for (const { kind, inFlight } of warming) {
        await group.askAll(kind, { inFlight, warmUpMs: 0, measureMs: warmingMs })
      }
      await action(group.members.map((_, at) => ({ ask: (ask, more) => group.ask(at, ask, more) })))
    })
  }
}
