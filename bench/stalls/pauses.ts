/** Stops each process of a cluster again and again, as a starved host does. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Program } from '@kontiki/testing/internal/process'
import { Group } from '../load/group.mjs'

const pauseMaxMs = 1500
const durationMs = 120_000

export const about =
  'lost locks, lost jobs and failed reads in two minutes with default settings, while each ' +
  `process runs for 50 to 100 ms and is then stopped for up to ${pauseMaxMs} ms`

export const kindNames = ['member', 'thread', 'worker', 'client']

export const roundsMax = 1

async function pauseRepeatedly(program: Program): Promise<void> {
  for (const end = performance.now() + durationMs; performance.now() < end; ) {
    await sleep(50 + 50 * Math.random())
    program.signal('SIGSTOP')
    await sleep(pauseMaxMs * Math.random())
    program.signal('SIGCONT')
  }
}

async function measure(kind: string): Promise<object[]> {
  const size = kind === 'worker' || kind === 'client' ? 6 : 3
  const group = await Group.start('dist/paused-instance.js', { kind }, size)
  return await group.stopAfter(async () => {
    const ask = (numbers: number[], what: string) =>
      Promise.all(numbers.map((number) => group.ask(number, what)))
    const callers = [size - 3, size - 2, size - 1]
    await ask([0, 1, 2], 'open')
    if (size > 3) await ask(callers, 'open')
    await ask(callers, 'begin')
    await Promise.all(group.members.map(pauseRepeatedly))
    const counts = (await ask(callers, 'counts')) as Record<string, number>[]
    return Object.keys(counts[0] ?? {}).map((unit) => {
      const value = counts.reduce((sum, one) => sum + (one[unit] ?? 0), 0)
      return { what: `pauses ${kind}, ${unit}`, unit, value }
    })
  })
}

export async function run({ kinds }: { kinds?: string[] }): Promise<object[]> {
  // The processes are stopped most of the time, so all clusters can run together.
  return (await Promise.all((kinds ?? kindNames).map(measure))).flat()
}
