/** A server with damaged files, which repairs them alone or is rebuilt by the others. */

import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, describe, expect, test } from 'vitest'
import { value } from '../../../../test/harness/machines.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { whyUnhealthy } from '../../src/api/runtime/index.ts'
import { directoryHolder } from '../../src/cluster/disk/index.ts'
import { brisk, identityOf, servers, warningsOf } from './identities.ts'
import { Cluster, type CounterServer } from './servers.ts'

const opened: Cluster[] = []

afterEach(async () => {
  await Promise.all(opened.splice(0).map((cluster) => cluster.end()))
})

const settings = { ...brisk, segmentBytes: 16 * 1024 }

/** Three servers with `commands` entries in their logs. One follower is closed. */
async function start(more: object, commands: number): Promise<[Cluster, CounterServer, string]> {
  const cluster = await Cluster.start(3, { ...settings, ...more })
  opened.push(cluster)
  const leader = await cluster.leader()
  await Promise.all(Array.from({ length: commands }, () => leader.propose({ add: 1 })))
  await waitFor('all to have it', () =>
    servers(cluster).every((one) => one.status().commitIndex === leader.status().lastLogIndex),
  )
  const { id } = servers(cluster).find((server) => server !== leader) as CounterServer
  return [cluster, leader, id]
}

/** Flips a bit within the data of a file. */
function damage(cluster: Cluster, id: string, end: string): string {
  const directory = join(cluster.directory, id)
  const names = readdirSync(directory).filter((one) => one.endsWith(end))
  const name = names.sort().at(end === '.snap' ? -1 : 0) as string
  const bytes = readFileSync(join(directory, name))
  bytes[560] = (bytes[560] as number) ^ 4
  writeFileSync(join(directory, name), bytes)
  return name
}

describe('a server whose log is damaged', () => {
  test.each([
    ['by entries', '.log', {}],
    [
      'by a snapshot',
      '.snap',
      { snapshots: { logBytesMin: 4000 }, raft: shortLog(), segmentBytes: 2048 },
    ],
  ])('is rebuilt %s, unless the option is off', async (_, end, more) => {
    const [cluster, leader, id] = await start(more, 200)
    const directory = join(cluster.directory, id)
    if (end === '.snap') {
      // A log that still begins with the first entry would need no rebuild.
      await waitFor('a trimmed log', async () => {
        await leader.propose({ add: 0 })
        return !readdirSync(directory).includes('segment-0000000001.log')
      })
    }
    await cluster.close(id)
    const name = damage(cluster, id, end)
    const all = { ...settings, ...more }
    await expect(cluster.open(id, { ...all, rebuild: false })).rejects.toThrow(
      new RegExp(`/${name} at offset \\d+: .*with the option rebuild`),
    )
    const back = await cluster.open(id, all)
    const warnings = [back, leader].map(warningsOf)
    await waitFor('it to be intact', () => {
      return back.status().commitIndex >= 200 && identityOf(back).repairs?.pending === null
    })
    await waitFor('its report', () => warnings[0]?.some((line) => line.startsWith('REPAIRED')))
    expect(warnings[0]?.[0]).toMatch(new RegExp(`^REBUILD .*/${name} at offset`))
    expect(warnings[1]?.filter((line) => !line.startsWith('MEMBER_'))).toEqual([])
    expect(readdirSync(directory)).toContain(`damaged-${name}`)
    expect(identityOf(back)).toMatchObject({ standing: 'member', refusals: [] })
    // It counts: after another server is closed, every decision and election needs it.
    const other = servers(cluster).find((one) => one !== back && one !== leader) as CounterServer
    await cluster.close(other.id)
    expect(await back.propose({ add: 1 })).toBe(201)
    await cluster.close(id)
    const again = await cluster.open(id, all)
    expect(await again.query(value)).toBe(201)
  })

  test('does not vote before it is rebuilt, and reports what it waits for', async () => {
    const [cluster, leader, id] = await start({}, 100)
    const other = servers(cluster).find((one) => one.id !== id && one !== leader) as CounterServer
    await cluster.close(id)
    damage(cluster, id, '.log')
    await cluster.close(leader.id)
    // Without its vote no leader is elected, so it is not rebuilt: what it has lost may be lost.
    const before = contentsOf(cluster, id)
    const back = await cluster.open(id, settings)
    expect(identityOf(back).waiting).toMatch(
      /does not participate until it reaches a leader.*kontiki recover/,
    )
    // Probes show the reason to any caller, so only the status names the damaged file.
    expect(identityOf(back).repairs?.pending).toContain(cluster.directory)
    expect(whyUnhealthy(back.status())).not.toContain(cluster.directory)
    await expect(other.propose({ add: 1 }, { timeoutMs: 1500 })).rejects.toThrow()
    expect(back.status()).toMatchObject({ votedFor: null, lastLogIndex: 0 })
    expect(contentsOf(cluster, id)).toEqual(before)
    await cluster.open(leader.id, settings)
    await waitFor('it to be filled', () => identityOf(back).waiting === null)
    expect(await back.propose({ add: 1 })).toBe(101)
  })
})

