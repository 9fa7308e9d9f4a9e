/**
 * Benchmark of a state of about 100 MB on three members. One member bids and puts under a lock.
 * Meanwhile all three take a snapshot, and then the other two are killed and restarted in turn.
 */
import type { Row } from '../load/benchmark.js'
import { Group } from '../load/group.mjs'
import type { Shape } from './auctions.ts'
import type { Watched } from './member.ts'

export const about = 'the longest waits beside the snapshots of a state machine of 100 MB'
export const kindNames: readonly Shape[] = ['Map', 'array', 'object']
export const roundsByDefault = 1

export async function run({
  kinds = kindNames,
}: {
  readonly kinds?: readonly Shape[]
}): Promise<Row[]> {
  const rows: Row[] = []
  for (const shape of kinds) {
    const group = await Group.start('machines/member.js', { shape, lotCount: 280_000 })
    rows.push(...(await group.stopAfter(() => measure(group, shape))))
  }
  return rows
}

async function measure(group: Group, shape: Shape): Promise<Row[]> {
  const leader = await group.find('leads')
  const [caller, other] = [(leader + 1) % 3, (leader + 2) % 3]
  await group.ask(caller, 'fill')
  const watch = async (name: string, action: () => Promise<unknown>): Promise<Row[]> => {
    const watching = group.ask<Watched>(caller, 'watch')
    await action()
    await group.ask(caller, 'endWatch')
    const { longestMs, longestPutMs, acknowledged, missing, hasLostLock } = await watching
    const what = `${shape}, ${name}:`
    return [
      { what: `${what} longest command`, unit: 'ms', value: longestMs },
      { what: `${what} longest put`, unit: 'ms', value: longestPutMs },
      { what: `${what} acknowledged`, unit: 'commands', value: acknowledged, failed: missing },
      { what: `${what} lost`, unit: 'locks', value: Number(hasLostLock) },
    ]
  }
  let bytes = 0
  const snapshots = await watch('snapshots', async () => {
    bytes = Math.max(...(await group.askAll<number>('snapshot')))
  })
  const kills = await watch('kills', async () => {
    for (const number of [leader, other]) {
      await group.members[number]?.kill()
      await group.restart(number)
    }
  })
  return [{ what: `${shape}, snapshot`, unit: 'MB', value: bytes / 1e6 }, ...snapshots, ...kills]
}
