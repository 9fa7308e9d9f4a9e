/**
 * Targets of the fuzzer with complete servers in simulated time. They receive mutated input from
 * other servers, unknown servers, clients and operators. Each run ends with the same checks: no
 * server has stopped, all answer, and all can restart with their stored data.
 */
import { crc32 } from 'node:zlib'
import { CourseServer, defaultCourseOptions } from '@kontiki/course/internal/server/index.js'
import { ClusterProcess, Simulation } from '@kontiki/testing/internal/sim/index.js'
import { Random } from 'kontiki/internal/base/random.js'
import { ClusterMember } from 'kontiki/internal/cluster/member/index.js'
import { clientListener } from 'kontiki/internal/consensus/replica/index.js'
import { MemoryStorage } from 'kontiki/internal/consensus/storage/index.js'
import * as wire from 'kontiki/internal/consensus/wire/index.js'
import { StoreMachine } from 'kontiki/internal/store/machine/index.js'
import {
  decodeControlFrame,
  encodeHello,
} from '../../../packages/kontiki/dist/cluster/transport/handshake.js'
import { hello, intruderAddress } from './decoders.mjs'
import * as inputs from './inputs.mjs'

/** Many times the number of events in a second of an idle cluster. */
const eventsMax = 200_000
const answerWithinMs = 60_000

const timings = { electionTimeoutMinMs: 150, electionTimeoutMaxMs: 300, heartbeatIntervalMs: 50 }
/** Little of the log is kept after a snapshot, so that a late server receives the snapshot. */
const trimming = { trailingEntriesMax: 2, snapshotChunkBytesMax: 100 }

/** Delivers a frame unchanged. */
const honest = (bytes) => [bytes]

export class World extends Simulation {
  run(ms) {
    const limit = this.events + eventsMax
    const isEndless = this.runUntil(this.now + ms, () => this.events > limit)
    if (isEndless) throw new Error(`more than ${eventsMax} events within ${ms} ms`)
  }

  until(isSo, what) {
    const deadline = this.now + answerWithinMs
    while (!isSo()) {
      if (this.now > deadline) throw new Error(`not within ${answerWithinMs} ms: ${what}`)
      this.run(20)
    }
  }
}

/** The members of one cluster, with their data in memory. */
class Cluster extends World {
  members = new Map()
  /** Returns the frames that replace a frame between servers. */
  onItsWay = honest
  /** All addresses that servers have connected to. */
  dialled = new Set()
  #data = new Map()

  constructor(random, ids) {
    super()
    this.random = random
    this.founders = ids.map((id, i) => ({ id, address: `${id}:1`, incarnation: i + 5 }))
  }

  start(id) {
    const process = new ClusterProcess(this, id, 1)
    const data = this.#dataOf(id, process)
    const events = { stopped: (error) => this.#failed(id, error) }
    const member = new ClusterMember({
      plan: {
        id,
        start: 'bootstrap',
        clusterId: '',
        rebuild: false,
        segmentBytes: null,
        reserveBytes: null,
        machine: new StoreMachine(),
        raft: { ...timings, ...trimming },
        service: {},
        snapshots: { logBytesMin: 1, logEntriesMax: 20 },
      },
      servers: new Map(this.founders.map((one) => [one.id, one.address])),
      clock: process,
      dialer: this.#dialer(),
      data,
      random: this.random.fork(id),
      checksum: crc32,
      hash: (text) => text.slice(0, 16),
      events,
      warn: (_code, text) => requireLine(text),
      failed: (error) => this.#failed(id, error),
    })
    this.members.set(`${id}:1`, member)
    member.start()
    return member
  }

  #dataOf(id, process) {
    const record = { clusterId: 'red', founders: this.founders }
    const { incarnation } = this.founders.find((one) => one.id === id)
    const known = this.#data.get(id)
    const storage = known?.storage ?? new MemoryStorage((callback) => this.later(0.1, callback))
    const start = { start: (known?.start.start ?? 0) + 1, startId: this.random.uint32() + 1 }
    const rest = { snapshots: storage.snapshots, damage: null, settle: () => {} }
    const data = { storage, incarnation, start, record, ...rest }
    this.#data.set(id, data)
    process.soon(() => {})
    return data
  }

