/** raftclient as a process: what it sends and refuses, and how it ends (C18). */
import { createSocket, type RemoteInfo, type Socket } from 'node:dgram'
import { afterEach, expect, test } from 'vitest'
import { listing1 } from '../../../test/harness/reflection.ts'
import { Program } from '../../../test/harness/running.ts'
import { requireLinux } from '../../../test/harness/systems.ts'
import { freePorts, waitFor } from '../../../test/harness/waiting.ts'
import { courseCommand } from '../../src/programs/child-server.ts'
import { CommandSender } from '../../src/programs/raftclient.ts'

interface Receiver {
  readonly port: number
  readonly datagrams: { readonly bytes: Uint8Array; readonly from: RemoteInfo }[]
}

const sockets: Socket[] = []
const clients: Program[] = []

afterEach(async () => {
  for (const client of clients.splice(0)) await client.kill()
  for (const socket of sockets.splice(0)) {
    await new Promise<void>((closed) => socket.close(() => closed()))
  }
})

/** A socket that listens like a server. */
async function receiver(address = '127.0.0.1', wanted?: number): Promise<Receiver> {
  const port = wanted ?? ((await freePorts(1)) as [number])[0]
  const socket = createSocket(address.includes(':') ? 'udp6' : 'udp4')
  const datagrams: Receiver['datagrams'] = []
  socket.on('message', (bytes, from) => datagrams.push({ bytes, from }))
  await new Promise<void>((bound) => socket.bind(port, address, bound))
  sockets.push(socket)
  return { port, datagrams }
}

function client(...args: string[]): Program {
  const program = new Program(courseCommand('raftclient', ...args))
  clients.push(program)
  return program
}

test('each line is sent as a CommandName from one address, and invalid ones refused', async () => {
  const { port, datagrams } = await receiver()
  const program = client(`127.0.0.1:${port}`)
  program.child.stdin?.end('insert\r\nnot this\n\nInsert_2\n,\nx-3\nsame\nsame')
  expect(await program.end()).toMatchObject({ status: 0, signal: null })
  const rule = 'a command may have only letters, digits, - and _'
  expect(program.errors).toEqual([
    `raftclient: line 2 was not sent: a blank at character 4: ${rule}`,
    'raftclient: line 3 was not sent: a command must not be empty',
    `raftclient: line 5 was not sent: , at character 1: ${rule}`,
  ])
  expect(program.stdout).toBe('')
  await waitFor('all have arrived', () => datagrams.length === 5)
  expect(datagrams.map(({ bytes }) => listing1.decode(bytes))).toEqual(
    ['insert', 'Insert_2', 'x-3', 'same', 'same'].map((CommandName) => ({ CommandName })),
  )
  expect(datagrams[0]?.bytes).toEqual(Buffer.from('\x2a\x06insert'))
  expect(new Set(datagrams.map(({ from }) => from.port)).size).toBe(1)
})

test('"exit" ends it, even if there is more input', async () => {
  const { port, datagrams } = await receiver()
  const program = client(`127.0.0.1:${port}`)
  program.type('last', 'exit', 'unread')
  expect(await program.end()).toMatchObject({ status: 0, signal: null })
  await waitFor('what was read has arrived', () => datagrams.length > 0)
  expect(datagrams.map(({ bytes }) => listing1.decode(bytes))).toEqual([{ CommandName: 'last' }])
})

test('a command too long for a datagram is refused, unless datagrams may be larger', async () => {
  const { port, datagrams } = await receiver()
  const input = `${'x'.repeat(2000)}\n`
  const small = client(`127.0.0.1:${port}`)
  small.child.stdin?.end(input)
  expect((await small.end()).status).toBe(0)
  expect(small.errors).toEqual([
    expect.stringMatching(
      /^raftclient: line 1 was not sent: a command of 2000 bytes .* the limit is 12\d\d$/,
    ),
  ])
  const large = client(`127.0.0.1:${port}`, '--datagram-bytes', '65507')
  large.child.stdin?.end(input)
  expect((await large.end()).status).toBe(0)
  await waitFor('it has arrived', () => datagrams.length === 1)
  expect(large.errors).toEqual([])
})

