/**
 * The benchmark `broadcast`: Socket.IO with Kontiki's adapter, and with the one for Redis.
 *
 * Three servers have one WebSocket client each. One server broadcasts, and each client must receive
 * every broadcast once, in order. The rate comes from bursts of 5,000 broadcasts, and the delay
 * from 300 single ones. The CPU time includes Kontiki's members, but not the Redis servers.
 */
import { EventEmitter, once } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import { waitFor } from '@kontiki/testing/internal/process/index.js'
import { io as connect, type Socket } from 'socket.io-client'
import type { Row, Settings } from '../load/benchmark.js'
import { Group } from '../load/group.mjs'
import { columns, figure } from '../load/table.mjs'
import { installPeer } from './peer-packages.ts'
import { findServer, withServers } from './valkey.ts'

export const about =
  'three Socket.IO servers with one WebSocket client each, on kontiki/socket.io and on ' +
  '@socket.io/redis-adapter; a member that does not lead broadcasts; one host, real disk'

export const measureMs = 2500

const singleBroadcasts = 300

const figureNames = {
  rate: 'broadcasts per second in bursts',
  cpu: 'CPU time of the three instances, us per broadcast',
  median: 'delay of a single broadcast, median ms',
  tail: 'delay of a single broadcast, 99th percentile ms',
  entries: 'log entries per single broadcast, with heartbeats',
}

type Figures = Record<keyof typeof figureNames, number>

let rounds = 0

export async function run(settings: Settings): Promise<Row[]> {
  const { payloadBytes, delayed, hasRedis } = settings
  if (rounds === 0 && hasRedis) {
    console.log(`Kontiki on Node ${process.version}; ${findServer().version}`)
    installPeer('socket.io')
  }
  const rows: Row[] = []
  const measureSystem = async (system: string, redisPort?: number): Promise<void> => {
    const given = { payloadBytes, redisPort }
    const group = await Group.start('redis/broadcast-member.js', given, 3, delayed)
    const figures = await group.stopAfter(() => measure(group, settings))
    for (const [name, value] of Object.entries(figures)) {
      rows.push({ what: `${system} broadcast ${name}`, value, isPrinted: true })
    }
  }
  const kontiki = () => measureSystem('store')
  const valkey = async (): Promise<void> => {
    if (hasRedis) await withServers(delayed, ({ remotePort }) => measureSystem('redis', remotePort))
  }
  for (const system of rounds++ % 2 ? [valkey, kontiki] : [kontiki, valkey]) await system()
  return rows
}

/** One client of each server. Each must receive every broadcast once, and in order. */
class Audience {
  readonly #events = new EventEmitter()
  readonly #clients: Socket[]
  #outstanding = 0

  constructor(ports: readonly number[]) {
    this.#clients = ports.map((port) => {
      let expected = 0
      const client = connect(`http://127.0.0.1:${port}`, { transports: ['websocket'] })
      return client.on('news', ({ number }: { number: number }) => {
        if (number !== expected++) throw new Error(`broadcast ${number} arrived out of order`)
        if (--this.#outstanding === 0) this.#events.emit('complete')
      })
    })
  }

  /** Resolves when each client has received this many more broadcasts. */
  async receive(count: number): Promise<void> {
    this.#outstanding = count * this.#clients.length
    await once(this.#events, 'complete', { signal: AbortSignal.timeout(60_000) })
  }

  close(): void {
    for (const client of this.#clients) client.close()
  }
}

async function measure(group: Group, { measureMs, payloadBytes }: Settings): Promise<Figures> {
  const sender = await group.find('follows')
  const audience = new Audience(await group.askAll<number>('port'))
  const burstSize = Math.min(5000, Math.ceil(2 ** 22 / payloadBytes))
  const timeOf = async (count: number): Promise<number> => {
    const startMs = performance.now()
    await Promise.all([audience.receive(count), group.ask(sender, 'broadcast', { count })])
    return performance.now() - startMs
  }
  const sendBursts = async (): Promise<{ count: number; ms: number }> => {
    const total = { count: 0, ms: 0 }
    for (; total.ms < measureMs; total.count += burstSize) total.ms += await timeOf(burstSize)
    return total
  }
  try {
    await waitFor('all clients', async () => (await group.ask(sender, 'clients')) === 3)
    await sendBursts()
    const warm = await totals(group)
    const bursts = await sendBursts()
    const afterBursts = await totals(group)
    const delaysMs: number[] = []
    while (delaysMs.length < singleBroadcasts) {
      await delay(3)
      delaysMs.push(await timeOf(1))
    }
    delaysMs.sort((one, other) => one - other)
    return {
      rate: (1000 * bursts.count) / bursts.ms,
      cpu: (afterBursts.cpuUs - warm.cpuUs) / bursts.count,
      median: delaysMs[Math.floor(0.5 * singleBroadcasts)] as number,
      tail: delaysMs[Math.floor(0.99 * singleBroadcasts)] as number,
      entries: ((await totals(group)).entries - afterBursts.entries) / singleBroadcasts,
    }
  } finally {
    audience.close()
  }
}

async function totals(group: Group): Promise<{ entries: number; cpuUs: number }> {
  const all = await group.askAll<{ entries: number; cpuUs: number }>('totals')
  return {
    entries: Math.max(...all.map(({ entries }) => entries)),
    cpuUs: all.reduce((sum, { cpuUs }) => sum + cpuUs, 0),
  }
}

/** Returns the table of the medians of all rounds. */
export function report(figures: readonly Row[]): string {
  const find = (what: string) => figures.find((row) => row.what === what)?.value || null
  if (find('store broadcast rate') === null) return ''
  const rows = Object.entries(figureNames).map(([name, title]) => {
    const ours = find(`store broadcast ${name}`)
    const theirs = find(`redis broadcast ${name}`)
    return [title, ...[ours, theirs, ours && theirs && ours / theirs].map(figure)]
  })
  return `\n${columns(['figure', 'Kontiki', 'Redis', 'ratio'], rows)}`
}
