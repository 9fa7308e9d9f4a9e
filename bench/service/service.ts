/**
 * The benchmark `service`: the mixed load of a web service, on Kontiki and on the usual servers.
 *
 * Three instances of a small shop serve requests that arrive at random times, whether or not
 * earlier ones have been answered. Each instance also runs a worker and holds a lock, and a task
 * runs every second. Each request reads one of 1,000 sessions, increments the user's rate limit,
 * and then does one of these:
 *
 * - 70 %: reads products by a list of ids.
 * - 15 %: inserts one to five rows into a table with indexes and foreign keys, and returns their
 *   ids.
 * - 5 %: updates a product with a subquery, and returns the row.
 * - 5 %: moves money between two of 1,000 accounts, in a transaction of five statements.
 * - 5 %: adds a job, whose handler inserts a row.
 *
 * The result is the highest rate that passes a step of `--seconds`. A step passes if nothing fails,
 * no lock is lost, each kind of request has a p99 below 250 ms from its planned arrival, and the
 * last job is done within a second of the last request. A short step can pass with a slight
 * overload, and miss rare pauses: use `--seconds 30` for a firmer result. Latencies, memory and CPU
 * time are those of the highest step that has passed. They include all processes except the load
 * balancer, and shared pages count once.
 *
 * The four systems take about eight minutes:
 *
 * - `kontiki` has default settings, apart from fixed election timeouts. This is the main figure.
 * - `optimistic` adds `{ optimistic: true }` to the transaction.
 * - `peer` runs the same code on PostgreSQL, Valkey and BullMQ. Valkey waits for no replica.
 * - `waiting-peer` is the peer, but its counters, locks and new jobs wait for a replica of Valkey.
 */
import type { Row, Settings } from '../load/benchmark.js'
import type { Group } from '../load/group.mjs'
import { Capacity, highestRate } from './capacity.ts'
import { Endurance, eventNames } from './endurance.ts'
import { recordedReleases, thisClone, unpackRelease } from './releases.ts'
import { Rounds } from './rounds.ts'
import { withKontiki, withPeer } from './systems.ts'
import { fixedTimeouts, inOrderOf, type StartedSystem, type System, withSystems } from './turns.ts'

export const about =
  'three instances with sessions, rate limits, SQL and jobs, under requests that arrive at ' +
  'random times; one host, real disk'

export const measureMs = 5000

export const runsItsRounds = true

/** The instances load the code of `--baseline` themselves, so that a deploy can mix releases. */
export const loadsBaseline = true

export const kindNames = eventNames

const ownSystems = ['kontiki', 'optimistic']
const defaultSystems = [...ownSystems, 'peer', 'waiting-peer']

export const systemNames = [...defaultSystems, ...recordedReleases]

export async function run(settings: Settings): Promise<Row[]> {
  const { minutes, rate } = settings
  if (minutes === undefined || rate === undefined) return compareSystems(settings)
  const { baseline, delayed, kinds: events = eventNames } = settings
  const rolledBack = baseline === undefined ? [] : [thisClone, baseline]
  const deploys = [
    ...rolledBack.map((library) => ({ library, isPartial: true })),
    { library: thisClone, isPartial: false },
  ]
  await withKontiki({ library: baseline ?? thisClone }, delayed, async (group) => {
    const endurance = new Endurance(group, { durationMs: 60_000 * minutes, rate, events, deploys })
    if (!(await endurance.run())) process.exitCode = 1
  })
  return []
}

async function compareSystems(settings: Settings): Promise<Row[]> {
  const { chosenSystems = defaultSystems, baseline } = settings
  const names = baseline === undefined ? chosenSystems : [...chosenSystems, 'baseline']
  const rounds = new Rounds()
  const systems = names.map((name) => ({ name, start: starterOf(name, settings) }))
  await withSystems(systems, (started) => measureRounds(started, settings, rounds))
  const ratios = settings.rate === undefined ? rounds.ratios(ownSystems, [highestRate]) : ''
  console.log(`\n${rounds.table()}\n${ratios}`)
  return rounds.rows('service')
}

function starterOf(name: string, { baseline, delayed }: Settings): System<Group>['start'] {
  if (name.endsWith('peer')) return (action) => withPeer(delayed, name === 'waiting-peer', action)
  const clone = (name === 'baseline' && baseline) || thisClone
  const library = recordedReleases.includes(name) ? unpackRelease(name) : clone
  const optimistic = name === 'optimistic'
  return (action) => withKontiki({ library, optimistic, raft: fixedTimeouts }, delayed, action)
}

async function measureRounds(
  systems: readonly StartedSystem<Group>[],
  settings: Settings,
  rounds: Rounds,
): Promise<void> {
  const capacities: Capacity[] = []
  for (const system of systems) capacities.push(await Capacity.warmUp(system, settings))
  for (let round = 1; round <= settings.rounds; round++) {
    console.log(`round ${round} of ${settings.rounds}`)
    while (capacities.some(({ needsStep }) => needsStep)) {
      for (const capacity of inOrderOf(round, capacities)) await capacity.step()
    }
    for (const capacity of capacities) rounds.add(capacity.name, capacity.endRound())
  }
}
