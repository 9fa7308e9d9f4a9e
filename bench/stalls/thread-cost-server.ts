/** A member that makes one call at a time, and measures the CPU time of all its threads. */
import { openDatabase } from '@kontiki/sqlite'
import { openStore } from 'kontiki'
import { answerParent } from '../load/group.mjs'

export type Cost = Readonly<{ what: string; unit: string; value: number }>

const { directory: dataDir, kind, thread, ms } = JSON.parse(process.argv[2] as string)
const migrations = ['CREATE TABLE t (n INTEGER PRIMARY KEY); INSERT INTO t VALUES (1)']
const cpuUs = (): number => process.cpuUsage().user + process.cpuUsage().system

async function cpuUsOf(call: () => Promise<unknown>, durationMs: number): Promise<number> {
  const [before, end] = [cpuUs(), performance.now() + durationMs]
  let count = 0
  for (; performance.now() < end; count++) await call()
  return (cpuUs() - before) / count
}

async function measure(): Promise<Cost[]> {
  const place = { dataDir, thread }
  const member = await (kind === 'put' ? openStore(place) : openDatabase({ ...place, migrations }))
  await member.ready()
  const start = [
    { what: 'start', unit: 'CPU ms', value: cpuUs() / 1000 },
    { what: 'memory', unit: 'MiB', value: process.memoryUsage.rss() / 2 ** 20 },
  ]
  const call = () =>
    'put' in member ? member.put('key', 1) : member.get('SELECT n FROM t WHERE n = 1')
  await cpuUsOf(call, 2 * ms)
  const value = await cpuUsOf(call, ms)
  await member.close()
  return [...(kind === 'put' ? start : []), { what: kind, unit: 'us', value }]
}

answerParent({ start: () => {}, measure })
