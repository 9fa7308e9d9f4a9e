/**
 * The benchmark `queue`: `store.queue` beside BullMQ. Both systems have three programs, inputs of
 * 200 bytes, empty handlers, and Kontiki's default retention. These are the kinds:
 *
 * - `jobs`, the default: the programs add jobs, and then run them, either 64 at once in all three
 *   programs, or one at a time beside a follower or replica. Then one program adds 40 jobs a second
 *   for idle workers.
 * - `backlog`: the time between two handlers of one worker, with 100 jobs and with up to a million.
 * - `steady`: 500 jobs a second for ten minutes, with a quota of 512 MiB.
 */
import { setTimeout as delay } from 'node:timers/promises'
import type { Row, Settings } from '../load/benchmark.js'
import { Group } from '../load/group.mjs'
import type { Measured } from '../load/loops.mjs'
import { columns, figure, median } from '../load/table.mjs'
import { installBullMq } from './bullmq.ts'
import type { Handled } from './queue-member.ts'
import { findServer, withServers } from './valkey.ts'

export const about =
  'store.queue in three members, and BullMQ in three programs with two replicas and ' +
  'appendfsync always; one host, real disk'

export const measureMs = 2000

export const kindNames = ['jobs', 'backlog', 'steady']

const all = [0, 1, 2]
const mebi = 2 ** 20

/** The figures of one system, by their names. */
type Figures = Record<string, number>

let rounds = 0

export async function run({ kinds = ['jobs'], measureMs, delayed, hasRedis }: Settings) {
  const rows: Row[] = []
  const measure = async (
    system: string,
    given: object,
    use: (group: Group) => Promise<Figures>,
  ) => {
    const group = await Group.start('redis/queue-member.js', given, 3, delayed)
    for (const [name, value] of Object.entries(await use(group).finally(() => group.stop()))) {
      const unit = /jobs\/s|µs|\bms|MiB/.exec(name)?.[0].replace('µ', 'u') ?? ''
      rows.push({ what: `${system}: ${name}`, value, unit, isPrinted: true })
    }
  }
  const kontiki = () => measure('queue', {}, (group) => compared(group, measureMs, async () => 0))
  const bullMq = async (): Promise<void> => {
    if (!hasRedis) return
    const { version } = findServer()
    if (rounds === 1) console.log(`Node ${process.version}; ${version}`)
    installBullMq()
    // BullMQ waits for no replica, so a program on the primary's host would meet no delay at all.
    await withServers(delayed, ({ remotePort: primaryPort, connect }) => {
      const servers = all.map(connect)
      const cpuUs = async (): Promise<number> => {
        const infos = await Promise.all(servers.map((server) => server.info('cpu')))
        return 1e6 * sum((infos.join().match(/(?<=used_cpu_(sys|user):)[\d.]+/g) ?? []).map(Number))
      }
      return measure('BullMQ', { primaryPort }, (group) => compared(group, measureMs, cpuUs))
    })
  }
  // The second system can suffer from the writes of the first, so they take turns.
  const systems = rounds++ % 2 ? [bullMq, kontiki] : [kontiki, bullMq]
  if (kinds.includes('jobs')) for (const system of systems) await system()
  if (kinds.includes('backlog')) await measure('queue', {}, (group) => backlog(group, measureMs))
  // This is the default quota in a container of 2 GiB.
  const small = { quotaBytes: 512 * mebi }
  if (kinds.includes('steady')) await measure('queue', small, (group) => steady(group, measureMs))
  return rows
}

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0)

/** Divides 64 calls or jobs among the three programs. */
const shareOf = (number: number): number => (number === 0 ? 22 : 21)

function askAll<Answer>(group: Group, ask: string, more?: (number: number) => object, some = all) {
  return Promise.all(some.map((number) => group.ask<Answer>(number, ask, more?.(number))))
}

/** Stops some workers after this many handlers, and returns their times. */
async function stopAfter(group: Group, count: number, some = all): Promise<Handled[]> {
  while (sum(await askAll(group, 'count', undefined, some)) < count) await delay(50)
  return askAll(group, 'stop', undefined, some)
}

/** Adds jobs, runs them, and then adds single jobs for idle workers. */
async function compared(group: Group, measureMs: number, serversCpuUs: () => Promise<number>) {
  const figures: Figures = {}
  const usage = async (): Promise<[number, number]> => {
    const found = await askAll<{ cpuUs: number; entries: number }>(group, 'usage')
    const cpuUs = sum(found.map((one) => one.cpuUs)) + (await serversCpuUs())
    return [cpuUs, Math.max(...found.map((one) => one.entries))]
  }
  const note = async (name: string, perSecond: number, count: number, before: [number, number]) => {
    const [cpuUs, entries] = await usage()
    figures[`${name}, jobs/s`] = perSecond
    figures[`${name}, CPU µs per job`] = (cpuUs - before[0]) / count
    if (entries > 0) figures[`${name}, log entries per job`] = (entries - before[1]) / count
  }
  // Node compiles the code during these jobs and the first passes, which the last ones replace.
  const warming = Math.ceil(9 * measureMs)
  await askAll(group, 'fill', () => ({ count: warming }))
  await askAll(group, 'work', (number) => ({ concurrency: shareOf(number) }))
  await stopAfter(group, 3 * warming)
  for (const level of [64, 1, 64, 1]) {
    const some = level === 1 ? [await group.find('follows')] : all
    const share = (number: number): number => Math.min(level, shareOf(number))
    let before = await usage()
    const load = (number: number) => ({ inFlight: share(number), measureMs })
    const added = await askAll<Measured & { ran: number }>(group, 'add', load, some)
    if (added.some(({ failed }) => failed > 0)) throw new Error('a call of add has failed')
    const count = sum(added.map(({ ran }) => ran))
    await note(`add-${level}`, sum(added.map(({ perSecond }) => perSecond)), count, before)
    before = await usage()
    await askAll(group, 'work', (number) => ({ concurrency: share(number) }), some)
    const workers = await stopAfter(group, count, some)
    if (level > 1) Object.assign(figures, await sharesOf(group, `run-${level}`, workers))
    const handled = workers.filter(({ firstMs }) => firstMs > 0)
    const fromMs = Math.min(...handled.map(({ firstMs }) => firstMs))
    const ms = Math.max(...handled.map(({ lastMs }) => lastMs)) - fromMs
    await note(`run-${level}`, (1000 * count) / ms, count, before)
  }
  return { ...figures, ...(await addSingleJobs(group, measureMs)) }
}

