/**
 * The network that `kontiki torture` disturbs: proxies in front of real sockets, and the plan of
 * the faults.
 */
import { connect, createServer, type Server, type Socket } from 'node:net'
import { Random } from 'kontiki/internal/base/random.js'
import { noBoot } from 'kontiki/internal/consensus/ports/index.js'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { encodeHello } from '../../../kontiki/src/cluster/transport/handshake.ts'
import type { TortureCluster } from '../../src/torture/cluster.ts'
import { faultKinds, injectFaults, plannedFaults, type Victim } from '../../src/torture/faults.ts'
import {
  blockClientResponses,
  blockClients,
  blockIncoming,
  blockOutgoing,
  delayAllLinks,
  LinkProxy,
  Network,
  partition,
} from '../../src/torture/network.ts'

const whole = { blocksInbound: false, blocksOutbound: false, delayMs: 0 }
const inward = { ...whole, blocksInbound: true }
const outward = { ...whole, blocksOutbound: true }
const cut = { ...inward, blocksOutbound: true }

describe('the faults of a link', () => {
  const links = [
    ['a', 'b'],
    ['b', 'a'],
    ['b', 'c'],
    ['c', 'b'],
    [null, 'a'],
    [null, 'b'],
  ] as const

  test.each([
    ['a partition', partition(new Set(['a', 'c'])), [cut, cut, cut, cut, whole, whole]],
    ['deafness', blockIncoming('b'), [inward, whole, whole, inward, whole, whole]],
    ['muteness', blockOutgoing('b'), [whole, inward, inward, whole, whole, whole]],
    ['seclusion', blockClients('b'), [whole, whole, whole, whole, whole, cut]],
    ['no answers', blockClientResponses('b'), [whole, whole, whole, whole, whole, outward]],
  ])('%s', (_, breakage, states) => {
    const network = new Network(() => {})
    network.add(breakage)
    expect(links.map(([caller, callee]) => network.stateOf(caller, callee))).toEqual(states)
    network.remove(breakage)
    for (const [caller, callee] of links) expect(network.stateOf(caller, callee)).toEqual(whole)
  })

  test('the worst of several faults counts', () => {
    const network = new Network(() => {})
    for (const breakage of [
      delayAllLinks(9),
      delayAllLinks(5),
      blockIncoming('b'),
      blockClients('a'),
    ]) {
      network.add(breakage)
    }
    expect(network.stateOf('a', 'b')).toEqual({ ...inward, delayMs: 9 })
    expect(network.stateOf(null, 'a')).toEqual({ ...cut, delayMs: 9 })
  })
})

