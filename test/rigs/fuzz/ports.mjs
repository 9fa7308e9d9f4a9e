/**
 * Targets of the fuzzer with real sockets: a server on a TCP port, a UDP port, and the lock of a
 * data directory, which is also a socket. The contents of messages are tested faster without
 * sockets.
 */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { connect, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { freePorts } from '@kontiki/testing/internal/process/index.js'
import { openServer } from 'kontiki'
import { parseAddress } from 'kontiki/internal/base/server-address.js'
import { directoryHolder, lockDirectory } from 'kontiki/internal/cluster/disk/index.js'
import {
  decodeEnvelope,
  encodeClientMessage,
  responseTo,
} from 'kontiki/internal/consensus/wire/index.js'
import { UdpTransport } from '../../../course/dist/udp/udp-transport.js'
import { HostileFrames } from '../hostile-frames.mjs'
import { noise } from './inputs.mjs'

const host = '127.0.0.1'
const answerWithinMs = 20_000
/** Time for the answer to the frames of one connection. */
const patienceMs = 50

const echo = (value) => value

let opened = null

/** Opens the server and the ports. They are opened for the first input and used for all. */
async function open() {
  const failures = []
  const server = await openServer({
    id: 'a',
    servers: { a: `${host}:0` },
    storage: 'memory',
    stateMachine: { apply: echo, query: echo, snapshot: () => [], restore: () => {} },
  })
  server.on('error', (error) => failures.push(error))
  const socket = createSocket('udp4')
  const [port] = await freePorts(1)
  const id = `${host}:${port}`
  const transport = new UdpTransport(id, [{ id, host, port }])
  await transport.start((source, bytes) => {
    const { kind, message } = decodeEnvelope(bytes, null, id)
    if (kind !== 'clientMessage' || message.kind !== 'statusRequest') return
    const answer = encodeClientMessage(responseTo(message, { json: '{}' }))
    transport.answer(source.address, answer)
  })
  return { server, failures, socket, port, transport }
}

/** Sends random data to both ports, and checks that they still work. */
export async function ports(random, number) {
  opened ??= await open()
  const { server, failures, socket, port, transport } = opened
  const hostile = new HostileFrames(`${random.uint32()}`, ['a', 'b'])
  const { bytes } = hostile.connection()
  await sendAll(parseAddress(server.address).port, bytes, random.pick(['write', 'end']))
  const datagrams = [hostile.next(), noise(random, 2000), Buffer.alloc(random.integer(0, 60_000))]
  for (const datagram of datagrams) socket.send(datagram, port, host)
  const result = await server.propose(number, { timeoutMs: answerWithinMs })
  if (failures.length > 0) throw failures[0]
  if (result !== number) throw new Error(`the server answers ${number} with ${result}`)
  const { receiveFailed, socketErrors } = transport.counters
  if (receiveFailed + socketErrors > 0)
    throw new Error(`a datagram caused an error: ${transport.status.lastError}`)
}

export async function closePorts() {
  await opened?.server.close()
  await opened?.transport.stop()
  opened?.socket.close()
}

/**
 * Sends bytes on a new connection. Resolves when the server has closed it or has had time to read
 * all. With `send` as 'end', a FIN follows the bytes.
 */
export function sendAll(port, bytes, send = 'write') {
  return new Promise((resolve) => {
    const socket = connect({ host, port }, () => socket[send](bytes))
    // Node.js cannot reset a connection while it sends the FIN.
    const destroy = () => (socket.writableEnded ? socket.destroy() : socket.resetAndDestroy())
    const timer = setTimeout(destroy, patienceMs)
    socket.on('error', () => {})
    socket.on('end', destroy)
    socket.on('close', () => {
      clearTimeout(timer)
      resolve()
    })
    socket.resume()
  })
}

/**
 * Locks a directory that contains files and sockets similar to locks. Either that succeeds, or an
 * error names the directory.
 */
export async function locks(random) {
  const path = mkdtempSync(join(tmpdir(), 'kontiki-fuzz-'))
  const talker = createServer((socket) => {
    const talk = (error) => error || socket.write(noise(random, 100), talk)
    socket.on('error', () => socket.destroy())
    if (random.chance(0.5)) talk()
    else socket.end(noise(random, 10))
  })
  try {
    const { dev, ino } = statSync(path, { bigint: true })
    const names = ['lock', 'lock.1.abcdef01', 'lock.999999.abcdef02', 'lock.1.abcdef03.new']
    for (const name of names.filter(() => random.chance(0.3))) plant(random, join(path, name))
    const address = random.pick([join(path, 'lock.5.abcdef05'), `\0kontiki:${dev}:${ino}`])
    if (random.chance(0.5)) await once(talker.listen(address), 'listening')
    await directoryHolder(path)
    const lock = await lockDirectory(path, random.pick([{}, { socket: 'abstract' }]))
    lock.release()
  } catch (error) {
    const isGood = typeof error.code === 'string' && error.code !== 'ASSERTION_FAILED'
    if (!isGood || !error.message.includes(path) || error.message.includes('\n')) throw error
  } finally {
    talker.close()
    rmSync(path, { recursive: true, force: true })
  }
}

function plant(random, path) {
  const kind = random.integer(0, 2)
  if (kind === 0) mkdirSync(path)
  else if (kind === 1) symlinkSync(random.pick(['nowhere', '/dev/null', '.']), path)
  else writeFileSync(path, noise(random, 20))
}