/** Returns each instance's share of the jobs. The first is the one that adds single jobs. */
async function sharesOf(group: Group, name: string, workers: readonly Handled[]): Promise<Figures> {
  const follows = await group.askAll<boolean>('follows')
  const leaderLast = all.toSorted((a, b) => Number(follows[b]) - Number(follows[a]))
  const counts = leaderLast.map((number) => workers[number]?.waitsMs.length ?? 0)
  return Object.fromEntries(
    counts.map((count, at) => [
      `${name}, % run by instance ${at + 1}`,
      (100 * count) / sum(counts),
    ]),
  )
}

/** One instance adds jobs for the idle workers of all three. */
async function addSingleJobs(group: Group, measureMs: number): Promise<Figures> {
  await askAll(group, 'work', (number) => ({ concurrency: shareOf(number) }))
  await delay(500)
  const single = { count: Math.ceil(measureMs / 10), perSecond: 40 }
  const [error] = await group.ask<string[]>(await group.find('follows'), 'addSteadily', single)
  if (error !== undefined) throw new Error(error)
  const workers = await stopAfter(group, single.count)
  const figures = await sharesOf(group, 'single jobs', workers)
  const waitsMs = workers.flatMap((one) => one.waitsMs)
  waitsMs.sort((a, b) => a - b)
  figures['add to handler, median ms'] = median(waitsMs) as number
  figures['add to handler, p99 ms'] = waitsMs[Math.ceil(0.99 * waitsMs.length) - 1] as number
  return figures
}

/** Measures the mean time between two handlers of one worker, while the backlog grows. */
async function backlog(group: Group, measureMs: number): Promise<Figures> {
  const count = Number(process.env.KONTIKI_BENCH_KEYS ?? 500_000)
  const figures: Figures = {}
  const claim = async (name: string, concurrency = 1): Promise<void> => {
    const number = await group.find('follows')
    await group.ask(number, 'work', { concurrency, adds: true })
    await delay(2 * measureMs)
    const [firstMs = Number.NaN, ...others] = (await group.ask<Handled>(number, 'stop')).waitsMs
    if (concurrency > 1) return
    figures[`claim with ${name}, mean ms`] = sum(others) / others.length
    figures[`first claim with ${name}, ms`] = firstMs
  }
  const fill = (delay?: string) => askAll(group, 'fill', () => ({ count: count / 3, delay }))
  await group.ask(0, 'fill', { count: 100 })
  for (const concurrency of [64, 1, 1]) await claim('100 waiting', concurrency)
  await fill('24h')
  await claim(`${figure(count)} delayed`)
  await fill()
  await claim(`${figure(count)} delayed and as many waiting`)
  return figures
}

/** Adds and runs 500 jobs a second, in ten steps of 30 measurements each: a minute by default. */
async function steady(group: Group, measureMs: number): Promise<Figures> {
  const load = { count: Math.ceil(5 * measureMs), perSecond: 500 / 3 }
  const errors: string[] = []
  await askAll(group, 'work', (number) => ({ concurrency: shareOf(number) }))
  for (let step = 1; step <= 10; step++) {
    errors.push(...(await askAll<string[]>(group, 'addSteadily', () => load)).flat())
    const sizes = await askAll<Figures>(group, 'size')
    const [bytes, history, resident] = ['bytes', 'historyBytes', 'residentBytes'].map((name) => {
      return figure(Math.max(...sizes.map((one) => one[name] as number)) / mebi)
    })
    const sizeText = `store ${bytes} MiB, of which history ${history}; memory ${resident} MiB`
    console.log(`${figure((step * load.count) / load.perSecond)} s: ${sizeText}`)
  }
  for (const error of new Set(errors)) console.log(error)
  const handled = await stopAfter(group, 30 * load.count - errors.length)
  const usages = await askAll<{ peakBytes: number }>(group, 'usage')
  return {
    'steady, jobs run': sum(handled.map(({ waitsMs }) => waitsMs.length)),
    'steady, calls of add refused': errors.length,
    'steady, peak MiB of a member': Math.max(...usages.map((one) => one.peakBytes)) / mebi,
  }
}

/** Returns the table of the medians of all rounds. */
export function report(figures: readonly Row[]): string {
  const rows = figures.flatMap(({ what, value }) => {
    const [, name] = what.split(/^queue: /)
    if (name === undefined) return []
    const other = figures.find((row) => row.what === `BullMQ: ${name}`)?.value
    return [[name, ...[value, other, other && value / other].map(figure)]]
  })
  return rows.length === 0 ? '' : `\n${columns(['figure', 'Kontiki', 'BullMQ', 'ratio'], rows)}`
}
