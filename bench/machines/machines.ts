/**
 * Benchmark of `defineMachine` on three members with 100,000 objects. The calls come from a
 * follower. CPU time is that of all three processes. Use `--baseline` to compare two releases.
 */
import type { Row } from '../load/benchmark.js'
import { Group } from '../load/group.mjs'
import type { CallKind } from './member.ts'

export const about = 'commands, queries and memory of a state machine with 100,000 objects'
export const measureMs = 1500

export async function run(settings: { readonly measureMs: number }): Promise<Row[]> {
  const group = await Group.start('machines/member.js', { shape: 'Map', lotCount: 100_000 })
  return group.stopAfter(async () => {
    const leader = await group.find('leads')
    const caller = (leader + 1) % 3
    const cpuUs = async () => (await group.askAll<number>('cpuUs')).reduce((sum, us) => sum + us)
    const measure = async (kind: CallKind, inFlight: number): Promise<Row[]> => {
      const call = (ms: number) => group.ask<number>(caller, 'call', { kind, inFlight, ms })
      await call(settings.measureMs)
      const [before, began] = [await cpuUs(), performance.now()]
      const count = await call(settings.measureMs)
      const waitUs = (1000 * (performance.now() - began)) / count
      const cpu = {
        what: `${kind}, CPU time`,
        inFlight,
        unit: 'us',
        value: ((await cpuUs()) - before) / count,
      }
      return inFlight > 1 ? [cpu] : [{ what: `${kind}, wait`, inFlight, unit: 'us', value: waitUs }]
    }
    const began = performance.now()
    await group.ask(caller, 'fill')
    const rows: Row[] = [{ what: 'fill', unit: 'ms', value: performance.now() - began }]
    // A snapshot that is due would fall into one of the measurements.
    await group.askAll('snapshot')
    const heapBytes = await group.ask<number>(caller, 'heapBytes')
    rows.push({ what: 'heap', unit: 'MiB', value: heapBytes / 2 ** 20 })
    for (const kind of ['countOpen', 'countOpenInOriginal', 'price', 'visit', 'bid'] as const) {
      rows.push(...(await measure(kind, 1)))
      if (!kind.startsWith('count')) rows.push(...(await measure(kind, 256)))
    }
    return rows
  })
}
