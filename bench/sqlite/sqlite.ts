/** Benchmark of `openDatabase`: inserts against PostgreSQL, and stale reads against SQLite alone. */
import type { Settings } from '../load/benchmark.js'
import { Group } from '../load/group.mjs'
import type { Measured } from '../load/loops.mjs'
import { MissingPeer } from '../peers/line-process.mjs'
import { measurePostgres, transferWarming, warming } from './postgres.ts'

const levels = [1, 64]

export const about = 'inserts and transactions in a follower and in the leader; reads of one row'

export interface Times {
  readonly warmUpMs: number
  readonly measureMs: number
}

export async function run({ warmUpMs, measureMs, delayed }: Settings): Promise<object[]> {
  const rows: object[] = []
  const group = await Group.start('dist/sqlite-member.js', {}, 3, delayed).catch((error: Error) => {
    if (!error.message.startsWith('no driver')) throw error
    throw new MissingPeer('it needs Node 24, or: npm run sqlite -- driver')
  })
  await group.stopAfter(async () => {
    for (const load of warming) await group.ask(0, 'insert', load)
    const leads = await group.askAll<boolean>('leads')
    for (const role of ['follower', 'leader']) {
      const member = leads.indexOf(role === 'leader')
      const measure = async (what: string, ask: string, inFlight: number): Promise<void> => {
        const measured = await group.ask<Measured>(member, ask, { inFlight, warmUpMs, measureMs })
        rows.push({ what: `sqlite ${what}, ${role}`, unit: 'per s', inFlight, ...measured })
      }
      for (const inFlight of levels) await measure('insert', 'insert', inFlight)
      await group.ask(member, 'transfer', transferWarming)
      await measure('transaction', 'transfer', 1)
    }
    const [stale, alone] = await group.ask<number[]>(0, 'read')
    rows.push({ what: 'sqlite stale read', unit: 'µs', value: stale })
    rows.push({ what: 'sqlite alone read', unit: 'µs', value: alone })
  })
  return [...rows, ...(await measurePostgres(levels, { warmUpMs, measureMs }, delayed))]
}
