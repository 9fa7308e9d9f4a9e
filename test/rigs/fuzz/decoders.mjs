/** Targets of the fuzzer that decode network data, without a server. */
import { isDeepStrictEqual } from 'node:util'
import * as wire from 'kontiki/internal/consensus/wire/index.js'
import {
  ByteAccount,
  ByteBudget,
} from '../../../packages/kontiki/dist/cluster/transport/byte-budget.js'
import { FrameReader } from '../../../packages/kontiki/dist/cluster/transport/framing.js'
import * as controls from '../../../packages/kontiki/dist/cluster/transport/handshake.js'
import { clientRequest, edges, joined, mutated, oddTexts, peerMessage } from './inputs.mjs'

/** Checks that decoded messages are the same after they are encoded and decoded again. */
export function messages(random) {
  const [bytes, other] = [validMessage(random), validMessage(random)]
  const input = random.chance(0.1) ? bytes : mutated(random, bytes, other)
  const fromServer = wire.decodeFromReplica(input, 'b', 'a')
  const inEnvelope = wire.decodeEnvelope(input, 'b', 'a')
  wire.decodeDatagram(input, 'b', 'a')
  wire.decodeDatagram(input, null, 'a')
  const fromClient = wire.decodeEnvelope(input, null, 'a')
  const request = wire.decodeFromClient(input)
  if (fromServer.kind === 'message') {
    const again = wire.decodeFromReplica(wire.encodeMessage(fromServer.message), 'b', 'a')
    requireSame(fromServer, again, 'a message between servers')
    requireSame(fromServer, inEnvelope, 'a message read in two ways')
  }
  if (fromClient.kind === 'clientMessage') {
    const again = wire.decodeEnvelope(wire.encodeClientMessage(fromClient.message), null, 'a')
    requireSame(fromClient, again, 'a message of a client')
    const isRequest = !('status' in fromClient.message)
    requireSame(isRequest ? fromClient.message : null, request, 'a request read in two ways')
  } else requireSame(null, request, 'a message that is not a request')
}

function validMessage(random) {
  if (random.chance(0.4)) return wire.encodeClientMessage(clientRequest(random, 7))
  if (random.chance(0.1)) return wire.encodeCommand(Buffer.from('a command'), random.integer(0, 9))
  if (random.chance(0.1)) return wire.encodeDigestReport({ index: 1024, digest: 5, origin: 'a' })
  return wire.encodeMessage(peerMessage(random, 'b', 'a'))
}

function requireSame(one, other, what) {
  if (isDeepStrictEqual(plain(one), plain(other))) return
  const texts = [one, other].map((value) => JSON.stringify(value)?.slice(0, 300))
  throw new Error(`${what} has two different results: ${texts.join(' and ')}`)
}

/** Makes values comparable: views of bytes are equal to copies. */
function plain(value) {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('hex')
  if (Array.isArray(value)) return value.map(plain)
  if (typeof value !== 'object' || value === null) return value
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, plain(field)]))
}

/**
 * Checks that a stream of frames has the same result in any division into pieces, and that the
 * reader stores no more than has arrived.
 */
export function frames(random) {
  const valid = Array.from({ length: random.integer(1, 5) }, () => framed(random))
  const stream = random.chance(0.3) ? joined(...valid) : mutated(random, joined(...valid))
  const whole = read([stream])
  const pieces = []
  for (let at = 0; at < stream.length; ) {
    const end = Math.min(stream.length, at + random.pick([1, 3, 100, 5000]))
    pieces.push(stream.subarray(at, end))
    at = end
  }
  requireSame(whole, read(pieces, random.chance(0.5)), 'a stream in pieces')
  for (const { bytes, isControl } of whole) if (isControl) control(bytes)
}

/** `isPausing`: the reader pauses after each frame. */
function read(chunks, isPausing = false) {
  const budget = new ByteBudget(2 ** 30)
  const account = new ByteAccount(budget)
  const taken = []
  const reader = new FrameReader(100_000, account, (bytes, isControl) => {
    taken.push({ bytes: bytes.slice(), isControl })
    if (isPausing) reader.pause()
  })
  let arrived = 0
  for (const chunk of chunks) {
    arrived += chunk.length
    let problem = reader.read(chunk)
    while (problem === null && reader.isPaused) problem = reader.resume()
    if (problem !== null) break
    if (account.bytes > 2 * arrived + 1024)
      throw new Error(`the reader holds ${account.bytes} bytes`)
  }
  reader.stop()
  if (account.bytes > 0) throw new Error(`a stopped reader holds ${account.bytes} bytes`)
  return taken
}

function control(bytes) {
  const frame = controls.decodeControlFrame(bytes)
  // Most of a hello of another version is skipped.
  if (frame?.otherVersion !== undefined) return
  const encoded = {
    hello: () => controls.encodeHello(frame),
    welcome: () => controls.encodeWelcome(frame.identity),
    refusal: () => controls.encodeRefusal(frame.code, frame.text),
  }[frame?.kind]
  if (encoded !== undefined) requireSame(bytes, encoded(), `a ${frame.kind}`)
}

/** Adds the length before a frame. Its highest bit marks a control frame of the transport. */
export function withLength(bytes, isControl = false) {
  const header = Buffer.alloc(4)
  header.writeUInt32BE((bytes.length + (isControl ? 0x8000_0000 : 0)) >>> 0)
  return joined(header, bytes)
}

function framed(random) {
  if (random.chance(0.4)) return withLength(validMessage(random))
  const identity = hello(random, ['a', 'b']).from
  const bytes = random.pick([
    () => controls.encodeHello(hello(random, ['a', 'b'])),
    () => controls.encodeWelcome(identity),
    () => controls.encodeRefusal('STOPPING', 'the server is stopping'),
    () => controls.ping,
  ])()
  return withLength(random.chance(0.5) ? bytes : mutated(random, bytes), true)
}

/** The address in the hello frames of unknown servers. */
export const intruderAddress = 'stranger:1'

/** Returns a well-formed hello frame from one of these servers, or from an unknown one. */
export function hello(random, ids) {
  const number = () => random.pick(edges)
  const texts = oddTexts.filter((text) => Buffer.byteLength(text) <= 255 && text.isWellFormed())
  const standing = random.pick(['member', 'founding', 'joining'])
  return {
    kind: 'hello',
    lane: random.pick(['normal', 'bulk']),
    from: {
      clusterId: random.pick(['', 'red', 'another', '\u0000']),
      serverId: random.pick([...ids, `stranger-${random.uint32()}`, random.pick(texts)]),
      incarnation: number(),
      standing,
      ...(standing === 'founding' && random.chance(0.5) ? { founders: ids.join(', ') } : {}),
      committedConfigurationIndex: number(),
      isCurrentMember: random.chance(0.5),
      boot: {
        start: number(),
        startId: number(),
        term: number(),
        lastIndex: number(),
        rebuildTerm: number(),
      },
    },
    address: random.pick(['', intruderAddress, random.pick(texts)]),
    to: random.pick([...ids, random.pick(texts)]),
    toIncarnation: number(),
  }
}