  /**
   * Handles a server that has stopped. That is allowed if other members may have sent it entries
   * that no state machine can read, or that differ between servers.
   */
  #failed(id, error) {
    this.members.delete(`${id}:1`)
    if (this.onItsWay === honest) throw error
    requireReason(error)
  }

  get leader() {
    return [...this.members.values()].find(({ replica }) => replica.state.role.kind === 'leader')
  }

  /** Stops a running server, and starts it with its stored data. */
  restart(id) {
    const member = this.members.get(`${id}:1`)
    if (member === undefined) return
    member.close()
    this.members.delete(`${id}:1`)
    this.#data.get(id).storage.close()
    this.run(5)
    this.start(id)
    this.run(20)
  }

  #dialer() {
    return {
      connectToServer: (address, greeting, events) => this.#connect(address, greeting, events),
      later: (ms, callback) => {
        let isWanted = true
        this.later(ms, () => isWanted && callback())
        return () => {
          isWanted = false
        }
      },
    }
  }

  #connect(address, greeting, events) {
    this.dialled.add(address)
    let isOpen = true
    let accepted = null
    const end = (problem) => {
      if (!isOpen) return
      isOpen = false
      this.later(0.1, () => events.closed(problem))
      this.later(0.1, () => accepted?.closed(null))
    }
    const oneEnd = (receive, refused) => ({
      remote: address,
      sendBufferBytes: 0,
      send: (bytes) => {
        for (const frame of this.onItsWay(bytes)) this.later(0.1, () => isOpen && receive(frame))
        return isOpen
      },
      close: () => end(null),
      refuse: (code, text) => {
        refused({ kind: 'refusal', code, text })
        end({ code, message: text })
      },
      abandon: (code, text) => end({ code, message: text }),
    })
    const answered = (answer) => this.later(0.1, () => events.answered(answer))
    const far = oneEnd((frame) => events.frame?.(frame), answered)
    this.later(0.1, () => {
      const member = this.members.get(address)
      const verdict = member?.transport.accept(far, greeting)
      if (verdict === undefined) end({ code: 'CONNECTION_LOST', message: 'the server is down' })
      else if ('code' in verdict) far.refuse(verdict.code, verdict.text)
      else {
        accepted = verdict.handlers
        answered({ kind: 'welcome', identity: verdict.welcome })
      }
    })
    return oneEnd(
      (frame) => accepted?.frame(frame),
      () => {},
    )
  }
}

/** Checks that a stopped server gives its reason in one line, and that the reason is not a bug. */
function requireReason(error) {
  const cause = error.name === 'ApplyError' ? error.cause : error
  const isKnown = typeof cause?.code === 'string' || cause?.name === 'Error'
  if (!isKnown || cause.code === 'ASSERTION_FAILED') throw cause
  requireLine(error.message)
}

function requireLine(text) {
  if (/[\n\r]/.test(text)) throw new Error(`not one line: ${JSON.stringify(text)}`)
}

/** A client's connection, which counts the unanswered requests. */
class Client {
  isOpen = true
  last = null
  #owed = new Map()
  #handlers

  constructor(member) {
    this.#handlers = clientListener(() => member)({
      remote: 'client',
      send: (bytes) => this.#received(bytes),
      close: () => {
        this.isOpen = false
      },
    })
  }

  send(bytes) {
    if (!this.isOpen) return
    const request = wire.decodeFromClient(bytes)
    // A watch is answered after the next change, which may never happen.
    if (request !== null && request.kind !== 'watchRequest') this.#count(request.requestId, 1)
    this.#handlers.frame(bytes)
  }

  get isAnswered() {
    return !this.isOpen || this.#owed.size === 0
  }

  #received(bytes) {
    const { kind, message } = wire.decodeEnvelope(bytes, null, '')
    if (kind !== 'clientMessage') throw new Error('the server sends an invalid response')
    this.last = message
    if (message.kind !== 'watchResponse') this.#count(message.requestId, -1)
    return true
  }

  #count(requestId, more) {
    const owed = (this.#owed.get(requestId) ?? 0) + more
    if (owed < 0) throw new Error(`request ${requestId} is answered twice`)
    if (owed === 0) this.#owed.delete(requestId)
    else this.#owed.set(requestId, owed)
  }
}

