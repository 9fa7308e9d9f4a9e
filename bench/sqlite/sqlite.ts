/** Benchmark of `openDatabase`: inserts against PostgreSQL, and stale reads against SQLite alone. */
import { fileURLToPath } from 'node:url'
import type { Settings } from '../load/benchmark.js'
import { Group } from '../load/group.mjs'
import type { Measured } from '../load/loops.mjs'
import { MissingPeer } from '../peers/line-process.mjs'
import { measurePostgres, transferWarming, warming } from './postgres.ts'

const program = fileURLToPath(new URL('./sqlite-member.js', import.meta.url))
const levels = [1, 64]

export const about = 'inserts and transactions in a follower and in the leader; reads of one row'

export interface Times {
  readonly warmUpMs: number
  readonly measureMs: number
}

export async function run({ warmUpMs, measureMs, delayed }: Settings): Promise<object[]> {
  const rows: object[] = []
  const group = await Group.start(program, {}, 3, delayed).catch((error: Error) => {
    if (!error.message.startsWith('no driver')) throw error
    throw new MissingPeer('it needs Node 24, or: npm run sqlite -- driver')
  })
  try {
    for (const load of warming) await group.ask(0, 'insert', load)
    const leads = await group.askAll<boolean>('leads')
    for (const role of ['follower', 'leader']) {
      const member = leads.indexOf(role === 'leader')
      for (const inFlight of levels) {
        const measured = await group.ask<Measured>(member, 'insert', {
          inFlight,
          warmUpMs,
          measureMs,
        })
        rows.push({ what: `sqlite insert, ${role}`, unit: 'per s', inFlight, ...measured })
      }
      await group.ask(member, 'transfer', transferWarming)
      const times = { inFlight: 1, warmUpMs, measureMs }
      const measured = await group.ask<Measured>(member, 'transfer', times)
      rows.push({ what: `sqlite transaction, ${role}`, unit: 'per s', inFlight: 1, ...measured })
    }
    const [stale, alone] = await group.ask<number[]>(0, 'read')
    rows.push({ what: 'sqlite stale read', unit: 'µs', value: stale })
    rows.push({ what: 'sqlite alone read', unit: 'µs', value: alone })
  } finally {
    await group.stop()
  }
  return [...rows, ...(await measurePostgres(levels, { warmUpMs, measureMs }, delayed))]
}
