/** Receipts for data that is slowly arriving, over real TCP. */
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { expect, test } from 'vitest'
import { until } from '../../../../test/harness/waiting.ts'
import { controlBit } from '../../src/cluster/transport/framing.ts'
import { ping, pong } from '../../src/cluster/transport/handshake.ts'
import { atEnd, dial, framed, host, rawClient, serve } from './tcp-ends.ts'

const [pingFrame, pongFrame] = [framed(ping, controlBit), framed(pong, controlBit)]
const large = framed(Buffer.alloc(100_000))

/** Writes the bytes one by one, each time that the condition does not hold yet. */
async function drip(socket: Socket, bytes: Buffer, isDone: () => boolean): Promise<Buffer> {
  let at = 0
  await until('enough bytes to arrive', () => {
    if (!isDone()) socket.write(bytes.subarray(at, ++at))
    return isDone()
  })
  return bytes.subarray(at)
}

test('a client that has sent a ping receives pongs while its frame is arriving', async () => {
  const raw = await rawClient((await serve()).port)
  raw.socket.write(pingFrame)
  await drip(raw.socket, large, () => Buffer.concat(raw.received).length >= 3 * pongFrame.length)
  expect(Buffer.concat(raw.received).subarray(0, 15)).toEqual(Buffer.alloc(15, pongFrame))
})

test('a client that has never sent a ping receives only its answer', async () => {
  const served = await serve({}, (end) => end.connection?.send(Buffer.from('ok')))
  const raw = await rawClient(served.port)
  const began = performance.now()
  raw.socket.write(await drip(raw.socket, large, () => performance.now() > began + 100))
  await until('the answer', () => raw.received.length > 0)
  expect(Buffer.concat(raw.received)).toEqual(framed('ok'))
})

test('a sender asks for receipts before a large frame, and reports all progress', async () => {
  const server = createServer()
  await once(server.listen(0, host), 'listening')
  atEnd(() => void server.close())
  const end = dial(`${host}:${(server.address() as AddressInfo).port}`)
  const places: string[] = []
  Object.assign(end, { arriving: (where: string) => places.push(where) })
  end.connection?.send(Buffer.alloc(100_000))
  const [socket] = await once(server, 'connection')
  atEnd(() => socket.destroy())
  const [first] = await once(socket, 'data')
  expect(first.subarray(0, pingFrame.length)).toEqual(pingFrame)
  socket.write(pongFrame)
  await drip(socket, large, () => places.includes('here'))
  expect(places[0]).toBe('there')
})