function elected(random, ids, late = null) {
  const cluster = new Cluster(random, ids)
  for (const id of ids) if (id !== late) cluster.start(id)
  cluster.until(() => cluster.leader !== undefined, 'a leader is elected')
  return cluster
}

/**
 * Mutated requests of clients. Each readable one must be answered once, and the next request must
 * work.
 */
export function clients(random) {
  const cluster = elected(random, ['a'])
  for (let connections = random.integer(1, 3); connections > 0; connections--) {
    const client = new Client(cluster.leader)
    if (random.chance(0.3)) takeSnapshot(cluster, client)
    for (let id = 1; id <= 8; id++) {
      const request = () => wire.encodeClientMessage(inputs.clientRequest(random, id))
      const bytes = request()
      client.send(random.chance(0.3) ? bytes : inputs.mutated(random, bytes, request()))
      if (random.chance(0.3)) cluster.run(random.integer(0, 50))
    }
    cluster.until(() => client.isAnswered, 'every request is answered')
  }
  requireWrite(cluster)
  cluster.restart('a')
  requireWrite(cluster)
}

/** Lets the server take a snapshot, so that requests for its parts find one. */
function takeSnapshot(cluster, client) {
  const json = JSON.stringify({ kind: 'snapshot' })
  client.send(wire.encodeClientMessage(wire.requestOf('admin', 99, { json })))
  cluster.run(20)
}

function writeRequest(random, id) {
  const command = inputs.storeCommand(random)
  return wire.encodeClientMessage(wire.clientRequest(id, 0, 0, 0, command))
}

/** Checks that a write succeeds, if the cluster still has its original members. */
function requireWrite(cluster) {
  const isAlone = () => cluster.leader?.replica.state.configuration.voters.length === 1
  cluster.until(() => cluster.leader !== undefined || !isAlone(), 'a leader is elected again')
  if (!isAlone()) return
  const client = new Client(cluster.leader)
  client.send(writeRequest(new Random(1), 99))
  cluster.until(() => client.isAnswered, 'a write is answered')
  if (client.last.status !== 'ok') throw new Error(`the status of a write is ${client.last.status}`)
}

/** Mutated requests of operators, as JSON with wrong values. */
export function admin(random) {
  const cluster = elected(random, random.pick([['a'], ['a', 'b', 'c']]))
  for (let requestId = 1; requestId <= 8; requestId++) {
    const member = cluster.leader ?? [...cluster.members.values()][0]
    const client = new Client(member)
    const basedOn = member.replica.state.configurations.newestIndex
    const question = inputs.mutatedJson(random, inputs.adminQuestion(random, basedOn), 0.1)
    const json = JSON.stringify(random.chance(0.5) ? { ...question, basedOn } : question)
    const text = random.chance(0.9) ? json : json.slice(0, random.integer(0, json.length))
    client.send(wire.encodeClientMessage(wire.requestOf('admin', requestId, { json: text })))
    cluster.until(() => client.isAnswered, `an operator is answered: ${text.slice(0, 300)}`)
  }
  for (const { id } of cluster.founders) cluster.restart(id)
  for (const member of cluster.members.values()) requireStatus(cluster, member)
}

function requireStatus(cluster, member) {
  const client = new Client(member)
  client.send(wire.encodeClientMessage(wire.requestOf('status', 5, {})))
  cluster.until(() => client.isAnswered, `${member.id} returns its status`)
  JSON.parse(client.last.json)
}

