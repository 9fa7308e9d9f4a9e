/**
 * The benchmark `etcd`: the same workloads through the same client, against Kontiki and etcd. Each
 * round starts new clusters, which take turns. ../peers/etcd has the client. For another version of
 * etcd, put it first in `PATH`.
 *
 * One client on all three endpoints stores 10,000 objects of 2 KiB, and then runs the workloads
 * three times. The number in a name is the number of operations in flight. One operation is:
 *
 * - `put`: a put. With `put-1`, a bare exchange of Node processes only sends and syncs the same
 *   messages.
 * - `update`: a put of 4 KiB if the key has the known revision, as Kubernetes updates an object.
 * - `large-put`: a put of 100 KiB.
 * - `get`, `serializable`: a linearizable or serializable get of an object.
 * - `page`: a range of 500 objects. It can rarely fail with `unexpected EOF`, through a race in
 *   Debian's grpc-go (https://github.com/grpc/grpc-go/pull/5494).
 * - `lease`: a grant, a put with that lease, and the revocation.
 * - `lock`: taking and releasing one shared lock.
 * - `watch`: a put whose event goes to 200 watchers. In `watch-delay`, each writer waits for its
 *   events.
 * - `rate`: one of 1,000 puts per second.
 *
 * `idle` measures CPU time, wake-ups and memory without a load. `restart` and `crash` measure from
 * the start of one member, after SIGTERM or SIGKILL, until it has answered a linearizable read.
 */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { connect } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { waitFor } from '@kontiki/testing/internal/process/index.js'
import type { Row, Settings } from '../load/benchmark.js'
import { makeDirectory } from '../load/group.mjs'
import { columns, figure, median } from '../load/table.mjs'
import { buildDriver, LineProcess } from '../peers/line-process.mjs'
import { inOrderOf, type StartedSystem, type System, withSystems } from '../service/turns.ts'
import { measureBareExchange } from './bare-exchange.ts'
import { EtcdServers, kontikiOn, packages, tlsFilesOf } from './etcd-servers.ts'

export const about =
  "Kontiki and etcd through etcd's client for Go, on all endpoints of three members; one host, " +
  'real disk, synced before each acknowledgement; the CPU time is that of all members together'

export const measureMs = 2000

interface Workload {
  readonly ask: string
  readonly inFlight?: number
  readonly payloadBytes?: number
  readonly perSecond?: number
  /** The figure is the 99th percentile of the latency, and not the throughput. */
  readonly isDelay?: true
}

const workloads: Readonly<Record<string, Workload>> = {
  'put-1': { ask: 'put', inFlight: 1, payloadBytes: 256 },
  'put-64': { ask: 'put', inFlight: 64, payloadBytes: 256 },
  'put-512': { ask: 'put', inFlight: 512, payloadBytes: 256 },
  'update-64': { ask: 'update', inFlight: 64, payloadBytes: 4096 },
  'large-put-8': { ask: 'put', inFlight: 8, payloadBytes: 100 * 1024 },
  'get-1': { ask: 'get', inFlight: 1 },
  'get-64': { ask: 'get', inFlight: 64 },
  'serializable-64': { ask: 'stale', inFlight: 64 },
  'page-4': { ask: 'page', inFlight: 4 },
  'lease-32': { ask: 'lease', inFlight: 32, payloadBytes: 256 },
  'lock-8': { ask: 'lock', inFlight: 8 },
  'watch-8': { ask: 'events', inFlight: 8, payloadBytes: 256 },
  'watch-delay': { ask: 'watch', inFlight: 8, payloadBytes: 256, isDelay: true },
  rate: { ask: 'put', perSecond: 1000, payloadBytes: 256, isDelay: true },
}

export const kindNames = ['idle', ...Object.keys(workloads), 'restart', 'crash']

interface Measured {
  readonly ran: number
  readonly failed: number
  /** The error of an operation that has failed. */
  readonly problem?: string
  readonly seconds: number
  readonly p99Ms: number
  /** The messages that watches have received. */
  readonly messages: number
}

interface Running {
  readonly cluster: EtcdServers
  readonly client: LineProcess
}

/** The first pass shows new servers. Node still compiles much code in the second. */
const passes = ['new', 'warm-up', 'warm'] as const

const recovery = { inFlight: 1, payloadBytes: 256, measureMs: 50 }

let round = 0

