/**
 * Input for the fuzzer: valid messages of all kinds, created by the project's own encoders, and
 * functions that mutate them.
 */

import * as raft from 'kontiki/internal/consensus/raft/index.js'
import * as states from 'kontiki/internal/consensus/state-machine/index.js'
import * as wire from 'kontiki/internal/consensus/wire/index.js'
import * as store from 'kontiki/internal/store/machine/index.js'
import { contradictionIn } from '../../../packages/kontiki/dist/consensus/wire/validation.js'

/** Numbers at the limits of fields, lengths and counts. */
export const edges = [
  ...[0, 1, 2, 127, 128, 255, 256, 16_383, 16_384, 65_535, 65_536],
  ...[2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 52, Number.MAX_SAFE_INTEGER],
]

/** Unusual values for names, addresses and texts. */
export const oddTexts = [
  ...['', ' ', 'a b', 'a=b', 'a,b', 'a\nb', '\u0000', '\ud800', '\udfff\ud800', 'x\ud83d', 'ü'],
  ...['__proto__', 'constructor', 'toString', '0', '-1', '127.0.0.1:0', '127.0.0.1:65536'],
  ...['garbage', 'localhost', '[::1', '[::1]:1', ':1', 'a:1', 'x'.repeat(300), 'ü'.repeat(200)],
]

const bytesMax = 256 * 1024

/** Returns the bytes with one or a few changes. `other` is valid input that may supply pieces. */
export function mutated(random, bytes, other = bytes) {
  let result = Uint8Array.from(bytes)
  for (let changes = random.pick([1, 1, 1, 2, 3, 8]); changes > 0; changes--) {
    if (result.length <= bytesMax) result = changed(random, result, other)
  }
  return result
}

function changed(random, bytes, other) {
  const { length } = bytes
  const at = random.integer(0, Math.max(0, length - 1))
  const end = Math.min(length, at + random.pick([1, 2, 4, 8, 64, random.integer(1, length + 1)]))
  const piece = bytes.subarray(at, end)
  switch (random.integer(0, 10)) {
    case 0:
    case 1:
      return withBytes(bytes, at, [(bytes[at] ?? 0) ^ (1 << random.integer(0, 7))])
    case 2:
      return withBytes(bytes, at, [random.pick([0, 1, 0x7f, 0x80, 0xff, random.integer(0, 255)])])
    case 3:
      return bytes.slice(0, at)
    case 4:
      return joined(bytes.subarray(0, at), bytes.subarray(end))
    case 5:
      return joined(bytes.subarray(0, end), piece, bytes.subarray(end))
    case 6:
      return joined(bytes.subarray(0, at), other.subarray(random.integer(0, other.length)))
    case 7:
      return joined(bytes.subarray(0, at), noise(random, 20), bytes.subarray(at))
    case 8:
      return withBytes(bytes, at, numberBytes(random))
    case 9:
      return joined(bytes.subarray(0, at), bytes.subarray(end), piece)
    default:
      return withBytes(bytes, at, new Uint8Array(end - at))
  }
}

export function joined(...pieces) {
  return Uint8Array.from(Buffer.concat(pieces))
}

export function noise(random, lengthMax) {
  return Uint8Array.from({ length: random.integer(0, lengthMax) }, () => random.integer(0, 255))
}

function withBytes(bytes, at, put) {
  const result = bytes.slice()
  result.set(put.slice(0, Math.max(0, bytes.length - at)), at)
  return result
}

/** Returns one of the edge numbers, encoded like the lengths and numbers in files and messages. */
function numberBytes(random) {
  const value = random.pick(edges)
  const bytes = new DataView(new ArrayBuffer(8))
  const isLittle = random.chance(0.5)
  if (random.chance(0.3)) return [...Array(random.integer(1, 10)).fill(0xff), 0x7f]
  if (random.chance(0.5)) bytes.setBigUint64(0, BigInt(value), isLittle)
  else bytes.setUint32(0, value % 2 ** 32, isLittle)
  return new Uint8Array(bytes.buffer, 0, random.pick([2, 4, 8]))
}

