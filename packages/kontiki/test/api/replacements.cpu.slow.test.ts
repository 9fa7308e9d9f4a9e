/** A cluster whose members are replaced again and again keeps nothing of its former members. */
import { expect, test } from 'vitest'
import { Cluster } from './simulated.ts'

const settings = {
  snapshots: { logEntriesMax: 20 },
  raft: { trailingEntriesMax: 5 },
  // The session of a killed member stays in the snapshot until it expires.
  service: { sessions: { sessionTimeoutMs: 5000 } },
  segmentBytes: 8192,
  reserveBytes: 0,
}

/** Returns the sizes that would grow if a member remembered former members. */
function sizesOf(cluster: Cluster, id: string): Record<string, number> {
  const files = [...cluster.diskOf(id).files]
  const bytesOf = (pattern: RegExp) =>
    files.filter(([name]) => pattern.test(name)).map(([, { size }]) => size)
  return {
    files: files.length,
    'bytes of all files': bytesOf(/./).reduce((sum, size) => sum + size),
    'bytes of a snapshot': Math.max(0, ...bytesOf(/\.snap$/)),
    'bytes of a JSON file': Math.max(...bytesOf(/\.json$/)),
    'length of the status': JSON.stringify(cluster.running.get(id)?.status()).length,
  }
}

test.each([
  ['all members', ['a', 'b', 'c']],
  ['the peers of a member that stays', ['b', 'c']],
])(
  'sizes stay flat over 300 replacements of %s',
  async (_, first) => {
    const cluster = await Cluster.start(3, settings)
    const replaceable = [...first]
    let count = 0
    /** Replaces a hundred members, and returns the highest value of each size. */
    const replaceHundred = async (): Promise<Map<string, number>> => {
      const peaks = new Map<string, number>()
      for (let left = 100; left > 0; left--) {
        const former = replaceable.shift() as string
        const id = `member-${1000 + ++count}`
        const address = cluster.newAddress()
        const servers = { [id]: address }
        const added = await cluster.open(id, { ...settings, servers, join: true })
        const addresses = [...cluster.running].map(([name, server]) => [name, server.address])
        const admin = cluster.admin(Object.fromEntries(addresses))
        await admin.replaceServer(former, id, address)
        await admin.close()
        if (count % 2 === 0) cluster.kill(former)
        else await cluster.close(former)
        replaceable.push(id)
        expect(await added.propose({ add: 1 })).toBe(count)
        for (const member of cluster.running.keys()) {
          for (const [name, size] of Object.entries(sizesOf(cluster, member))) {
            peaks.set(name, Math.max(size, peaks.get(name) ?? 0))
          }
        }
      }
      return peaks.set('events of ten idle seconds', await idleEventsOf(cluster))
    }
    const early = await replaceHundred()
    await replaceHundred()
    const late = await replaceHundred()
    for (const [name, size] of early) expect.soft(late.get(name), name).toBeLessThan(1.25 * size)
  },
  300_000,
)

/** Counts timers and messages, which would grow if a member still dialled former members. */
async function idleEventsOf(cluster: Cluster): Promise<number> {
  await cluster.sleep(60_000)
  const before = cluster.events
  await cluster.sleep(10_000)
  return cluster.events - before
}
