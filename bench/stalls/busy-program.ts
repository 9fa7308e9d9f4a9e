/** Benchmark of `thread: true`: how a program that blocks affects the other two of its cluster. */
import type { Row } from '../load/benchmark.js'
import { Group } from '../load/group.mjs'
import type { Puts } from './busy-server.ts'

/** The program blocks for this time, after a pause of a quarter of it. */
const blockMs = 2000

export const about = 'puts of two programs, while that of the leader blocks for 2 s at a time'

export async function run({ measureMs }: { readonly measureMs: number }): Promise<Row[]> {
  const durationMs = Math.max(measureMs, 3 * blockMs)
  return [...(await measure(true, durationMs)), ...(await measure(false, durationMs))]
}

async function measure(thread: boolean, durationMs: number): Promise<Row[]> {
  const group = await Group.start('stalls/busy-server.js', { thread })
  const all = [0, 1, 2]
  return group.stopAfter(async () => {
    await group.askAll('put', { durationMs: 2000 })
    const leads = await group.askAll<boolean>('leads')
    const busy = Math.max(0, leads.indexOf(true))
    const putting = async (what: string): Promise<Row> => {
      const others = all.filter((one) => one !== busy)
      const puts = others.map((one) => group.ask<Puts>(one, 'put', { durationMs }))
      return rowOf(`thread: ${thread}, ${what}`, await Promise.all(puts))
    }
    const quiet = await putting('no program blocks')
    const [disturbed] = await Promise.all([
      putting('one program blocks'),
      group.ask(busy, 'block', { durationMs, blockMs }),
    ])
    const value = disturbed.value / quiet.value
    return [quiet, disturbed, { what: `thread: ${thread}, ratio of the two`, unit: 'times', value }]
  })
}

function rowOf(what: string, puts: readonly Puts[]): Row {
  const times = puts.flatMap(({ latenciesMs }) => latenciesMs).sort((a, b) => a - b)
  const at = (share: number): number => times[Math.floor(share * times.length)] ?? Number.NaN
  return {
    what,
    unit: 'mean ms',
    value: times.reduce((sum, time) => sum + time, 0) / times.length,
    latency: { p50Ms: at(0.5), p99Ms: at(0.99), p999Ms: at(0.999) },
    failed: puts.reduce((sum, { failed }) => sum + failed, 0),
  }
}