/** Returns a value, as parsed from JSON, with some wrong parts. */
export function mutatedJson(random, value, chance = 0.2) {
  if (random.chance(chance)) return oddValue(random, value)
  if (Array.isArray(value)) {
    const items = value.map((item) => mutatedJson(random, item, chance))
    if (random.chance(chance / 2)) items.push(...items)
    return random.chance(chance / 2) ? items.slice(1) : items
  }
  if (typeof value !== 'object' || value === null) return value
  const fields = Object.entries(value).map(([name, field]) => {
    return [random.chance(chance / 4) ? random.pick(oddTexts) : name, field]
  })
  const kept = fields.filter(() => !random.chance(chance / 4))
  return Object.fromEntries(kept.map(([name, field]) => [name, mutatedJson(random, field, chance)]))
}

function oddValue(random, value) {
  const nested = random.integer(1, 100)
  return random.pick([
    () => random.pick(oddTexts),
    () => random.pick(oddTexts),
    () => random.pick(edges),
    () => random.pick([-1, 0.5, 1e300, 2 ** 53, true, false, null]),
    () => [value, value],
    () => ({ [random.pick(oddTexts)]: value }),
    () => Array.from({ length: nested }).reduce((inner) => [inner], value),
    () => Array.from({ length: nested }, (_, i) => `s${i}`),
  ])()
}

/** Returns a message that one server may send to another. */
export function peerMessage(random, from, to) {
  const term = random.chance(0.9) ? random.integer(2, 9) : Math.max(2, random.pick(edges))
  const index = random.integer(0, 20)
  const lastTerm = index === 0 ? 0 : random.integer(1, Math.min(term - 1, 5))
  const requestId = random.integer(1, 50)
  const request = { from: to, to: from, requestId }
  const isYes = random.chance(0.5)
  const makers = [
    () => raft.requestVoteRequest(from, to, term, index, lastTerm, requestId, isYes),
    () => raft.requestVoteResponse(request, term, isYes),
    () => raft.preVoteRequest(from, to, term, index, lastTerm, requestId),
    () => raft.preVoteResponse(request, term, isYes),
    () => raft.readIndexRequest(from, to, term, requestId),
    () => raft.readIndexResponse(from, to, term, requestId, isYes ? index + 1 : null),
    () => raft.timeoutNowRequest(from, to, term),
    () => raft.appendEntriesAccepted(request, term, index, isYes),
    () => raft.appendEntriesRefused(request, term, index, lastTerm),
    () => raft.installSnapshotResponse(request, term, index * 100, isYes ? index : 0),
    () => snapshotChunk(random, from, to, term),
    () => {
      const entries = logEntries(random, index + 1, Math.max(1, lastTerm))
      const commit = random.integer(0, 20)
      return raft.appendEntriesRequest(from, to, term, index, lastTerm, entries, commit, requestId)
    },
  ]
  return random.pick(makers)()
}

/**
 * Changes some fields of a message and encodes it. Returns null if no server could send the result.
 */
export function changedMessage(random, message) {
  const names = Object.keys(message).filter((name) => !['kind', 'from', 'to'].includes(name))
  const numbers = names.map((name) => message[name]).filter((value) => typeof value === 'number')
  const result = { ...message }
  for (let changes = random.pick([1, 1, 1, 2, 3]); changes > 0; changes--) {
    const name = random.pick(names)
    const value = result[name]
    if (typeof value === 'boolean') result[name] = !value
    else if (name === 'entries') result.entries = logEntries(random, message.prevLogIndex + 1, 1)
    else if (name === 'snapshot') result.snapshot = { ...value, size: value.size + 1 }
    else if (typeof value === 'number') {
      const near = [value + 1, Math.max(0, value - 1), 0, random.pick(numbers)]
      result[name] = random.pick(random.chance(0.9) ? near : edges)
    }
  }
  const isSafe = Object.values(result).every((value) => {
    return typeof value !== 'number' || Number.isSafeInteger(value)
  })
  return isSafe && contradictionIn(result) === null ? wire.encodeMessage(result) : null
}

function snapshotChunk(random, from, to, term) {
  const data = noise(random, 100)
  const members = raft.encodeConfiguration(raft.configuration([from, to]))
  const size = data.length + (data.length === 0 ? 0 : random.integer(0, 5))
  const taken = raft.snapshot(random.integer(1, 20), 1, members, size, random.uint32())
  return raft.installSnapshotRequest(from, to, term, taken, 0, data, random.uint32(), 7)
}

