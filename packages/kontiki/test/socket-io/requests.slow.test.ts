/** What `fetchSockets` leaves in the store, the guide's count of a room, and a crashed server. */
import { randomBytes } from 'node:crypto'
import { inflateRawSync } from 'node:zlib'
import type { Server } from 'socket.io'
import { expect, test } from 'vitest'
import { blocksOf } from '../../../../test/documents/pages.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { readText } from '../../../../test/tidy/tree.ts'
import { connectStore } from '../../src/index.ts'
import { encodeStoreRequest } from '../../src/store/machine/index.ts'
import { openMemoryStore, startPair, startServer, storedText, waitForPeers } from './servers.ts'

const quotaBytes = 16 * 2 ** 20

test('the call returns the handshakes and data, but the store does not contain them', async () => {
  const { store, a, b } = await startPair()
  const { socket } = await b.connect('/', {
    auth: { password: 'secret-password' },
    query: { token: 'secret-token' },
    extraHeaders: { cookie: 'secret-cookie' },
  })
  socket.data = { user: 'secret-user', key: Buffer.from('key') }
  socket.join('secret-room')
  const handshake = JSON.parse(JSON.stringify(socket.handshake))
  Object.assign(socket.handshake, { sessionStore: socket })
  const [remote] = await a.io.in(socket.id).fetchSockets()
  expect(remote?.handshake).toEqual(handshake)
  expect(remote).toMatchObject({ id: socket.id, data: socket.data, rooms: socket.rooms })
  const stored = await storedText(store)
  expect(stored).not.toContain('secret-')
  const [, ciphertext = ''] = /ciphertext\\":\\"([^\\]+)/.exec(stored) ?? expect.fail('no reply')
  expect(() => inflateRawSync(Buffer.from(ciphertext, 'base64'))).toThrow()
})

/** Starts two servers. One reply of `b` has 300 KB that cannot be compressed. */
async function startWithLargeRoom() {
  const pair = await startPair({ quotaBytes })
  const { socket } = await pair.b.connect()
  socket.data = randomBytes(225_000).toString('base64')
  return pair
}

test.each([
  ['one after the other', 0],
  ['at the same time', 0],
  ['one after the other', 0.6],
])('calls %s fail beyond the budget, and broadcasts go on (%d full)', async (order, filled) => {
  const { store, a, b } = await startWithLargeRoom()
  for (let key = 0; key < (filled * quotaBytes) / 100_000; key++) {
    await store.put(`data/${key}`, 'x'.repeat(100_000))
  }
  const calls: Promise<unknown>[] = []
  for (let call = 0; call < 40; call++) {
    calls.push(
      a.io.fetchSockets().then(
        ({ length }) => length,
        (error) => error,
      ),
    )
    if (order === 'one after the other') await calls.at(-1)
  }
  const outcomes = await Promise.all(calls)
  expect(outcomes[0]).toBe(3)
  const message = expect.stringMatching(/budget.*raise the quota.*serverSideEmitWithAck/)
  expect(outcomes.at(-1)).toMatchObject({ code: 'noSpace', message })
  expect(store.server.status().machine.bytes).toBeLessThan(
    (Math.max(filled, 0.25) + 0.04) * quotaBytes,
  )

  for (let event = 0; event < 100; event++) b.io.emit('chat', 'hello '.repeat(50))
  await a.received(100)
  expect(await a.io.in(b.socket.id).fetchSockets()).toHaveLength(1)
  expect([...a.errors, ...b.errors]).toEqual([])
})

test('the budget returns when the replies have left the history', async () => {
  const { store, a } = await startWithLargeRoom()
  const isRefused = () =>
    a.io.fetchSockets().then(
      () => false,
      ({ code }) => code === 'noSpace',
    )
  await waitFor('a refusal', isRefused)
  const { revision } = await store.put('key', 1)
  await store.server.propose(encodeStoreRequest({ kind: 'compact', revision }))
  expect(await waitFor('a reply', () => a.io.timeout(5000).fetchSockets())).toHaveLength(3)
})

test("the guide's count of a room is right, and its cost does not depend on the room", async () => {
  const blocks = blocksOf(readText('docs/guide/adapters.md'))
  const { code } = blocks.find((block) => block.code.includes('countRoom')) ?? expect.fail()
  const install: (io: Server) => (room: string) => Promise<number> = new Function(
    'io',
    `${code}; return countRoom`,
  ) as never
  const { store, a, b } = await startPair()
  const countRoom = install(a.io)
  install(b.io)
  const joined = await Promise.all([a, ...Array(30).fill(b)].map((server) => server.connect()))
  for (const { socket } of joined) socket.join('lobby')
  expect(await countRoom('lobby')).toBe(31)
  expect(await countRoom('empty')).toBe(0)
  const stored = await storedText(store)
  for (const { socket } of joined) expect(stored).not.toContain(socket.id)
  expect(stored).not.toContain('sealed')
})

test('a crashed server is left out at the timeout, but its socket never answers', async () => {
  const store = await openMemoryStore()
  const a = await startServer(store, { requestTimeoutMs: 60_000 })
  a.client.on('ask', (answer) => answer('yes'))
  const connection = connectStore({ servers: store.server.address })
  const crashed = await startServer(connection)
  await waitForPeers(a, crashed)
  const [socket] = await a.io.in(crashed.socket.id).fetchSockets()
  const askSocket = (timeoutMs: number) => socket?.timeout(timeoutMs).emitWithAck('ask')
  // Without its store, the server cannot announce that it leaves.
  await connection.close()
  const startedAt = performance.now()
  const refused = expect(askSocket(10_000)).rejects.toThrow('timed out')
  expect(await a.io.timeout(10_000).emitWithAck('ask')).toEqual(['yes'])
  expect(performance.now() - startedAt).toBeGreaterThan(9000)
  await refused
  await expect(askSocket(100)).rejects.toThrow('timed out')
})

test('a paused server is awaited, also by a call that begins during the pause', async () => {
  const store = await openMemoryStore()
  const a = await startServer(store, { requestTimeoutMs: 60_000 })
  let pause: Promise<unknown> | null = null
  const channel = store.channel('socket.io')
  const paused = {
    publish: async (message: unknown) =>
      pause?.then(() => channel.publish(message)) ?? channel.publish(message),
    subscribe: channel.subscribe.bind(channel),
  }
  const b = await startServer({ channel: () => paused as never })
  a.client.on('ask', (answer) => answer('a'))
  b.client.on('ask', (answer) => answer('b'))
  await waitForPeers(a, b)
  const [socket] = await a.io.in(b.socket.id).fetchSockets()
  const ask = () => [
    socket?.timeout(60_000).emitWithAck('ask'),
    a.io.timeout(60_000).emitWithAck('ask'),
    a.io.fetchSockets().then(({ length }) => length),
  ]
  let resume = (_: null): void => {}
  pause = new Promise((resolve) => (resume = resolve))
  const early = ask()
  await waitForPeers(a)
  const late = ask()
  resume(null)
  for (const calls of [early, late]) expect(await Promise.all(calls)).toEqual(['b', ['a', 'b'], 2])
})
