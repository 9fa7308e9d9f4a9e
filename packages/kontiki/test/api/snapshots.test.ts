/** Snapshots of servers over TCP, with their logs on disk. */
import { readdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { Counter, value } from '../../../../test/harness/machines.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { openServer } from '../../src/index.ts'
import { Cluster } from './servers.ts'

const settings = {
  snapshots: { logBytesMin: 20_000 },
  raft: { trailingEntriesMax: 10 },
  segmentBytes: 16 * 1024,
}

async function add(of: Cluster, count: number): Promise<void> {
  const [server] = [...of.running.values()]
  for (let done = 0; done < count; done += 100) {
    await Promise.all(Array.from({ length: 100 }, () => server?.propose({ add: 1 })))
  }
}

function snapshotsIn(of: Cluster, id: string): string[] {
  return readdirSync(join(of.directory, id)).filter((name) => name.endsWith('.snap'))
}

describe.concurrent('a server with a directory', () => {
  test('takes snapshots, and keeps no more of the log than it needs', async (t) => {
    const cluster = await Cluster.start(3, settings)
    t.onTestFinished(() => cluster.end())
    await add(cluster, 3000)
    for (const [id, server] of cluster.running) {
      await waitFor('the log to be trimmed', () => server.status().firstLogIndex > 1500)
      const directory = join(cluster.directory, id)
      await waitFor('the files to be few', () => {
        const sizes = readdirSync(directory).map((name) => statSync(join(directory, name)).size)
        // The whole log of 3000 entries would take some 200 kB at least.
        return sizes.reduce((sum, size) => sum + size, 0) < 150_000
      })
    }
  })

  test('restarts from its snapshot, and sends it to one that was away', async (t) => {
    const cluster = await Cluster.start(3, settings)
    t.onTestFinished(() => cluster.end())
    await add(cluster, 100)
    await cluster.close('c')
    expect(snapshotsIn(cluster, 'c')).toEqual([])
    await add(cluster, 1500)
    const back = await cluster.open('c', settings)
    await waitFor('the one that was away to have all of it', () => {
      return cluster.machines.get('c')?.value === 1600
    })
    // The server may just have taken a newer one.
    await waitFor('one snapshot', () => snapshotsIn(cluster, 'c').length === 1)
    expect(await back.query(value)).toBe(1600)
    for (const id of ['a', 'b', 'c']) await cluster.close(id)
    await Promise.all(['a', 'b', 'c'].map((id) => cluster.open(id, settings)))
    const again = await cluster.leader()
    expect(await again.query(value)).toBe(1600)
    expect(await again.propose({ add: 1 })).toBe(1601)
  })

  test('does not open if the state machine cannot read its own snapshot', async (t) => {
    const cluster = await Cluster.start(1, settings)
    t.onTestFinished(() => cluster.end())
    await add(cluster, 1000)
    await waitFor('a snapshot', () => snapshotsIn(cluster, 'a').length > 0)
    await cluster.close('a')
    const picky = new Counter()
    picky.restore = () => {
      throw new Error('written by another version')
    }
    await expect(cluster.open('a', { ...settings, stateMachine: picky })).rejects.toThrow(
      'written by another version',
    )
    const server = await cluster.open('a', settings)
    expect(await server.query(value)).toBe(1000)
  })

  test('does not open with a damaged snapshot, and reports where the damage is', async (t) => {
    const cluster = await Cluster.start(1, settings)
    t.onTestFinished(() => cluster.end())
    await add(cluster, 1000)
    await waitFor('a snapshot', () => snapshotsIn(cluster, 'a').length > 0)
    await cluster.close('a')
    const name = snapshotsIn(cluster, 'a')[0] as string
    const file = join(cluster.directory, 'a', name)
    writeFileSync(file, Buffer.from([0xff]), { flag: 'r+' })
    await expect(cluster.open('a', settings)).rejects.toMatchObject({
      code: 'CORRUPT',
      message: expect.stringContaining(`${file} at offset 0`),
    })
  })

  test('refuses invalid options', async () => {
    const given = { id: 'a', servers: { a: '127.0.0.1:0' }, storage: 'memory' } as const
    await expect(
      openServer({ ...given, stateMachine: new Counter(), snapshots: { logGrowth: -1 } }),
    ).rejects.toMatchObject({ code: 'INVALID_OPTION', option: 'logGrowth' })
  })
})
