/** Target of the fuzzer for packages/grpc: connections without a network. */
import { EventEmitter } from 'node:events'
import { setImmediate as endOfTurn } from 'node:timers/promises'
import { Connection } from '../../../packages/grpc/dist/connection.js'
import { Flag, FrameType } from '../../../packages/grpc/dist/frames.js'
import { literalField } from '../../../packages/grpc/dist/hpack.js'
import { edges, joined, mutated } from './inputs.mjs'

const methods = new Map([
  ['/a/Echo', { unary: (request) => request }],
  ['/a/Later', { unary: async () => new Uint8Array(100_000) }],
  ['/a/Many', { serverStreaming: async (request, call) => void (await writeAll(call, request)) }],
  [
    '/a/Both',
    {
      bidirectional: async (call) => {
        for await (const request of call) call.write(request)
      },
    },
  ],
])

async function writeAll(call, request) {
  for (let i = 0; i < 20; i++) if (!call.write(request)) await call.drained()
}

const limits = {
  ...{ messageBytesMax: 100_000, callsMax: 5, headerBytesMax: 1000, waitingBytesMax: 1e6 },
  ...{ connectionsMax: 1, idleFramesMax: 100, stalledMs: 1000, silentMs: 1000 },
}

/** Sends frames, some of them changed, and checks that the server only ever blames the client. */
export async function grpc(random) {
  const errors = []
  const report = (error) => errors.push(error)
  const deadlines = new Set()
  const service = {
    ...{ methods, limits, report, hold: () => {} },
    watchDeadline: (call) => deadlines.add(call),
    forgetDeadline: (call) => deadlines.delete(call),
  }
  const socket = Object.assign(new EventEmitter(), {
    ...{ writableLength: 0, bytesWritten: 0, write: () => true, isPaused: () => false },
    ...{ pause: () => {}, resume: () => {}, destroy: () => {}, destroySoon: () => {} },
  })
  const connection = new Connection(socket, service)
  const preface = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n')
  const valid = joined(...Array.from({ length: random.integer(1, 20) }, () => frame(random)))
  const input = Buffer.from(random.chance(0.3) ? valid : mutated(random, valid))
  const middle = random.integer(0, input.length)
  connection.receive(Buffer.concat([preface, input.subarray(0, middle)]))
  if (random.chance(0.5)) await endOfTurn()
  connection.receive(input.subarray(middle))
  if (random.chance(0.5)) connection.tick()
  await endOfTurn()
  connection.close()
  await endOfTurn()
  if (errors.length > 0) throw errors[0]
  if (connection.heldBytes !== 0) throw new Error(`${connection.heldBytes} bytes are still held`)
  if (deadlines.size > 0) throw new Error(`${deadlines.size} calls still have deadlines`)
}

function frame(random) {
  const type = random.pick([0, 0, 0, 1, 1, 1, 2, 3, 4, 6, 7, 8, 8, 9])
  const payload = payloadOf(random, type)
  const header = Buffer.alloc(9)
  header.writeUIntBE(payload.length, 0, 3)
  header[3] = type
  header[4] = random.pick([0, Flag.endStream, Flag.endHeaders, Flag.endHeaders | Flag.endStream])
  if (type !== FrameType.settings && type !== FrameType.ping) header[8] = random.integer(0, 5)
  return Buffer.concat([header, payload])
}

function payloadOf(random, type) {
  const number = Buffer.alloc(4)
  number.writeUInt32BE(random.pick(edges) % 2 ** 32)
  switch (type) {
    case FrameType.data: {
      const bytes = random.integer(0, 300)
      const message = Buffer.alloc(5 + bytes)
      message.writeUInt32BE(random.chance(0.8) ? bytes : random.pick(edges) % 2 ** 32, 1)
      return message
    }
    case FrameType.headers:
      return Buffer.concat([
        literalField(':path', random.pick([...methods.keys(), '/a/None'])),
        literalField('content-type', 'application/grpc'),
        literalField('grpc-timeout', `${random.integer(0, 99)}${random.pick(['m', 'S', '?'])}`),
      ])
    case FrameType.settings:
      return Buffer.concat([Buffer.from([0, random.integer(1, 6)]), number])
    case FrameType.ping:
      return Buffer.alloc(8)
    case FrameType.priority:
      return Buffer.alloc(5)
    default:
      return number
  }
}
