/** What `openReplica` does if its storage fails, is lost, is damaged or is opened twice. */
import { describe, expect, test } from 'vitest'
import { turn, until } from '../../../../test/harness/waiting.ts'
import { decodeEnvelope, type Envelope } from '../../src/api/open-replica/formats.ts'
import { openReplicaOn } from '../../src/api/open-replica/open-replica.ts'
import { type Runtime, realRuntime } from '../../src/api/open-replica/runtime.ts'
import {
  memoryNetwork,
  memoryStorage,
  type ReplicaSettings,
  type ReplicaStorage,
  type ReplicaTransport,
} from '../../src/replica.ts'
import { Cluster, failureOf, List } from './cluster.ts'

const alone = { voters: ['a'] }

describe('a storage', () => {
  test('that rejects stops its member, and the others continue', async () => {
    const cluster = new Cluster()
    const [a, b] = await cluster.start()
    const cause = new Error('disk full')
    Object.assign(cluster.storages.get('a') as object, { appendLog: () => Promise.reject(cause) })
    const failure = failureOf(a)
    await b.propose('x')
    const message = 'appendLog of the storage has failed: disk full'
    expect(await failure).toMatchObject({ name: 'StorageError', code: 'IO', message, cause })
    await expect(a.propose('y')).rejects.toMatchObject({ code: 'SERVER_FAILED' })
    expect(await b.propose('z')).toBe(2)
  })

  test('that comes back empty is refused until its member is replaced', async () => {
    const cluster = new Cluster()
    const [a, , c] = await cluster.start()
    await a.propose('x')
    await c.close()
    const empty = await cluster.open('c', { storage: memoryStorage() })
    expect(await failureOf(empty)).toMatchObject({ code: 'LOST' })
    await empty.close()
    const joining = await cluster.open('c', { join: true, storage: memoryStorage() })
    await until('c warns', () => cluster.hasWarned(/^c OTHER_INCARNATION .* c does not have/))
    expect(joining.status()).toMatchObject({ term: 0, lastLogIndex: 0 })
    const early = a.addServer('c', { timeoutMs: 300 })
    await expect(early).rejects.toMatchObject({ code: 'TIMEOUT', outcome: 'notApplied' })
    await a.removeServer('c')
    await a.addServer('c')
    expect(await joining.query(null)).toEqual(['x'])
    for (const id of ['a', 'b', 'c']) await a.addServer(id)
  })

  test('that comes back empty begins no second cluster with a late initial member', async () => {
    const cluster = new Cluster()
    const link = cluster.network.transport('b')
    const welcomes = new Set<string>()
    let hears = ({ from, kind, cluster }: Envelope) =>
      cluster === 0 && (from === 'a' || kind === 'hello')
    const listen: ReplicaTransport['listen'] = (receive) =>
      link.listen((bytes) => {
        const message = decodeEnvelope(bytes as Uint8Array) as Envelope
        if (!hears(message)) return
        receive(bytes)
        if (message.kind === 'welcome') welcomes.add(message.from)
      })
    const a = await cluster.open('a')
    const b = await cluster.open('b', { transport: { ...link, listen } })
    await until('a has answered b', () => welcomes.has('a'))
    const c = await cluster.open('c')
    await a.propose('x')
    await c.close()
    cluster.network.partition(['a'])
    hears = () => true
    const failure = failureOf(await cluster.open('c', { storage: memoryStorage() }))
    await until('c has answered b', () => welcomes.has('c'))
    await turn()
    expect(b.status().cluster?.standing).toBe('founding')
    cluster.network.heal()
    expect(await failure).toMatchObject({ code: 'LOST' })
    expect(await b.query(null)).toEqual(['x'])
  })

  test('that hangs is reported', async () => {
    const runtime = realRuntime()
    const after: Runtime['after'] = (ms, action) => runtime.after(ms / 50, action)
    const [storage, transport] = [memoryStorage(), memoryNetwork().transport('a')]
    const settings = { id: 'a', ...alone, stateMachine: new List(), storage, transport }
    const a = await openReplicaOn({ ...runtime, after }, settings as ReplicaSettings)
    await a.ready()
    let end = (): void => {}
    storage.appendLog = () =>
      new Promise((_, reject) => {
        end = reject
      })
    const warning = new Promise((resolve) => {
      a.on('warning', ({ code, text }) => code === 'DISK_HANGS' && resolve(text))
    })
    a.propose('x').catch(() => {})
    expect(await warning).toContain('appendLog of the storage of a has not ended')
    const closed = a.close()
    end()
    await closed
  })

  test('belongs to one member at a time', async () => {
    const cluster = new Cluster()
    const [a] = await cluster.start()
    await expect(cluster.open('a')).rejects.toThrow('storage is in use by a member that is open')
    const storage = { ...(cluster.storages.get('a') as ReplicaStorage) }
    const mismatch = { code: 'IDENTITY_MISMATCH' }
    const elsewhere = { storage, transport: memoryNetwork().transport('b') }
    await expect(new Cluster().open('b', elsewhere)).rejects.toMatchObject(mismatch)
    // The second member only sends, so that the first one still gets its messages.
    const transport = { send: cluster.network.transport('a').send, listen: () => {} }
    const failure = failureOf(a)
    const second = await new Cluster().open('a', { storage, transport })
    second.on('error', () => {})
    a.propose('x').catch(() => {})
    expect(await failure).toMatchObject(mismatch)
  })

  test.each<[string, (storage: ReplicaStorage, indexes: number[]) => unknown, RegExp]>([
    ['its state', (storage) => storage.delete('state'), /'state' is missing/],
    ['a record', (storage, [, at = 0]) => storage.deleteLog(at, at), /lacks the entries/],
    ['its log', (storage) => storage.deleteLog(1, Infinity), /returns no records/],
    ['a bit', async (storage) => (await storage.get('state'))?.fill(9, 3, 4), /wrong checksum/],
  ])('that has lost %s is rejected, and closed', async (_, damage, message) => {
    const cluster = new Cluster()
    let closings = 0
    const storage = { ...memoryStorage(), close: () => void closings++ }
    const a = await cluster.open('a', { ...alone, storage })
    await a.propose('x')
    await a.close()
    await damage(
      storage,
      (await storage.readLog(1)).map(({ index }) => index),
    )
    await expect(cluster.open('a', alone)).rejects.toThrow(message)
    expect(closings).toBe(2)
  })
})