export async function run(settings: Settings): Promise<Row[]> {
  const driver = buildDriver('etcd', { source: 'go.etcd.io/etcd/clientv3', packages })
  const certificates = settings.hasTls ? makeCertificates() : undefined
  const clientFiles = certificates ? tlsFilesOf(certificates, 'client') : []
  const rows: Row[] = []
  round += 1
  const systemOf = (name: string): System<Running> => ({
    name,
    async start(action) {
      const command = name === 'kontiki' ? kontikiOn(settings.node) : [name]
      const cluster = await EtcdServers.start(command, certificates, settings.delayed)
      if (round === 1) console.log(describe(name, command, settings))
      const client = new LineProcess(driver, [cluster.endpoints.join(), ...clientFiles])
      try {
        rows.push(...(await rowsOf(name, prepare(cluster, client, settings))))
        await action({ cluster, client })
      } finally {
        await client.kill()
        await cluster.stop()
      }
    },
  })
  try {
    await withSystems(inOrderOf(round, settings.systems).map(systemOf), async (systems) => {
      rows.push(...(await measureInTurns(systems, settings)))
    })
  } finally {
    if (certificates) rmSync(certificates, { recursive: true })
  }
  if (settings.delayMs === 0 && (settings.kinds ?? kindNames).includes('put-1')) {
    const value = await measureBareExchange(settings.measureMs)
    rows.push(Object.assign({ what: 'bare put-1', unit: '/s', value }, { isPrinted: true }))
  }
  return rows
}

function describe(system: string, [program = '']: string[], { hasTls }: Settings): string {
  const [version] = execFileSync(program, ['--version'], { encoding: 'utf8' }).split('\n')
  const what = system === 'kontiki' ? `Kontiki on Node ${version}` : version
  return `${what}, ${hasTls ? 'with' : 'without'} TLS`
}

function makeCertificates(): string {
  const directory = makeDirectory('certs')
  const kontiki = fileURLToPath(new URL('../../bin/kontiki.js', import.meta.url))
  const holders = ['--servers=e0=127.0.0.1:1,e1=127.0.0.1:2,e2=127.0.0.1:3', '--clients=client']
  execFileSync(process.execPath, [kontiki, 'certs', directory, ...holders])
  return directory
}

async function rowsOf(system: string, figures: AsyncIterable<Row>): Promise<Row[]> {
  const rows: Row[] = []
  for await (const row of figures) {
    rows.push({ ...row, what: `${system} ${row.what}`, isPrinted: true })
  }
  return rows
}

/** Fills a new cluster, and measures its restarts and its idle state before it is first stopped. */
async function* prepare(
  cluster: EtcdServers,
  client: LineProcess,
  { kinds = kindNames, measureMs }: Settings,
): AsyncGenerator<Row> {
  await ready(cluster, client)
  const emptyMiB = cluster.residentMiB / cluster.servers.length
  await client.ask('connect')
  await client.ask('fill')
  if (kinds.includes('restart') || kinds.includes('crash')) {
    await client.ask('put', { inFlight: 500, payloadBytes: 256, each: 40 })
    if (kinds.includes('crash')) yield* restart('crash', 'SIGKILL', cluster, client)
    if (kinds.includes('restart')) yield* restart('restart', 'SIGTERM', cluster, client)
    await client.ask('connect')
  }
  if (kinds.includes('idle')) {
    yield* idle(cluster, measureMs)
    yield { what: 'idle: memory of an empty member', unit: 'MiB', value: emptyMiB }
  }
}

async function measureInTurns(
  systems: readonly StartedSystem<Running>[],
  { kinds = kindNames, measureMs }: Settings,
): Promise<Row[]> {
  const rows: Row[] = []
  for (const pass of passes) {
    for (const [name, { isDelay }] of Object.entries(workloads)) {
      if (!kinds.includes(name) || (isDelay && pass === 'warm-up')) continue
      for (const system of systems) {
        const step = (running: Running): Promise<Row[]> =>
          rowsOf(system.name, measure(running, name, pass, measureMs))
        rows.push(...(await system.takeTurn(step)))
      }
    }
  }
  return rows
}

async function* measure(
  { cluster, client }: Running,
  name: string,
  pass: (typeof passes)[number],
  measureMs: number,
): AsyncGenerator<Row> {
  const { ask, isDelay, ...load } = workloads[name] as Workload
  // The stop between two turns may have caused an election.
  await client.ask('ready')
  await client.ask('put', recovery)
  const before = cluster.cpuUs
  const measured = await client.ask<Measured>(ask, { ...load, measureMs })
  const { ran, failed, problem, seconds, p99Ms, messages } = measured
  const cpuUs = (cluster.cpuUs - before) / ran
  if (problem !== undefined) console.error(`${name}: ${problem}`)
  if (pass !== 'warm') {
    if (!isDelay) yield { what: `${name}: ${pass}`, unit: '/s', value: ran / seconds, failed }
    return
  }
  if (isDelay) yield { what: `${name}: 99th percentile`, unit: 'ms', value: p99Ms, failed }
  else {
    yield { what: name, unit: '/s', value: ran / seconds, failed }
    yield { what: `${name}: CPU`, unit: 'us', value: cpuUs }
  }
  if (messages > 0) yield { what: `${name}: for each put`, unit: 'messages', value: messages / ran }
}

