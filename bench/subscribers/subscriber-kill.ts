/** Kills the member that serves the subscribers, under load, beside a lock and a queue. */
import { setTimeout as delay } from 'node:timers/promises'
import { waitFor } from '@kontiki/testing/internal/process/index.js'
import { Histogram } from '../load/histogram.mjs'
import { type KontikiBroker, sum } from './brokers.ts'
import { type ProbeResult, type ProbeResults, startProbes } from './probes.ts'
import type { KillFigures } from './subscriber-figures.ts'
import { startPauses } from './subscriber-load.ts'
import type { Rates, Users } from './users.ts'
import type { MemberState } from './watched-member.ts'

export type KilledRole = 'follower' | 'leader'

/** The load runs this long before the kill, and again after the subscriptions have moved. */
const marginMs = 3000

/** The other members have taken over when they hold this part of the killed member's watches. */
const movedPart = 0.99

/** Kills the member with the most watches, after giving it this role. Then restarts it. */
export async function killServingMember(
  broker: KontikiBroker,
  users: Users,
  { rates, role }: { rates: Rates; role: KilledRole },
): Promise<{ figures: KillFigures; errors: string[] }> {
  const { members, clients } = broker
  const all = await broker.states()
  const watches = all.map((state) => state.watches)
  const victim = watches.indexOf(Math.max(...watches))
  const leader = role === 'leader' ? victim : (victim + 1) % all.length
  await broker.makeLeader((all[leader] as MemberState).id)
  const highestTerm = async () => Math.max(...(await broker.states()).map(({ term }) => term))
  const termBefore = await highestTerm()
  const missedBefore = users.deliveries.missed

  const stopPauses = await startPauses(broker)
  const stopOwnProbes = startProbes(broker.store)
  await clients.askAll('startProbes')
  const errors: string[] = []
  let killed = all[victim] as MemberState
  const kill = async (): Promise<void> => {
    await delay(marginMs)
    killed = await members.ask<MemberState>(victim, 'state')
    await members.members[victim]?.kill()
    await waitForMove(broker, sum(watches)).catch((error) => errors.push(String(error)))
    await delay(marginMs)
  }
  const delays = new Histogram()
  const { messages } = await users.offer(rates, kill(), delays)
  const probes = await Promise.all([stopOwnProbes(), clients.askAll<ProbeResults>('stopProbes')])
  const lock = combined(probes.flat().map((results) => results.lock))
  const job = combined(probes.flat().map((results) => results.job))
  const figures = {
    watches: killed.watches,
    messages,
    missed: users.deliveries.missed - missedBefore,
    longestDelayMs: delays.maxMs,
    terms: (await highestTerm()) - termBefore,
    locks: lock.calls,
    lockFailures: lock.errors.length,
    lockWaitMs: lock.longestMs,
    jobs: job.calls,
    jobFailures: job.errors.length,
    jobWaitMs: job.longestMs,
    ...(await stopPauses()),
  }
  await members.restart(victim)
  if (killed.role !== role) errors.push(`the killed member was a ${killed.role}`)
  return { figures, errors: [...errors, ...lock.errors, ...job.errors] }
}

async function waitForMove(broker: KontikiBroker, watches: number): Promise<void> {
  await waitFor(`the other members hold the ${watches} subscriptions`, async () => {
    const held = sum((await broker.states()).map((state) => state.watches))
    if (held < movedPart * watches) throw new Error(`they hold ${held}`)
    return true
  })
}

function combined(results: readonly ProbeResult[]): ProbeResult {
  return {
    calls: sum(results.map(({ calls }) => calls)),
    errors: results.flatMap(({ errors }) => errors),
    longestMs: Math.max(...results.map(({ longestMs }) => longestMs)),
  }
}
