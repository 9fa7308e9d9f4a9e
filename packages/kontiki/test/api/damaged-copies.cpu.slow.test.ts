/** Three stopped members have four committed entries. Any of the twelve copies may be damaged. */
import { crc32 } from 'node:zlib'
import { expect, test } from 'vitest'
import { value } from '../../../../test/harness/machines.ts'
import { sampleOf } from '../../../../test/harness/sample.ts'
import { writeRecoveredState } from '../../../server/src/commands/recover.ts'
import {
  type Directory,
  planFromDirectories,
  type RecoveryPlan,
} from '../../../server/src/commands/recovery-plan.ts'
import { DiskSession } from '../../../testing/src/sim/disk/session.ts'
import { Random } from '../../src/base/random.ts'
import {
  inspectDirectory,
  openSegmentedLog,
  writeClusterRecord,
} from '../../src/consensus/storage/index.ts'
import { Cluster } from './simulated.ts'

const ids = ['a', 'b', 'c']
const amounts = [1001, 20_002, 300_003, 4_000_004]
const segment = 'segment-0000000001.log'

function directoryOf(cluster: Cluster, path: string): Directory {
  const disk = new DiskSession(cluster.diskOf(path), () => {})
  return {
    path,
    disk,
    inspection: inspectDirectory(disk, crc32),
    machines: new Map(),
    needed: new Map(),
  }
}

/** Flips a bit of an entry, or fills its sector with zeros or other bytes. */
function damage(bytes: Buffer, amount: number, kind: number): void {
  const at = bytes.indexOf(String(amount))
  if (kind === 0) bytes.writeUint8(bytes.readUint8(at) ^ 1, at)
  else bytes.fill(kind === 1 ? 0 : 0x5a, at - (at % 512), at - (at % 512) + 512)
}

/** Writes the directory of the plan as `recover` does, starts its server, and reads the counter. */
async function recoveredValue(cluster: Cluster, { best, term }: RecoveryPlan): Promise<number> {
  cluster.diskOf('new').wipe()
  const disk = new DiskSession(cluster.diskOf('new'), (ms, action) => cluster.later(ms, action))
  const log = openSegmentedLog(disk, {
    identity: { serverId: 'new', servers: [] },
    checksum: crc32,
    random: new Random(1),
    soon: (action) => cluster.later(0, action),
    segmentBytes: 8192,
  })
  log.recover()
  const address = '127.0.0.1:5000'
  const old = { snapshot: null, entries: best.log.entries, isStore: false, term }
  await writeRecoveredState(log, old, { serverId: 'new', address, bumpRevision: null }, cluster.now)
  await new Promise((resolve) => log.close(resolve))
  writeClusterRecord(disk, log.logId, { clusterId: 'recovered', founders: null }, crc32)
  const settings = { servers: { new: address }, bootstrap: false, segmentBytes: 8192 }
  const found = await (await cluster.open('new', settings)).query(value)
  cluster.kill('new')
  return found
}

/** Each bit of a choice damages one copy, and each member has four bits. */
function outcomeOf(choice: number): string {
  const members = [choice & 15, (choice >> 4) & 15, choice >> 8]
  if (members.filter((bits) => bits === 0).length >= 2) return 'byItself'
  return members.reduce((common, bits) => common & bits) === 0 ? 'throughRecover' : 'lost'
}

const choices = ['byItself', 'throughRecover', 'lost'].flatMap((outcome) => {
  const all = [...Array(4096).keys()].filter((choice) => outcomeOf(choice) === outcome)
  return sampleOf(`damaged copies (${outcome})`, all, 105)
})

test('each choice recovers, or names the entries without a copy', async () => {
  const cluster = await Cluster.start(3, { segmentBytes: 8192 })
  const leader = await cluster.leader()
  for (const add of amounts) {
    await leader.propose({ add })
    await cluster.sleep(1100)
  }
  for (const id of ids) cluster.kill(id)
  const images = ids.map((id) => cluster.diskOf(id).copy())
  const log = directoryOf(cluster, 'a').inspection.log.value?.entries ?? []
  const textOf = (entries: typeof log): string =>
    entries.map((one) => [one.term, one.command]).join(';')
  for (const choice of choices) {
    const isDamaged = (member: number, entry: number) =>
      ((choice >> (4 * member + entry)) & 1) === 1
    for (const [member, id] of ids.entries()) {
      const bytes = Buffer.from(images[member]?.get(segment) ?? [])
      for (const [entry, amount] of amounts.entries()) {
        if (isDamaged(member, entry)) damage(bytes, amount, (choice + member + entry) % 3)
      }
      cluster.diskOf(id).putBack(new Map(images[member]).set(segment, new Uint8Array(bytes)))
    }
    const servers = await Promise.all(ids.map((id) => cluster.open(id, { segmentBytes: 8192 })))
    const voting = () => servers.filter((server) => server.status().cluster?.waiting === null)
    const hasMajority = voting().length >= 2
    expect(hasMajority, `choice ${choice}`).toBe(outcomeOf(choice) === 'byItself')
    if (hasMajority) {
      await cluster.waitFor('the repair', () => voting().length === 3)
      for (const server of servers) expect(await server.query(value)).toBe(4_321_010)
    } else {
      await cluster.sleep(500)
      for (const server of servers) expect(server.status().lastApplied).toBe(0)
    }
    for (const id of ids) cluster.kill(id)
    if (hasMajority) continue
    const plan = planFromDirectories(ids.map((id) => directoryOf(cluster, id)))
    const lost = log
      .slice(-4)
      .filter((_, entry) => ids.every((_, member) => isDamaged(member, entry)))
    const reported = plan.merged?.lost.flatMap(([from, through]) => log.slice(from - 1, through))
    expect(textOf(reported ?? [])).toBe(textOf(lost))
    expect(textOf(plan.best.log.entries)).toBe(
      textOf(log.slice(0, (lost[0]?.index ?? Infinity) - 1)),
    )
    const kept = amounts.slice(0, lost[0] === undefined ? 4 : log.slice(-4).indexOf(lost[0]))
    expect(await recoveredValue(cluster, plan)).toBe(kept.reduce((sum, add) => sum + add, 0))
  }
}, 600_000)