async function ready(cluster: EtcdServers, client: LineProcess): Promise<void> {
  for (const endpoint of cluster.endpoints) await waitFor(endpoint, () => isOpen(endpoint))
  await client.ask('ready')
}

async function* restart(
  name: string,
  signal: NodeJS.Signals,
  cluster: EtcdServers,
  client: LineProcess,
): AsyncGenerator<Row> {
  // All members have the last write then.
  await ready(cluster, client)
  const signalledAt = performance.now()
  cluster.servers[0]?.signal(signal)
  await cluster.restart(0)
  const start = performance.now()
  await ready(cluster, client)
  const cpuMs = cluster.cpuUsOf(cluster.servers.slice(0, 1)) / 1000
  yield { what: `${name}: start of a member`, unit: 'ms', value: performance.now() - start }
  yield { what: `${name}: CPU of that start`, unit: 'ms', value: cpuMs }
  yield { what: `${name}: end before it`, unit: 'ms', value: start - signalledAt }
}

async function isOpen(endpoint: string): Promise<boolean> {
  const { hostname: host, port } = new URL(endpoint)
  const socket = connect({ host, port: Number(port) })
  return once(socket, 'connect')
    .then(Boolean, () => false)
    .finally(() => socket.destroy())
}

async function* idle(cluster: EtcdServers, ms: number): AsyncGenerator<Row> {
  // The work of the last writes ends first.
  await delay(ms / 2)
  const { cpuUs, wakeUps } = cluster
  await delay(ms)
  const memberMs = cluster.servers.length * ms
  const perSecond = (1000 * (cluster.wakeUps - wakeUps)) / memberMs
  yield { what: 'idle: CPU of a member', unit: '%', value: (cluster.cpuUs - cpuUs) / memberMs / 10 }
  yield { what: 'idle: wake-ups of a member', unit: 'each second', value: perSecond }
}

/** Returns the medians of all rounds as a table. A ratio is Kontiki's figure divided by etcd's. */
export function report(figures: readonly Row[]): string {
  const rows = figures.filter(({ what }) => /^(kontiki|etcd) /.test(what))
  const names = [...new Set(rows.map(({ what }) => what.replace(/^\S+ /, '')))]
  const find = (what: string): Row | undefined => rows.find((row) => row.what === what)
  const pairOf = (name: string): [number, number, number] => {
    const [ours = NaN, theirs = NaN] = [find(`kontiki ${name}`)?.value, find(`etcd ${name}`)?.value]
    return [ours, theirs, ours / theirs]
  }
  const cells = (values: number[]): string[] => values.map((value) => figure(value || null))
  const loops = names.filter((name) => name in workloads)
  const summary = (name: string, of: (ratios: number[]) => number): string[] => {
    const [warm, fresh, cpu] = ['', ': new', ': CPU'].map((suffix) => {
      return figure(of(loops.map((loop) => pairOf(loop + suffix)[2])) || null)
    }) as [string, string, string]
    return [name, '', '', warm, fresh, '', '', cpu]
  }
  const rates = ['Kontiki /s', 'etcd /s', 'ratio', 'when new']
  const speeds = columns(
    ['workload', ...rates, 'Kontiki CPU us', 'etcd us', 'ratio'],
    [
      ...loops.map((name) => {
        const [, , whenNew] = pairOf(`${name}: new`)
        return [name, ...cells([...pairOf(name), whenNew, ...pairOf(`${name}: CPU`)])]
      }),
      summary(
        'geometric mean',
        (ratios) => ratios.reduce((a, b) => a * b, 1) ** (1 / ratios.length),
      ),
      summary('median', (ratios) => median(ratios) ?? NaN),
    ],
  )
  const bare = figures.find(({ what }) => what === 'bare put-1')?.value
  const share = bare && figure(pairOf('put-1')[0] / bare || null)
  const others = rows.filter(({ unit }) => unit !== '/s' && unit !== 'us')
  const lines = names.flatMap((name) => {
    const unit = others.find(({ what }) => what.endsWith(` ${name}`))?.unit
    return unit === undefined ? [] : [[`${name}, ${unit}`, ...cells(pairOf(name))]]
  })
  return [
    loops.length === 0 ? '' : `\n${speeds}`,
    bare ? `\nbare exchange: ${figure(bare)} puts /s; Kontiki's put-1 is ${share} of that\n` : '',
    lines.length === 0 ? '' : `\n${columns(['less is better', 'Kontiki', 'etcd', 'ratio'], lines)}`,
    ...rows.map(({ what, failed }) => (failed ? `${what}: ${failed} operations failed\n` : '')),
  ].join('')
}
