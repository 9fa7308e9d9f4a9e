/** The benchmark `redis`: the same calls of a Node program, of Kontiki and of Valkey or Redis. */
import type { Row, Settings } from '../load/benchmark.js'
import { type Delayed, Group } from '../load/group.mjs'
import type { Measured } from '../load/loops.mjs'
import { columns, figure, median } from '../load/table.mjs'
import { fixedTimeouts, inOrderOf, type System, withSystems } from '../service/turns.ts'
import { findServer, withValkey } from './valkey.ts'
import { fill, type Load, measure, workloads } from './workloads.ts'

export const about =
  'openStore in a member that does not lead, and ioredis with two replicas, appendfsync always ' +
  'and WAIT 1 after each write; one host, real disk'

export const measureMs = 1500

export const kindNames = ['idle', ...Object.keys(workloads)]

const levels = [1, 64]

/** The first pass shows new servers. Node still compiles much code in the second. */
const allPasses = [': new', ': warm-up', '']

const recovery: Load = { kind: 'put', inFlight: 1, measureMs: 50 }

/** Lets a system recover from its stop, and measures one load of a pass. */
type Step = (load: Load, pass: string) => Promise<Row[]>

let round = 0

export async function run(settings: Settings): Promise<Row[]> {
  const { kinds = kindNames, measureMs, delayed, hasRedis } = settings
  round += 1
  if (round === 1 && hasRedis)
    console.log(`Kontiki on Node ${process.version}; ${findServer().version}`)
  const rows: Row[] = []
  const kontiki: System<Step> = {
    name: 'kontiki',
    async start(action) {
      const group = await Group.start('redis/redis-member.js', { raft: fixedTimeouts }, 3, delayed)
      await group.stopAfter(async () => {
        await group.ask(0, 'fill')
        if (kinds.includes('idle')) rows.push(...(await idle(group, measureMs)))
        await action((load, pass) => measureKontiki(group, load, pass))
      })
    },
  }
  // Many calls at once come first, because Node compiles the code sooner then.
  const loads = kinds
    .filter((kind) => kind !== 'idle')
    .flatMap((kind) => levels.toReversed().map((inFlight) => ({ kind, inFlight, measureMs })))
  await withSystems(hasRedis ? [kontiki, valkey(delayed)] : [kontiki], async (systems) => {
    for (const pass of allPasses) {
      for (const load of loads) {
        for (const system of inOrderOf(round, systems)) {
          rows.push(...(await system.takeTurn((step) => step(load, pass))))
        }
      }
    }
  })
  return rows
}

async function measureKontiki(group: Group, load: Load, pass: string): Promise<Row[]> {
  await group.askAll('measure', recovery)
  const follower = await group.find('follows')
  const before = await totals(group)
  const measured = await group.ask<Measured>(follower, 'measure', load)
  const rate = rowOf('store', load, pass, measured)
  if (load.kind !== 'lock' || pass !== '') return [rate]
  const after = await totals(group)
  const entries = (after.entries - before.entries) / measured.ran
  const cpu = (after.cpu - before.cpu) / measured.ran
  return [
    rate,
    { what: `${rate.what}: log entries`, unit: 'each lock', value: entries },
    { what: `${rate.what}: CPU of all members`, unit: 'us/lock', value: cpu },
  ]
}

function valkey(delayed: Delayed): System<Step> {
  const start: System<Step>['start'] = (action) =>
    withValkey(delayed, async (calls, withoutWait) => {
      await fill(calls)
      await action(async (load, pass) => {
        await measure(calls, recovery)
        const rate = rowOf('redis', load, pass, await measure(calls, load))
        if (pass !== '') return [rate]
        return [rate, rowOf('unconfirmed', load, pass, await measure(withoutWait, load))]
      })
    })
  return { name: 'redis', start }
}

function rowOf(system: string, load: Load, pass: string, { perSecond, failed }: Measured): Row {
  const what = `${system} ${load.kind}-${load.inFlight}${pass}`
  return { what, unit: '/s', isPrinted: true, value: perSecond, failed }
}

/** Returns the length of the log, and the CPU time of the three members together. */
async function totals(group: Group): Promise<{ entries: number; cpu: number }> {
  const all = await group.askAll<[number, number]>('totals')
  const cpu = all.reduce((sum, [, own]) => sum + own, 0)
  return { entries: Math.max(...all.map(([applied]) => applied)), cpu }
}

/** Returns the means of the three members. */
async function idle(group: Group, measureMs: number): Promise<Row[]> {
  const all = await group.askAll<[number, number]>('idle', { measureMs })
  const mean = (at: 0 | 1): number => all.reduce((sum, one) => sum + one[at], 0) / all.length
  return [
    { what: 'store idle: CPU of a member', unit: '%', value: mean(0) },
    { what: 'store idle: wake-ups of a member', unit: 'each second', value: mean(1) },
  ]
}

/** Returns the table of the medians of all rounds. The summary leaves out the stale reads. */
export function report(figures: readonly Row[]): string {
  const rateOf = (what: string) => figures.find((row) => row.what === what)?.value ?? Number.NaN
  const ratioOf = (name: string): number => rateOf(`store ${name}`) / rateOf(`redis ${name}`)
  const names = kindNames
    .flatMap((kind) => levels.map((inFlight) => `${kind}-${inFlight}`))
    .filter((name) => !Number.isNaN(ratioOf(name)))
  if (names.length === 0) return ''
  const counted = names.filter((name) => !name.startsWith('stale'))
  const summary = (name: string, of: (ratios: number[]) => number | null): string[] => {
    const values = ['', ': new'].map((pass) => of(counted.map((one) => ratioOf(one + pass))))
    return [`${name}, without stale`, '', '', ...values.map(figure), '']
  }
  const table = columns(
    ['workload', 'Kontiki /s', 'Redis /s', 'ratio', 'when new', 'Redis without WAIT /s'],
    [
      ...names.map((name) => {
        const rates = [rateOf(`store ${name}`), rateOf(`redis ${name}`)]
        const ratios = [ratioOf(name), ratioOf(`${name}: new`)]
        return [name, ...[...rates, ...ratios, rateOf(`unconfirmed ${name}`)].map(figure)]
      }),
      summary(
        'geometric mean',
        (all) => all.reduce((a, b) => a * b, 1) ** (1 / all.length) || null,
      ),
      summary('median', median),
    ],
  )
  const failures = figures.filter(
    ({ what, failed }) => /^(store|redis|unconfirmed) /.test(what) && failed,
  )
  const notes = failures.map(({ what, failed }) => `${what}: ${failed} calls failed\n`)
  return `\n${table}${notes.join('')}`
}
