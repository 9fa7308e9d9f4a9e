/** What the transport of `openReplica` may do, and what happens if it does more. */
import { describe, expect, test } from 'vitest'
import { turn, until } from '../../../../test/harness/waiting.ts'
import { decodeEnvelope } from '../../src/api/open-replica/formats.ts'
import { memoryStorage, type ReplicaTransport } from '../../src/replica.ts'
import { Cluster, type Member, type Settings } from './cluster.ts'

describe('a transport', () => {
  test('may throw, reject, deliver to all, and reuse its buffer', async () => {
    const cluster = new Cluster()
    const receivers: ((message: Uint8Array) => void)[] = []
    const buffer = Buffer.alloc(65_536)
    let count = 0
    const transport: ReplicaTransport = {
      listen: (receive) => receivers.push(receive),
      send: (_, message) => {
        count += 1
        if (count === 1) throw new Error('not connected')
        if (count <= 4) return Promise.reject(new Error('not connected'))
        buffer.set(message)
        for (const receive of receivers) receive(buffer.subarray(0, message.length))
        return buffer.fill(0)
      },
    }
    const [a, b] = await cluster.start(() => ({ transport }))
    await a.propose('x')
    expect(await b.query(null)).toEqual(['x'])
    expect(cluster.hasWarned(/SEND_FAILED a message to . was not sent: not connected/)).toBe(true)
    expect(cluster.hasWarned(/INVALID_MESSAGE/)).toBe(false)
  })

  test('may lose a query twice, while its other messages arrive', async () => {
    const cluster = new Cluster()
    let copies = 0
    const members = await cluster.start((id) => {
      const { send, listen } = cluster.network.transport(id)
      const isLost = (message: Uint8Array) =>
        Buffer.from(message).includes('lose me') && ++copies < 3
      return { transport: { listen, send: (to, message) => isLost(message) || send(to, message) } }
    })
    const follower = () => members.find((one) => one.status().role !== 'leader') as Member
    while (copies < 3) {
      const member = follower()
      const traffic = setInterval(() => member.query(null).catch(() => {}), 50)
      // A query that counts as long-running is not sent again for 20 s.
      const answer = member.query('lose me' as never, { timeoutMs: 18_000 })
      expect(await answer.finally(() => clearInterval(traffic))).toEqual([])
    }
  })

  test.each<[string, (message: Uint8Array) => unknown]>([
    ['as text', (message) => Buffer.from(Buffer.from(message).toString())],
    ['as JSON', (message) => JSON.parse(JSON.stringify(message))],
    ['cut', (message) => message.subarray(0, -1)],
    ['joined', (message) => Buffer.concat([message, message])],
  ])('that delivers messages %s is reported', async (_, change) => {
    const cluster = new Cluster()
    const { send, listen } = cluster.network.transport('a')
    await cluster.open('b')
    await cluster.open('a', {
      transport: { listen, send: (to, message) => send(to, change(message) as Uint8Array) },
    })
    await until('b warns', () => cluster.hasWarned(/^b INVALID_MESSAGE/))
  })

  test.each<[string, Settings, RegExp]>([
    ['c', { clusterId: 'staging' }, /^a OTHER_CLUSTER dropped a message from c/],
    ['z', { voters: ['a', 'z'] }, /^a NOT_MEMBER dropped a message from z/],
  ])('may bring messages of %s with %j, which are dropped', async (id, settings, warning) => {
    const cluster = new Cluster()
    const [a] = await cluster.start()
    const transport = { send: cluster.network.transport(id).send, listen: () => {} }
    await new Cluster().open(id, { ...settings, transport })
    await until('a warns', () => cluster.hasWarned(warning))
    expect(await a.propose('x')).toBe(1)
  })

  test('may deliver messages of a removed member while its successor joins', async () => {
    const cluster = new Cluster()
    const delayed = new Map<string, Uint8Array>()
    const old = cluster.network.transport('c')
    const record = (to: string, message: Uint8Array) => {
      delayed.set(to, message.slice())
      return old.send(to, message)
    }
    const [a, , c] = await cluster.start((id) => {
      return id === 'c' ? { transport: { ...old, send: record } } : {}
    })
    for (const leader of ['b', 'a']) await c.transferLeadership(leader)
    await a.removeServer('c')
    await c.close()
    const next = cluster.network.transport('c')
    const repeat = (to: string, message: Uint8Array) => {
      for (const one of [message, delayed.get(to)]) if (one) next.send(to, one)
    }
    const transport = { ...next, send: repeat }
    const successor = await cluster.open('c', { join: true, storage: memoryStorage(), transport })
    await a.addServer('c')
    await a.propose('x')
    expect(await successor.query(null, { timeoutMs: 20_000 })).toEqual(['x'])
  })

  test('may keep an initial member out until the others have been replaced', async () => {
    const cluster = new Cluster()
    const link = cluster.network.transport('c')
    let isCut = true
    // The others learn of c from its answers, so c may hear their hellos, but no welcome.
    const hearsHellos: ReplicaTransport['listen'] = (receive) =>
      link.listen((message) => {
        if (!isCut || decodeEnvelope(message as Uint8Array)?.kind === 'hello') receive(message)
      })
    const [a, b] = [await cluster.open('a'), await cluster.open('b')]
    const c = await cluster.open('c', { transport: { ...link, listen: hearsHellos } })
    await a.propose('x')
    const d = await cluster.open('d', { join: true })
    await cluster.open('e', { join: true })
    for (const id of ['d', 'e']) await a.addServer(id)
    for (const member of [a, b]) {
      await d.removeServer(member.id)
      await member.close()
    }
    expect(c.status().cluster?.standing).toBe('founding')
    isCut = false
    expect(await c.query(null, { timeoutMs: 20_000 })).toEqual(['x'])
  })

  test('may bring the welcomes of a former cluster to a new one', async () => {
    const [former, cluster] = [new Cluster(), new Cluster()]
    const link = former.network.transport('c')
    const kept: Uint8Array[] = []
    const listen: ReplicaTransport['listen'] = (receive) =>
      link.listen((message) => {
        const bytes = message as Uint8Array
        if (decodeEnvelope(bytes)?.kind === 'welcome') kept.push(bytes)
        receive(bytes)
      })
    const [, , old] = await former.start((id) =>
      id === 'c' ? { transport: { ...link, listen } } : {},
    )
    for (const leader of ['b', 'a']) await old.transferLeadership(leader)
    const c = await cluster.open('c')
    c.on('error', () => {})
    await turn()
    for (const message of kept) cluster.network.transport('a').send('c', message)
    for (const id of ['a', 'b']) await cluster.open(id)
    expect(await c.propose('x')).toBe(1)
  })

  test('may bring messages of a running cluster with the same names', async () => {
    const [ours, theirs] = [new Cluster(), new Cluster()]
    const [a] = await ours.start()
    const [other] = await theirs.start((id) => {
      const own = theirs.network.transport(id)
      const send: ReplicaTransport['send'] = (to, message) => {
        ours.network.transport(id).send(to, message)
        own.send(to, message)
      }
      return { transport: { ...own, send } }
    })
    await other.propose('theirs')
    expect(await a.query(null)).toEqual([])
    expect(ours.hasWarned(/OTHER_CLUSTER/)).toBe(true)
  })
})
