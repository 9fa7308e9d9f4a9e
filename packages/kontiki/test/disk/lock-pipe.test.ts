// The handshake of the lock on Windows. It works on any stream, so these tests use TCP.
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { expect, onTestFinished, test, vi } from 'vitest'
import { admitClient, newSecrets, verifyHolder } from '../../src/cluster/disk/lock-pipe.ts'

const secrets = newSecrets()

async function connectTo(accept: (socket: Socket) => void): Promise<Socket> {
  const server = createServer(accept).listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  return connect((server.address() as AddressInfo).port, '127.0.0.1')
}

test('a client with the secrets receives exactly what follows the handshake', async () => {
  const client = await connectTo((one) => admitClient(one, secrets, () => one.end('welcome')))
  const text = new Promise((got) => verifyHolder(client, secrets, () => client.on('data', got)))
  expect(String(await text)).toBe('welcome')
})

test.each([0, 3, 16, 40])('a client that sends %i other bytes receives nothing', async (count) => {
  const admitted = vi.fn()
  const client = await connectTo((socket) => admitClient(socket, secrets, admitted))
  await once(client.end(Buffer.alloc(count)).resume(), 'close')
  expect([admitted.mock.calls, client.bytesRead]).toEqual([[], 0])
})

test('a client gives up at once if the file of the secrets is still empty', async () => {
  const client = await connectTo((socket) => socket.destroy())
  verifyHolder(client, Buffer.alloc(0), () => {})
  expect(client.destroyed).toBe(true)
})

test('a client does not trust a pipe that only returns its own secret', async () => {
  const verified = vi.fn()
  const client = await connectTo((socket) => socket.pipe(socket))
  verifyHolder(client, secrets, verified)
  await once(client, 'close')
  expect(verified).not.toHaveBeenCalled()
})