describe('a proxy', () => {
  let network: Network
  let proxy: LinkProxy
  let target: Server
  let port: number
  /** The far sides of connections through the proxy. */
  let callees: End[]
  const ends: End[] = []

  class End {
    received = ''
    isClosed = false
    readonly socket: Socket

    constructor(socket: Socket) {
      this.socket = socket
      ends.push(this)
      socket.on('error', () => {})
      socket.on('data', (bytes) => {
        this.received += bytes.toString('latin1')
      })
      socket.on('close', () => {
        this.isClosed = true
      })
    }
  }

  beforeEach(async () => {
    const [own, at] = await freePorts(2)
    port = at as number
    callees = []
    target = createServer((socket) => callees.push(new End(socket)))
    await new Promise<void>((resolve) => target.listen(own, '127.0.0.1', resolve))
    network = new Network(() => proxy.flush())
    proxy = new LinkProxy('b', own as number, network)
    await proxy.listen(port)
  })
  afterEach(async () => {
    proxy.close()
    for (const { socket } of ends.splice(0)) socket.destroy()
    await new Promise((resolve) => target.close(resolve))
  })

  /** A connection on which the caller has sent its hello. Null: a client. */
  async function call(caller: string | null): Promise<{ near: End; far: End }> {
    const near = new End(connect(port, '127.0.0.1'))
    const first = caller === null ? Buffer.from([0, 0, 0, 1, 7]) : helloOf(caller)
    // In two pieces, as TCP may deliver it.
    near.socket.write(first.subarray(0, 3))
    await waitFor('a connection', () => callees.length === 1 && proxy.heldBytes === 3)
    near.socket.write(first.subarray(3))
    const far = await waitFor('the first frame', () => {
      const callee = callees[0]
      return callee?.received.length === first.length ? callee : undefined
    })
    far.received = ''
    return { near, far }
  }

  function helloOf(serverId: string): Buffer {
    const known = { committedConfigurationIndex: 0, isCurrentMember: false, boot: noBoot }
    const from = { clusterId: 'k', serverId, incarnation: 0, standing: 'member', ...known } as const
    const hello = { kind: 'hello', lane: 'normal', from, address: '', to: 'b' } as const
    const frame = encodeHello({ ...hello, toIncarnation: 0 })
    const length = Buffer.alloc(4)
    length.writeUInt32BE(0x8000_0000 + frame.length)
    return Buffer.concat([length, frame])
  }

  test('passes on bytes in both directions, and the end of the connection', async () => {
    const { near, far } = await call(null)
    near.socket.write('ask')
    far.socket.write('answer')
    await waitFor('both to hear', () => far.received === 'ask' && near.received === 'answer')
    near.socket.end()
    await waitFor('the end', () => far.isClosed)
  })

  test('distinguishes servers from clients by the first frame', async () => {
    network.add(blockClients('b'))
    const { near, far } = await call('a')
    near.socket.write('ask')
    await waitFor('the server to be heard', () => far.received === 'ask')
  })

  test('holds one direction of a link while the other continues', async () => {
    const { near, far } = await call('a')
    const deaf = blockIncoming('b')
    network.add(deaf)
    near.socket.write('unheard')
    far.socket.write('heard')
    await waitFor('the other direction', () => near.received === 'heard')
    expect(far.received).toBe('')
    network.remove(deaf)
    await waitFor('what was held', () => far.received === 'unheard')
  })

  test('hides the end of a connection while the link is cut', async () => {
    const { near, far } = await call('a')
    const broken = partition(new Set(['a']))
    network.add(broken)
    near.socket.write('last words')
    near.socket.end()
    const other = new End(connect(port, '127.0.0.1'))
    other.socket.write(Buffer.from([0, 0, 0, 0]))
    await waitFor('another connection to get through', () => callees[1]?.received.length === 4)
    expect([far.received, far.isClosed]).toEqual(['', false])
    network.remove(broken)
    await waitFor('both', () => far.received === 'last words' && far.isClosed)
  })

  test('delays, and keeps the order', async () => {
    const { near, far } = await call(null)
    const slow = delayAllLinks(300)
    network.add(slow)
    const sentAt = performance.now()
    near.socket.write('first ')
    await waitFor('the first to be held', () => proxy.heldBytes === 'first '.length, 10_000, 1)
    network.remove(slow)
    near.socket.write('second')
    await waitFor('both', () => far.received === 'first second')
    expect(performance.now() - sentAt).toBeGreaterThanOrEqual(300)
  })

  test('breaks only the chosen connections', async () => {
    const { near, far } = await call('a')
    proxy.reset((caller) => caller === null)
    near.socket.write('still here')
    await waitFor('the words', () => far.received === 'still here')
    proxy.reset((caller) => caller === 'a')
    await waitFor('both ends to know', () => near.isClosed && far.isClosed)
  })

  test('stops reading from a caller whose bytes pile up', async () => {
    const { near, far } = await call('a')
    const deaf = blockIncoming('b')
    network.add(deaf)
    const much = Buffer.alloc(32 * 1024 * 1024, 'x')
    near.socket.write(much)
    // The kernel's buffers and the proxy's own hold a part of it, and no more.
    let before = 0
    await waitFor('the proxy to stop reading', () => {
      const held = proxy.heldBytes
      const isStill = held === before && held > 1024 * 1024
      before = held
      return isStill
    })
    expect(proxy.heldBytes).toBeLessThan(4 * 1024 * 1024)
    network.remove(deaf)
    await waitFor('all of it', () => far.received.length === much.length)
    expect(proxy.heldBytes).toBe(0)
  })
})

describe('the plan of the faults', () => {
  const take = (seed: string, servers: number, count: number) => {
    const faults = plannedFaults(new Random(seed), servers)
    return Array.from({ length: count }, () => faults.next().value)
  }

  test('is the same for the same seed', () => {
    expect(take('one', 3, 50)).toEqual(take('one', 3, 50))
    expect(take('one', 3, 50)).not.toEqual(take('two', 3, 50))
  })

  test('has every kind of fault in turn', () => {
    const kinds = take('one', 3, faultKinds.length).map((planned) => planned?.fault.kind)
    expect(new Set(kinds)).toEqual(new Set(faultKinds))
  })

  test('waits while the clients make no changes', async () => {
    const over = new AbortController()
    const changesAtFaults: number[] = []
    let changes = 0
    // Each look finds one more change.
    const progress = {
      get changes() {
        return ++changes
      },
    }
    const logFaultStart = () => changesAtFaults.push(changes) === 3 && over.abort()
    const cluster = { isUp: () => true, idAt: () => 'a', reset: () => {}, logFaultStart }
    const fault = { kind: 'reset', victims: [0], forMs: 0, delayMs: 0 } as const
    const plan = Array.from({ length: 5 }, () => ({ afterMs: 0, fault }))
    await injectFaults(plan, cluster as unknown as TortureCluster, progress, over.signal)
    expect(changesAtFaults).toEqual([1, 10, 20])
  })

  test('names only existing servers, and never puts all on one side', () => {
    for (const servers of [1, 2, 3, 5]) {
      for (const planned of take('many', servers, 500)) {
        const victims: readonly Victim[] = planned?.fault.victims ?? []
        for (const slot of victims.filter((one) => typeof one === 'number')) {
          expect(slot).toBeLessThan(servers)
        }
        expect(victims.length).toBeGreaterThan(0)
        const most = planned?.fault.kind === 'partition' ? Math.max(1, servers - 1) : servers + 1
        expect(victims.length).toBeLessThanOrEqual(most)
      }
    }
  })
})
