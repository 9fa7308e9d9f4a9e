/** Benchmark of generated SQL statements, alone and 1,000 at once, beside earlier releases. */
import { Random } from 'kontiki/internal/base/random.js'
import type { Row } from '../load/benchmark.d.ts'
import { Group } from '../load/group.mjs'
import { MissingPeer } from '../peers/line-process.mjs'
import { drawStatement, type Generated } from './generated-sql.ts'
import { thisClone, unpackRelease } from './releases.js'
import type { Timing } from './statement-member.ts'

export const about = 'pauses and CPU time of generated SQL statements, beside 0.6.0 and 0.7.0'
export const roundsByDefault = 1

const earlierReleases = ['0.6.0', '0.7.0']
const names = ['this clone', ...earlierReleases]

const statementCount = 120
/** A statement's time is that of its fastest run, which lacks the costs of a first use. */
const runsAlone = 8
const burstSize = 1000
const burstCount = 12
/** A burst of a statement that is slower in any release would take too long. */
const burstStatementMsMax = 2
const pauseAimMs = 50

/** One call, with its fastest time and its longest pause for each of `names`. */
interface Measured {
  readonly statements: readonly Generated[]
  readonly timings: readonly Timing[]
}

export async function run(): Promise<Row[]> {
  if (process.platform !== 'linux') throw new MissingPeer('it reads CPU times from /proc')
  const members: Group[] = []
  try {
    for (const library of [thisClone, ...earlierReleases.map(unpackRelease)]) {
      members.push(await Group.start('dist/statement-member.js', { library }, 1))
    }
    return await measureAll(members)
  } finally {
    for (const member of members) await member.stop()
  }
}

async function measureAll(members: readonly Group[]): Promise<Row[]> {
  const random = new Random(1)
  const alone: Measured[] = []
  for (let i = 0; i < statementCount; i++) {
    alone.push(await measure(members, [drawStatement(random)], 1, runsAlone))
  }
  const short = alone
    .filter(({ timings }) => timings.every(({ ms }) => ms < burstStatementMsMax))
    .flatMap(({ statements }) => statements)
  const bursts: Measured[] = []
  for (const statement of short.slice(0, burstCount)) {
    bursts.push(await measure(members, [statement], burstSize, 2))
  }
  // A comment makes each statement new, so that each one is prepared and analyzed.
  const mixed = Array.from({ length: burstSize }, (_, i) => {
    const { sql, params } = random.pick(short)
    return { sql: `/* ${i} */ ${sql}`, params }
  })
  return [
    ...summarize('alone', alone),
    ...summarize(`${burstSize} copies at once`, bursts),
    ...summarize(`${burstSize} new ones at once`, [await measure(members, mixed, 1, 1)]),
  ]
}

/** Lets the releases take turns, so that a drift of the host's speed affects all alike. */
async function measure(
  members: readonly Group[],
  statements: readonly Generated[],
  copies: number,
  runs: number,
): Promise<Measured> {
  const timings: Timing[] = members.map(() => ({ ms: Infinity, pauseMs: 0 }))
  for (let i = 0; i < runs; i++) {
    for (const [at, member] of members.entries()) {
      const { ms, pauseMs } = await member.ask<Timing>(0, 'time', { statements, copies })
      const known = timings[at] as Timing
      timings[at] = { ms: Math.min(ms, known.ms), pauseMs: Math.max(pauseMs, known.pauseMs) }
    }
  }
  return { statements, timings }
}

/** Prints each call that pauses for too long, or got twice as slow. Returns the totals. */
function summarize(kind: string, calls: readonly Measured[]): Row[] {
  const rows: Row[] = []
  const own = ({ timings }: Measured): Timing => timings[0] as Timing
  for (const call of calls.filter((one) => own(one).pauseMs > pauseAimMs)) {
    print(`${kind}, a pause of ${own(call).pauseMs.toFixed(0)} ms`, call)
  }
  for (const [at, name] of names.entries()) {
    const other = ({ timings }: Measured): Timing => timings[at] as Timing
    const value = Math.max(...calls.map((call) => other(call).pauseMs))
    rows.push({ what: `${kind}: longest pause of ${name}`, unit: 'CPU ms', value })
    if (at === 0) continue
    const slower = calls.filter((call) => own(call).ms > 2 * other(call).ms)
    for (const call of slower) {
      const times = `${own(call).ms.toFixed(2)} ms, and ${other(call).ms.toFixed(2)} in ${name}`
      print(`${kind}, ${times}`, call)
    }
    const unit = `of ${calls.length}`
    rows.push({ what: `${kind}: twice as slow as in ${name}`, unit, value: slower.length })
  }
  return rows
}

function print(finding: string, { statements }: Measured): void {
  const [{ sql, params }] = statements as [Generated]
  const values = params.length > 6 ? `${params.length} values` : JSON.stringify(params)
  const text = `${sql.replace(/(\?, ){3,}/, '…, ')} with ${values}`
  process.stdout.write(`${finding}: ${statements.length > 1 ? 'the mix' : text}\n`)
}
