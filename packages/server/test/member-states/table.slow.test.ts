/** Each state of a member against each way in, with and without access control. */
import { readFileSync } from 'node:fs'
import { copyStates } from 'kontiki/internal/consensus/replica/index.js'
import {
  memberOf,
  openStoreMember,
  type RunningStore,
} from 'kontiki/internal/store/open-store/index.js'
import { expect, onTestFinished, test } from 'vitest'
import { sampleOf } from '../../../../test/harness/sample.ts'
import { Cluster } from './cluster.ts'
import { isServed, openRoutes, routesByColumn, routesOf } from './routes.ts'
import { states } from './states.ts'
import { openPorts, type Ports, probes, waysIn } from './ways-in.ts'

type Row = Readonly<Record<string, string>>

/** `-`: a member in a thread has no port for etcd's clients. */
function readTable(name: string): ReadonlyMap<string, Row> {
  const lines = readFileSync(new URL(name, import.meta.url), 'utf8')
    .trim()
    .split('\n')
  const [[, ...columns] = [], ...rows] = lines.map((line) => line.trim().split(/ {2,}/))
  const cellsOf = (cells: string[]) => columns.map((column, at) => [column, cells[at]])
  return new Map(rows.map(([name = '', ...cells]) => [name, Object.fromEntries(cellsOf(cells))]))
}

/** What a member says about itself. `ready` does not wait for a member whose disk is full. */
const aboutItself = readTable('about-itself.txt')

/** A member with intact data serves stale reads, and one that knows a leader redirects clients. */
const withoutAccessControl = readTable('without-access-control.txt')

/** An administrator can get the data out of a member that has lost its majority. */
const asRoot = readTable('as-root.txt')

/** Until its first start has ended, a cluster has no users, and nothing to hide. */
const isWithoutUsers = (state: string) => state === 'first start, alone'

/** The overview has no keys. It is refused only if a leader can check the user. */
const showOverviewToEve: readonly string[] = [
  'restarted alone, log',
  'restarted alone, snapshot',
  'waits to be added',
  'new learner, catching up',
  'damaged log, alone',
  'lost files, alone',
  'restored, waiting',
  'thread, restarted alone',
]

/** An attempt that should fail counts as refused after this time. */
const refusedAfterMs = 1500

/** Tries the ways of a row. Those that should fail run last, so that no other call delays them. */
async function tryRow(ports: Ports, user: string, expected: Row): Promise<Row> {
  const ways = Object.entries({ ...probes, ...waysIn }).filter(([way]) => way in expected)
  const seen: Record<string, string> = { ...expected }
  for (const isRefused of [false, true]) {
    const signal = AbortSignal.timeout(isRefused ? refusedAfterMs : 20_000)
    const due = ways.filter(
      ([way]) => expected[way] !== '-' && isRefused === (expected[way] === 'no'),
    )
    const attempts = due.map(async ([way, attempt]) => {
      seen[way] = await attempt({ ...ports, user, signal }).catch(() => 'no')
    })
    await Promise.all(attempts)
  }
  return seen
}

async function enter(state: string, hasUsers: boolean): Promise<Ports> {
  const cluster = await Cluster.make(hasUsers)
  onTestFinished(() => cluster.remove())
  await states[state as keyof typeof states](cluster)
  const ports = await openPorts(cluster)
  if (state === 'closed') await cluster.close('c')
  const { copy = '-' } = (memberOf(cluster.member('c')) ?? {}) as Partial<RunningStore>
  // A new member cannot ask the leader before it has the member credential.
  const lacksCredential = hasUsers && state === 'new learner, catching up'
  const expected = { ...aboutItself.get(state), ...(lacksCredential && { ready: 'no' }) }
  expect.soft({ ...(await tryRow(ports, '', expected)), copy }).toEqual(expected)
  return ports
}

test('each state and each route is in the table', async () => {
  for (const table of [aboutItself, withoutAccessControl, asRoot]) {
    expect([...table.keys()]).toEqual(Object.keys(states))
  }
  const copies = [...aboutItself.values()].map(({ copy }) => copy)
  expect(new Set(copies)).toEqual(new Set([...copyStates, '-']))
  expect(Object.keys(asRoot.get('steady') ?? {})).toEqual(Object.keys(waysIn))
  expect(Object.keys(waysIn)).toEqual(expect.arrayContaining(Object.keys(routesByColumn)))

  const member = await openStoreMember({ id: 'a', servers: 'a=127.0.0.1:0', storage: 'memory' })
  onTestFinished(() => member.close())
  const listed = [...openRoutes, ...Object.values(routesByColumn).flat()]
  expect(listed.sort()).toEqual(routesOf(member).sort())
})

const chosen = sampleOf('the states of a member', Object.keys(states), 5)

test.for(chosen)('without access control: %s', async (state) => {
  const ports = await enter(state, false)
  const expected = withoutAccessControl.get(state) ?? {}
  expect(await tryRow(ports, '', expected)).toEqual(expected)
})

test.for(chosen)('with access control: %s', async (state) => {
  const ports = await enter(state, true)
  const ofRoot = asRoot.get(state) ?? {}
  expect.soft(await tryRow(ports, 'root', ofRoot), 'root').toEqual(ofRoot)
  if (isWithoutUsers(state)) return

  const refused = Object.entries(ofRoot).map(([way, cell]) => [way, cell === '-' ? '-' : 'no'])
  const overview = showOverviewToEve.includes(state) ? 'yes' : 'no'
  const ofEve = { ...Object.fromEntries(refused), overview }
  expect.soft(await tryRow(ports, 'eve', ofEve), 'a deleted administrator').toEqual(ofEve)

  const attempt = { ...ports, user: '', signal: AbortSignal.timeout(refusedAfterMs) }
  const routes = Object.values(routesByColumn).flat()
  const answers = await Promise.all(routes.map((route) => isServed(attempt, route)))
  expect(
    routes.filter((_, at) => answers[at]),
    'served without a login',
  ).toEqual([])
})
