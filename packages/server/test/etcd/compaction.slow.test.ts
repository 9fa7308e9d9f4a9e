/** Compactions under load: a watch reports every revision, or ends with the compacted one. */
import { connect, createServer } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { bytesOf, EtcdClient, openMember } from './client.ts'

const key = bytesOf('key')
const kept = 200
const writers = 20
/** The changes are larger than all buffers between the store and a client that does not read. */
const value = 'x'.repeat(16 * 1024)
const lastRevision = 1 + 60 * writers

/** Watches from the first change, on its own connection. It reads only on demand. */
async function openWatch(port: number) {
  const client = new EtcdClient(port)
  const stream = client.stream('Watch/Watch', ['WatchRequest', 'WatchResponse'])
  onTestFinished(() => {
    stream.cancel()
    client.close()
  })
  stream.send({ create_request: { key, start_revision: 2 } })
  await stream.next()
  let next = 2
  /** Returns the revision of the compaction that has ended the watch, or null. */
  return async function readUntil(revision: number): Promise<number | null> {
    while (next <= revision) {
      const response = await stream.next()
      if (response === null) throw new Error('the stream has ended')
      for (const { kv } of response.events) expect(kv?.mod_revision).toBe(next++)
      if (!response.canceled) continue
      expect(response.compact_revision).toBeGreaterThan(next)
      return response.compact_revision
    }
    return null
  }
}

test.each([
  ['automatic', { historyMs: 1, historyRevisions: kept }],
  ['requested', { historyMs: Infinity }],
])('%s compactions end only the watches that they overtake', async (kind, limits) => {
  const { server, port } = await openMember(limits)
  const client = new EtcdClient(port)
  onTestFinished(async () => {
    client.close()
    await server.close()
  })
  const [current, behind, stalled] = [
    await openWatch(port),
    await openWatch(port),
    await openWatch(port),
  ]
  for (let revision = 1; revision < lastRevision; revision += writers) {
    const puts = Array.from({ length: writers }, () => client.put('key', value))
    if (kind === 'requested' && revision > kept) await client.compact(revision + writers - kept)
    await Promise.all(puts)
    expect(await current(revision + writers)).toBeNull()
    expect(await behind(revision + 2 * writers - kept)).toBeNull()
  }
  const oldest = lastRevision - kept
  const errorAt = (revision: number) => client.range({ key, revision }).then(() => '', String)
  await waitFor('the last compaction', async () =>
    (await errorAt(oldest - 1)).includes('compacted'),
  )
  expect(await errorAt(oldest)).toBe('')
  expect(await behind(lastRevision)).toBeNull()
  expect(await stalled(lastRevision)).toBe(oldest)
})

/** Forwards connections to another port, where their data arrives late. */
function delayInput(port: number, targetPort: number): void {
  const proxy = createServer((socket) => {
    const target = connect(targetPort, '127.0.0.1').on('error', () => socket.destroy())
    target.pipe(socket).on('error', () => target.destroy())
    socket.on('data', (bytes) => setTimeout(() => target.write(bytes), 100))
  }).listen(port, '127.0.0.1')
  onTestFinished(() => void proxy.close())
}

test('no member reads a revision after its compaction was acknowledged', async () => {
  const [hidden = 0, ...ports] = await freePorts(4)
  // One member receives the entries late, but its own questions to the leader are fast.
  delayInput(ports[2] as number, hidden)
  const listening = (id: string) => (id === 's2' ? { listen: `127.0.0.1:${hidden}` } : {})
  const servers = Object.fromEntries(ports.map((port, at) => [`s${at}`, `127.0.0.1:${port}`]))
  const members = await Promise.all(
    Object.keys(servers).map((id) => openMember({ id, servers, ...listening(id) })),
  )
  const clients = members.map(({ port }) => new EtcdClient(port))
  onTestFinished(async () => {
    for (const client of clients) client.close()
    await Promise.all(members.map(({ server }) => server.close()))
  })
  for (let rounds = 0; rounds < 6; ) {
    const client = clients[rounds % clients.length] as EtcdClient
    // Any call can fail when the leader changes.
    const revision = (await client.put('key', '').catch(() => null))?.header?.revision
    await clients[2]?.range({ key }).catch(() => null)
    if (revision === undefined || !(await client.compact(revision).catch(() => null))) continue
    const reads = clients.map((one) => one.range({ key, revision: revision - 1 }))
    await expect(Promise.any(reads)).rejects.toThrow()
    rounds += 1
  }
})