export function logEntries(random, from, term) {
  return Array.from({ length: random.integer(0, 4) }, (_, i) => {
    const kind = random.pick(['noop', 'command', 'command', 'session', 'configuration'])
    return raft.entry(from + i, term, kind, payload(random, kind))
  })
}

function payload(random, kind) {
  switch (kind) {
    case 'noop':
      return new Uint8Array(0)
    case 'session':
      return states.encodeSessionCommand({ kind: 'keepAlive', timeMs: 5, clientId: 3 })
    case 'configuration':
      return raft.encodeConfiguration(
        raft.configuration(['a', 'b', 'c'].slice(0, random.pick([1, 3]))),
      )
    default:
      return storeCommand(random)
  }
}

export function storeCommand(random) {
  const key = noise(random, 5)
  const keys = { kind: 'key', key }
  const put = { kind: 'put', key, value: noise(random, 50), leaseId: 0n, withPrevious: true }
  const condition = { keys, target: 'version', comparison: 'equal', operand: 1 }
  const leaseId = BigInt(random.integer(1, 3))
  const transaction = { kind: 'transaction', conditions: [condition], success: [put], failure: [] }
  if (random.chance(0.1)) {
    return store.encodeTransactions([transaction, transaction].map(store.encodeStoreRequest))
  }
  return store.encodeStoreRequest(
    random.pick([
      put,
      { ...put, leaseId },
      { kind: 'delete', keys, withPrevious: false },
      transaction,
      { kind: 'compact', revision: random.integer(1, 9) },
      { kind: 'grantLease', leaseId, ttlSeconds: 5 },
      { kind: 'revokeLease', leaseId, term: null },
    ]),
  )
}

/** Returns a request that a client may send. */
export function clientRequest(random, requestId) {
  const clientId = random.integer(1, 9)
  const number = random.integer(1, 9)
  const keys = store.everyKey
  const query = store.encodeStoreRequest({ ...store.defaultRange, limit: 5 })
  const from = { revision: random.integer(0, 20), skip: random.integer(0, 1) }
  const changes = store.encodeStoreRequest({ kind: 'changes', keys, from })
  const consistency = random.pick(['linearizable', 'lease', 'stale'])
  return random.pick([
    wire.requestOf('register', requestId, {}),
    wire.clientRequest(requestId, 0, 0, 0, storeCommand(random)),
    wire.clientRequest(requestId, clientId, number, 1, storeCommand(random)),
    wire.clientQueryRequest(requestId, consistency, query),
    wire.requestOf('keepAlive', requestId, { clientId }),
    wire.requestOf('closeSession', requestId, { clientId }),
    wire.requestOf('watch', requestId, { query: random.pick([query, changes]) }),
    wire.requestOf('status', requestId, {}),
    wire.requestOf('readSnapshot', requestId, {
      lastIndex: random.pick([0, 0, smallOrEdge(random)]),
      offset: random.pick([0, smallOrEdge(random)]),
    }),
    wire.requestOf('login', requestId, {
      user: random.pick(['', 'root', random.pick(oddTexts)]),
      password: random.pick(oddTexts),
    }),
    wire.requestOf('admin', requestId, { json: JSON.stringify(adminQuestion(random, 0)) }),
  ])
}

/**
 * Returns a request that an operator may send. `basedOn`: the index of the newest configuration.
 */
export function adminQuestion(random, basedOn) {
  const learners = random.pick([[], ['d'], ['d', 'e']])
  const addresses = { a: 'a:1', b: 'b:1', c: 'c:1', d: 'd:1', e: 'e:1' }
  const force = random.chance(0.2)
  const invited = { id: random.pick(['d', 'd', 'a']), invitation: 2 ** 52 + random.uint32() }
  return random.pick([
    { kind: 'members' },
    { kind: 'snapshot' },
    { kind: 'snapshot', to: smallOrEdge(random) },
    { kind: 'observe', after: smallOrEdge(random) },
    { kind: 'transfer', to: random.pick([null, 'a', 'b', 'x']) },
    { kind: 'change', basedOn, voters: ['a', 'b', 'c'], learners, addresses, force },
    { kind: 'change', basedOn, voters: ['a', 'b', 'c', 'd'], learners: [], addresses, force },
    { kind: 'change', basedOn, voters: ['a', 'b', 'c'], learners, addresses, force, invited },
  ])
}

function smallOrEdge(random) {
  return random.chance(0.7) ? random.integer(0, 30) : random.pick(edges)
}