/** Mutated and invented messages between members, and hello frames of unknown servers. */
export function peers(random) {
  const late = random.pick([null, 'c', 'c', 'c'])
  const cluster = elected(random, ['a', 'b', 'c'], late)
  if (late !== null) {
    const client = new Client(cluster.leader)
    for (let id = 1; id <= 30; id++) client.send(writeRequest(random, id))
    cluster.until(() => client.isAnswered, 'writes are answered')
  }
  let last = new Uint8Array(1)
  cluster.onItsWay = (bytes) => {
    const other = last
    last = bytes
    const { message = null } = wire.decodeFromReplica(bytes, 'a', 'b')
    const isUsual = message?.kind.startsWith('appendEntries') === true
    if (random.chance(isUsual ? 0.8 : 0.4)) return [bytes]
    const changed = changedOnItsWay(random, bytes, message, other)
    return random.pick([[changed], [changed], [bytes, changed], [changed, bytes]])
  }
  if (late !== null) cluster.start(late)
  for (let rounds = random.integer(1, 10); rounds > 0; rounds--) {
    for (const member of cluster.members.values()) greet(random, member)
    const { leader } = cluster
    if (leader !== undefined) {
      const client = new Client(leader)
      client.send(wire.encodeClientMessage(inputs.clientRequest(random, 1)))
    }
    cluster.run(random.integer(1, 200))
  }
  for (const member of [...cluster.members.values()]) requireStatus(cluster, member)
  for (const { id } of cluster.founders) cluster.restart(id)
  if (cluster.dialled.has(intruderAddress))
    throw new Error('a member connects to an unknown server')
}

function changedOnItsWay(random, bytes, message, other) {
  const [from, to] = random.shuffle(['a', 'b', 'c'])
  const kind = random.integer(0, 9)
  if (kind === 0) return wire.encodeMessage(inputs.peerMessage(random, from, to))
  const changed = kind <= 7 && message !== null ? inputs.changedMessage(random, message) : null
  return changed ?? inputs.mutated(random, bytes, other)
}

function greet(random, member) {
  const ends = []
  const end = (code, text) => ends.push(code, text)
  const calls = { send: () => true, close: end, refuse: end, abandon: end }
  const connection = { remote: 'stranger:9', sendBufferBytes: 0, ...calls }
  const greeting = decodeControlFrame(encodeHello(hello(random, ['a', 'b', 'c'])))
  if (greeting === null) return
  const verdict = member.transport.accept(connection, greeting)
  if ('code' in verdict) requireLine(verdict.text)
  else verdict.handlers.closed(null)
}

/**
 * Servers of the course. Datagrams of clients are mutated, and in some runs also those of servers.
 */
export function course(random) {
  const world = new World()
  const ids = ['a:1', 'b:2', 'c:3']
  const isFromServers = random.chance(0.5)
  const servers = new Map()
  const lines = []
  const send = (from) => (to, bytes) => {
    const isChanged = isFromServers && random.chance(0.1)
    const datagram = isChanged ? inputs.mutated(random, bytes) : bytes
    world.later(0.1, () => servers.get(to)?.receive(datagram, from))
  }
  for (const id of ids) {
    const process = new ClusterProcess(world, id, 1)
    const server = new CourseServer({
      id,
      servers: ids,
      options: { ...defaultCourseOptions, ...timings },
      random: random.fork(id),
      clock: process,
      pacer: new ClusterProcess(world, id, 1),
      storage: new MemoryStorage((callback) => world.later(0.1, callback)),
      transport: { send: send(id) },
      sendToClient: () => {},
      logFile: { line: (text) => lines.push(text) },
      say: requireLine,
      warn: (_kind, text) => requireLine(text),
      fatal: (error) => {
        if (!isFromServers) throw error
        requireReason(error)
        servers.delete(id)
      },
    })
    servers.set(id, server)
    server.start()
  }
  for (let datagrams = random.integer(1, 50); datagrams > 0; datagrams--) {
    const message = random.chance(0.3)
      ? wire.encodeCommand(Buffer.from(`command ${datagrams}`), 0)
      : wire.encodeClientMessage(inputs.clientRequest(random, datagrams))
    servers.get(random.pick(ids))?.receive(inputs.mutated(random, message), null, 'client:9')
    world.run(random.integer(0, 60))
  }
  const last = wire.encodeCommand(Buffer.from('the last command'), 0)
  if (isFromServers) world.run(500)
  else {
    world.until(() => [...servers.values()].every(({ leaderId }) => leaderId !== null), 'a leader')
    servers.get('a:1').receive(last, null, 'client:9')
    const isThere = () => lines.filter((line) => line.endsWith('the last command')).length === 3
    world.until(isThere, 'all servers execute a command')
  }
}
