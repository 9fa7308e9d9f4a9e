/** Benchmark of what `thread: true` costs a single member. */
import { Group } from '../load/group.mjs'
import type { Cost } from './thread-cost-server.ts'

export const about = 'CPU time of single calls, memory and start, with and without a thread'
export const measureMs = 500

export async function run(settings: { readonly measureMs: number }): Promise<Cost[]> {
  const rows: Cost[] = []
  for (const kind of ['put', 'SQL read']) {
    for (const thread of [false, true]) {
      const group = await Group.start(
        'stalls/thread-cost-server.js',
        { kind, thread, ms: settings.measureMs },
        1,
      )
      const costs = await group.ask<Cost[]>(0, 'measure').finally(() => group.stop())
      rows.push(...costs.map((one) => ({ ...one, what: `${one.what}, thread: ${thread}` })))
    }
  }
  return rows
}
