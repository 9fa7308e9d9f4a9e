/** Measures what subscriptions and their messages cost, while users come and go. */
import { setTimeout as delay } from 'node:timers/promises'
import { Histogram } from '../load/histogram.mjs'
import { type Broker, heldBytesOf, type Pause, sum } from './brokers.ts'
import { type LoadFigures, meanWithNoise, sampleCount } from './subscriber-figures.ts'
import type { Rates, Users } from './users.ts'

/** The first subscriptions load and compile code, which is no cost of a subscription. */
const warmUpUsers = 5000

export async function heldBytes(broker: Broker): Promise<{ servers: number; clients: number }> {
  const clients = await heldBytesOf(broker.clients)
  return { servers: await broker.heldBytes(), clients }
}

/** Starts to measure pauses. Returns the function that ends it, and gives the longest ones. */
export async function startPauses(broker: Broker) {
  await Promise.all([broker.startMeters(), broker.clients.askAll('startMeter')])
  return async () => {
    const servers = await broker.stopMeters()
    const clients = await broker.clients.askAll<Pause>('stopMeter')
    const longest = (pauses: readonly Pause[], name: keyof Pause): number =>
      Math.max(...pauses.map((pause) => pause[name]))
    return {
      serverPauseMs: longest(servers, 'pauseMs'),
      serverPauseCpuMs: longest(servers, 'pauseCpuMs'),
      clientPauseMs: longest(clients, 'pauseMs'),
      clientPauseCpuMs: longest(clients, 'pauseCpuMs'),
    }
  }
}

/** Adds the users, and returns what their subscriptions cost. */
export async function subscribeAll(broker: Broker, users: Users, count: number) {
  await users.add(Math.min(count, warmUpUsers))
  await users.removeAll()
  const before = await heldBytes(broker)
  const startMs = performance.now()
  await users.add(count)
  const subscribeSeconds = (performance.now() - startMs) / 1000
  const after = await heldBytes(broker)
  return {
    subscribeSeconds,
    serverBytes: (after.servers - before.servers) / count,
    clientBytes: (after.clients - before.clients) / count,
  }
}

type Subscribed = Awaited<ReturnType<typeof subscribeAll>>

/**
 * Each sample has three phases: no load, messages, and messages with churn. The differences of
 * their CPU times are the costs of the messages and of the churn. Delays are those of the last.
 */
export async function measureLoad(
  broker: Broker,
  users: Users,
  { rates, phaseMs }: { rates: Rates; phaseMs: number },
): Promise<Omit<LoadFigures, keyof Subscribed>> {
  const cpuUs = async () => {
    const [servers, clients] = await Promise.all([
      broker.cpuUs(),
      broker.clients.askAll<number>('cpuUs').then(sum),
    ])
    return { servers, all: servers + clients, atMs: performance.now() }
  }
  const runPhase = async (load: Rates, ms: number, delays = new Histogram()) => {
    const before = await cpuUs()
    const offered = await users.offer(load, delay(ms), delays)
    if (!users.deliveries.areComplete) throw new Error('messages do not arrive')
    // New subscriptions that have not reached the servers yet belong to this phase.
    await broker.waitForSubscriptions(users.count)
    const after = await cpuUs()
    const us = after.all - before.all
    const serversUs = after.servers - before.servers
    return { ...offered, us, serversUs, ms: after.atMs - before.atMs }
  }
  await runPhase({ messages: 2 * rates.messages, churn: rates.churn }, 2 * phaseMs)

  const delays = new Histogram()
  const samples: Record<'idlePercent' | 'messageUs' | 'serversUs' | 'churnUs', number>[] = []
  while (samples.length < sampleCount) {
    const idle = await runPhase({ messages: 0, churn: 0 }, phaseMs / 3)
    const sending = await runPhase({ messages: rates.messages, churn: 0 }, phaseMs)
    const both = await runPhase(rates, (2 * phaseMs) / 3, delays)
    const idleUsPerMs = idle.us / idle.ms
    const messageUs = (sending.us - idleUsPerMs * sending.ms) / sending.messages
    samples.push({
      idlePercent: idleUsPerMs / 10,
      messageUs,
      serversUs: (sending.serversUs - (idle.serversUs / idle.ms) * sending.ms) / sending.messages,
      churnUs: (both.us - idleUsPerMs * both.ms - messageUs * both.messages) / both.replaced,
    })
  }
  // The meters need CPU time, so they have a phase of their own.
  const stopPauses = await startPauses(broker)
  await runPhase(rates, 3 * phaseMs)
  const summaryOf = (name: keyof (typeof samples)[number]) =>
    meanWithNoise(samples.map((sample) => sample[name]))
  return {
    medianMs: delays.percentile(50),
    p99Ms: delays.percentile(99),
    messageUs: summaryOf('messageUs').mean,
    messageNoiseUs: summaryOf('messageUs').noise,
    messageServersUs: summaryOf('serversUs').mean,
    churnUs: summaryOf('churnUs').mean,
    churnNoiseUs: summaryOf('churnUs').noise,
    idlePercent: summaryOf('idlePercent').mean,
    ...(await stopPauses()),
  }
}
