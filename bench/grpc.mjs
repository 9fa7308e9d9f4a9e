/**
 * Benchmark of gRPC servers that only return their requests. The client is the same for all: it
 * sends prepared frames, so that it never limits the server.
 */
import { connect } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { Flag, FrameReader, FrameType, FrameWriter } from '../packages/grpc/dist/frames.js'
import { literalField } from '../packages/grpc/dist/hpack.js'
import { Group } from './load/group.mjs'
import { warming } from './load/loops.mjs'

export const about =
  'servers that return each request, each in a separate process; one TCP connection; also the CPU ' +
  'time of the server for each call'

const servers = { kontiki: '@kontiki/grpc', http2: 'node:http2', 'grpc-js': '@grpc/grpc-js' }

export async function run({
  levels,
  payloadBytes,
  warmUpMs,
  measureMs,
  kinds = Object.keys(servers),
}) {
  const rows = []
  for (const kind of kinds) {
    const name = servers[kind]
    const group = await Group.start('grpc/server.mjs', { kind }, 1)
    await group.stopAfter(async () => {
      const first = new Client(group.ports[0], warming.inFlight, payloadBytes)
      await sleep(warming.measureMs)
      first.close()
      for (const inFlight of levels) {
        const client = new Client(group.ports[0], inFlight, payloadBytes)
        await sleep(warmUpMs)
        const [cpu, calls, from] = [await group.ask(0, 'cpu'), client.calls, performance.now()]
        await sleep(measureMs)
        const us = ((await group.ask(0, 'cpu')) - cpu) / (client.calls - calls)
        const perSecond = ((client.calls - calls) * 1000) / (performance.now() - from)
        client.close()
        const row = { inFlight, payloadBytes }
        rows.push({ what: `gRPC with ${name}`, ...row, unit: 'calls/s', perSecond })
        rows.push({
          what: `gRPC with ${name}: the server's CPU`,
          ...row,
          unit: 'us/call',
          value: us,
        })
      }
    })
  }
  return rows
}

const added = (name, value) => Buffer.from([0x40, ...literalField(name, value).subarray(1)])
/** `:method: POST` and `:scheme: http`. */
const known = Buffer.from([0x83, 0x86])
const firstHeaders = Buffer.concat([
  known,
  added(':path', '/bench.Bench/Echo'),
  added(':authority', 'localhost'),
  added('content-type', 'application/grpc'),
  added('user-agent', 'bench'),
  added('te', 'trailers'),
])
/** The same fields, which are now in the server's table. */
const headers = Buffer.concat([known, Buffer.from([0xc2, 0xc1, 0xc0, 0xbf, 0xbe])])

/** Keeps a number of calls in flight. */
class Client {
  calls = 0
  #nextId = 1
  #unreported = 0
  /** The bytes that the server accepts, and the calls that wait for more. */
  #window = 65_535
  #waiting = 0

  constructor(port, inFlight, payloadBytes) {
    this.message = Buffer.alloc(5 + payloadBytes, 'x')
    this.message.writeUIntBE(payloadBytes, 0, 5)
    this.socket = connect(port, '127.0.0.1').setNoDelay(true)
    this.writer = new FrameWriter(this.socket)
    this.socket.write('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n')
    this.writer.begin(0, FrameType.settings, 0, 0)
    this.#received(1 << 24)
    const reader = new FrameReader(this)
    this.socket.on('data', (chunk) => reader.push(chunk))
    for (let i = 0; i < inFlight; i++) this.#call()
  }

  frame(type, flags, id, bytes, start, end) {
    if (type === FrameType.headers && flags & Flag.endStream) {
      this.calls += 1
      this.#call()
    } else if (type === FrameType.data) this.#received(end - start)
    else if (type === FrameType.settings && !(flags & Flag.ack)) {
      this.writer.begin(0, FrameType.settings, Flag.ack, 0)
    } else if (type === FrameType.windowUpdate && id === 0) {
      this.#window += bytes.readUInt32BE(start)
      const waiting = this.#waiting
      this.#waiting = 0
      for (let i = 0; i < waiting; i++) this.#call()
    } else if (type === FrameType.goAway) {
      throw new Error(`the server ends the connection: ${bytes.toString('latin1', start, end)}`)
    }
  }

  close() {
    this.socket.destroy()
  }

  #call() {
    if (this.#window < this.message.length) {
      this.#waiting += 1
      return
    }
    this.#window -= this.message.length
    const id = this.#nextId
    this.#nextId += 2
    this.writer.headers(id, id === 1 ? firstHeaders : headers, 0)
    this.writer.begin(this.message.length, FrameType.data, Flag.endStream, id)
    this.writer.bytes(this.message)
  }

  #received(bytes) {
    this.#unreported += bytes
    if (this.#unreported < 16_384) return
    this.writer.begin(4, FrameType.windowUpdate, 0, 0)
    this.writer.uint32(this.#unreported)
    this.#unreported = 0
  }
}
