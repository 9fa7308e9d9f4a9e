/**
 * The benchmark `sweep`: each feature through each interface, beside its natural peer. It looks for
 * slow corners. Each row is one operation, whose result is checked: if a row fails, the exit status
 * is 1. The `n` in a row's name is the size of its group. The files `*-rows.ts` have the groups,
 * which `--kinds` selects. `npm run test:slow -- orms.slow` installs the ORMs and libSQL's client.
 *
 * The peer of SQL and the ORMs is node:sqlite on a file, and that of the store is one server of
 * Valkey. Both sync each write. With `--members 3`, the program is a follower or is given a
 * follower's address, and the rows that open a store include the start of the other members. Of the
 * peers, only etcd then has three members too. `start` always has one member, and `course` three.
 *
 * In each round, each system runs a group in a new process: at a tenth of the size, and then in a
 * new directory at the full size. There is no other warm-up, so a row can vary by a third. The
 * systems change their order from round to round. The columns are:
 *
 * - ms, CPU ms: the medians of Kontiki's times. CPU time includes all servers, helpers and
 *   commands.
 * - growth: the CPU time, divided by that at a tenth of the size. Well above 10, the cost grows
 *   faster than the input.
 * - ratio: Kontiki's time divided by the peer's, with its range. Less is better.
 * - gain, CPU gain: the time of `--baseline` divided by that of this clone. More is better.
 */
import { fileURLToPath } from 'node:url'
import type { Row, Settings } from '../load/benchmark.js'
import { Group } from '../load/group.mjs'
import { MissingPeer } from '../peers/line-process.mjs'
import { ormFolder } from './orm-packages.ts'
import { type SweepGroup, sizeOf } from './sweep-group.ts'
import { groups } from './sweep-groups.ts'
import { GroupResults, type Side, summaryOf } from './sweep-results.ts'
import type { SideRequest, SideTimes } from './sweep-side.ts'

export const about = 'each feature through each interface, beside its natural peer; times in ms'

export const runsItsRounds = true

export const roundsByDefault = 1

/** The sweep starts the baseline itself, so that the builds alternate group by group. */
export const loadsBaseline = true

export const kindNames = groups.map(({ name }) => name)

export const systemNames = ['kontiki', 'peer']

export async function run(settings: Settings): Promise<Row[]> {
  const { kinds = kindNames } = settings
  const all: GroupResults[] = []
  for (const group of groups.filter(({ name }) => kinds.includes(name))) {
    if (!isInstalled(group.name, group.checkInstalled)) continue
    const results = await measureGroup(group, settings)
    process.stdout.write(results.table())
    if (results.hasFailed) process.exitCode = 1
    all.push(results)
  }
  process.stdout.write(summaryOf(all))
  return all.flatMap((results) => results.rows())
}

function isInstalled(what: string, check?: () => unknown): boolean {
  try {
    check?.()
    return true
  } catch (error) {
    if (!(error instanceof MissingPeer)) throw error
    process.stdout.write(`\n${what} is left out: ${error.message}\n`)
    return false
  }
}

function sidesOf({ name, peer }: SweepGroup, settings: Settings): Side[] {
  const { chosenSystems = systemNames, baseline } = settings
  const sides: Side[] = []
  if (chosenSystems.includes('kontiki')) sides.push('kontiki')
  if (baseline !== undefined) sides.push('baseline')
  if (peer === undefined || !chosenSystems.includes('peer')) return sides
  return isInstalled(`the peer of ${name}`, peer.checkInstalled) ? [...sides, 'peer'] : sides
}

async function measureGroup(group: SweepGroup, settings: Settings): Promise<GroupResults> {
  const { scale, members, rounds, baselineBenchmarks } = settings
  const [size, smallSize] = [sizeOf(group, scale), sizeOf(group, scale / 10)]
  const sides = sidesOf(group, settings)
  const results = new GroupResults(group, size, smallSize)
  for (let round = 0; round < rounds; round++) {
    for (const side of round % 2 === 0 ? sides : sides.toReversed()) {
      const folder = side === 'baseline' ? baselineBenchmarks : new URL('..', import.meta.url)
      const program = fileURLToPath(new URL('sweep/sweep-side.js', folder))
      const isKontiki = side !== 'peer'
      const request = { group: group.name, size, smallSize, isKontiki, members, ormFolder }
      results.add(side, await measureSide(program, request))
    }
  }
  return results
}

async function measureSide(program: string, request: SideRequest): Promise<SideTimes> {
  try {
    const side = await Group.start(program, {}, 1)
    return await side.stopAfter(() => side.ask<SideTimes>(0, 'measure', request))
  } catch (error) {
    return { small: {}, full: {}, problems: [(error as Error).message] }
  }
}