describe('a lone server', () => {
  async function stopped(more: object): Promise<Cluster> {
    const cluster = await Cluster.start(1, { ...settings, ...more })
    opened.push(cluster)
    const server = await cluster.leader()
    for (let count = 0; count < 20; count++) await server.propose({ add: 1 })
    await cluster.close(server.id)
    return cluster
  }

  test('changes nothing in a damaged log, and names the way to recover', async () => {
    const cluster = await stopped({})
    const [id = ''] = Object.keys(cluster.addresses)
    damage(cluster, id, '.log')
    const before = contentsOf(cluster, id)
    await expect(cluster.open(id, settings)).rejects.toThrow(/no other members .* restore a backup/)
    expect(contentsOf(cluster, id)).toEqual(before)
  })

  test.each(['identity.json', 'cluster.json', 'terms.json', 'starts', 'machine', '.snap'])(
    'starts with all its data after its %s was emptied',
    async (end) => {
      const cluster = await stopped({ snapshots: { logEntriesMax: 10 } })
      const [id = ''] = Object.keys(cluster.addresses)
      const name = [...contentsOf(cluster, id).keys()].find((one) => one.endsWith(end)) as string
      writeFileSync(join(cluster.directory, id, name), '')
      const server = await cluster.open(id, settings)
      expect(await server.query(value)).toBe(20)
      expect(identityOf(server).repairs).toMatchObject({ count: 1, pending: null })
      expect(identityOf(server).repairs?.latest).toContain(name)
    },
  )

  test('writes its deleted directory again, and locks it', async () => {
    const cluster = await stopped({})
    const [id = ''] = Object.keys(cluster.addresses)
    const server = await cluster.open(id, settings)
    const warnings = warningsOf(server)
    await server.propose({ add: 1 })
    rmSync(join(cluster.directory, id), { recursive: true })
    await waitFor('the repair', () => warnings.some((line) => line.startsWith('REPAIRED')))
    expect(warnings[0]).toMatch(/^DAMAGE .* is missing \(and \d+ more\)/)
    expect(await directoryHolder(join(cluster.directory, id))).toBe(`process ${process.pid}`)
    await cluster.close(id)
    const again = await cluster.open(id, { ...settings, rebuild: false })
    expect(await again.query(value)).toBe(21)
  })
})

function contentsOf(cluster: Cluster, id: string): Map<string, string> {
  const files = readdirSync(join(cluster.directory, id), { withFileTypes: true })
  const names = files
    .filter((file) => file.isFile() && !file.name.startsWith('lock.'))
    .map(({ name }) => name)
  return new Map(
    names.map((name) => [name, readFileSync(join(cluster.directory, id, name), 'latin1')]),
  )
}

function shortLog(): object {
  return { ...brisk.raft, trailingEntriesMax: 10 }
}