test('at a terminal, it explains where the lines go', async () => {
  const { port } = await receiver()
  const [node = '', ...args] = courseCommand('raftclient', `127.0.0.1:${port}`)
  const asTerminal = 'data:text/javascript,process.stdin.isTTY = process.stdout.isTTY = true'
  const program = new Program([node, '--import', asTerminal, ...args])
  clients.push(program)
  program.type('exit')
  const { stderr } = await program.ended
  expect(stderr).toContain(`each line is sent to 127.0.0.1:${port}; there is no reply`)
})

test.each([1, 50])('without a server %i commands fail with one line', async (count) => {
  const [port] = (await freePorts(1)) as [number]
  const program = client(`127.0.0.1:${port}`)
  program.child.stdin?.end(Array.from({ length: count }, (_, n) => `c${n}\n`).join(''))
  expect(await program.end()).toMatchObject({ status: 1, signal: null })
  expect(program.errors).toEqual([
    `raftclient: no server listens at 127.0.0.1:${port}: commands sent there are lost`,
  ])
})

test.for<[string, string[]]>([
  ['one address', ['127.0.0.1']],
  ['several', ['127.0.0.2', '127.0.0.1', '127.0.0.3']],
])('each lost command is reported before the next is sent: %s', async ([, addresses], t) => {
  requireLinux(t, 'refusals of datagrams')
  const [port] = (await freePorts(1)) as [number]
  const place = { id: `name:${port}`, host: 'name', port }
  let refusals = 0
  const refused = (): void => {
    refusals += 1
  }
  const sender = await CommandSender.open(place, refused, async () => addresses)
  for (const count of [1, 2]) {
    await sender.send(listing1.encode({ CommandName: `lost-${count}` }))
    await waitFor('the refusal', () => refusals === count)
  }
  // The server starts, and is found without a restart of the client.
  const { datagrams } = await receiver('127.0.0.1', port)
  await sender.send(listing1.encode({ CommandName: 'delivered' }))
  await waitFor('the command', () => datagrams.length === 1)
  await sender.close()
  expect(refusals).toBe(2)
})

test('it uses the address of a name at which a server listens', async (t) => {
  requireLinux(t, 'refusals of datagrams')
  const { port, datagrams } = await receiver('127.0.0.1')
  const place = { id: `name:${port}`, host: 'name', port }
  let refusals = 0
  const refused = (): void => {
    refusals += 1
  }
  const lookup = async (): Promise<string[]> => ['127.0.0.2', '127.0.0.3', '127.0.0.1', '::1']
  const sender = await CommandSender.open(place, refused, lookup)
  const [first, second] = ['first', 'second'].map((CommandName) => listing1.encode({ CommandName }))
  await sender.send(first as Uint8Array)
  await sender.send(second as Uint8Array)
  await sender.close()
  await waitFor('both have arrived', () => datagrams.length === 2)
  expect(datagrams.map(({ bytes }) => Uint8Array.from(bytes))).toEqual([first, second])
  expect(refusals).toBe(0)
})

test('it sends no faster than a server with a small buffer can read', async () => {
  const { port, datagrams } = await receiver()
  const place = { id: `127.0.0.1:${port}`, host: '127.0.0.1', port }
  const sender = await CommandSender.open(place, () => {})
  const start = performance.now()
  for (let n = 0; n < 1600; n++) await sender.send(Uint8Array.of(0x2a, 1, 0x61))
  // A hundred bursts with a millisecond between them. Timers may be a little early.
  expect(performance.now() - start).toBeGreaterThan(80)
  await sender.close()
  await waitFor('nearly all have arrived', () => datagrams.length > 1500)
})
