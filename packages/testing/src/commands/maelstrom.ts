/**
 * `kontiki maelstrom`: one node for Maelstrom's lin-kv workload. Maelstrom starts the nodes and
 * exchanges messages with each one over standard input and output. Diagnostics go to standard
 * error.
 */
import { randomBytes } from 'node:crypto'
import { wholeNumber } from '@kontiki/server/internal/cli/arguments.js'
import { complain } from '@kontiki/server/internal/cli/errors.js'
import { Command } from 'commander'
import { utf8Decode, utf8Encode } from 'kontiki/internal/base/bytes.js'
import { Random } from 'kontiki/internal/base/random.js'
import {
  type Channel,
  type ChannelEvents,
  ClientCore,
  clientOptions,
  KontikiError,
  type RequestResult,
} from 'kontiki/internal/client'
import type { Clock } from 'kontiki/internal/ports'
import { makeConfiguration } from 'kontiki/internal/raft'
import { Replica } from 'kontiki/internal/replica'
import { MemoryStorage } from 'kontiki/internal/storage'
import {
  type Condition,
  decodeStoreResult,
  encodeStoreRequest,
  StoreMachine,
  wholeRange,
} from 'kontiki/internal/store'
import { NodeClock } from 'kontiki/internal/transport'
import {
  type ClientRequestMessage,
  type ClientResponseMessage,
  decodeEnvelope,
  encodeClientMessage,
} from 'kontiki/internal/wire'
import { linesOf } from '../process/index.ts'

interface MaelstromFlags {
  readonly electionTimeoutMs: number
  readonly timeoutMs: number
}

export function maelstromCommand(): Command {
  return new Command('maelstrom')
    .description(
      'Runs one node of a linearizable key-value store for Maelstrom: ' +
        'maelstrom test -w lin-kv --bin KONTIKI/bin/maelstrom.js ..., where KONTIKI is the ' +
        'clone or node_modules/kontiki (see docs/internals/maelstrom.md).',
    )
    .option(
      '--election-timeout-ms <number>',
      'T: elections start after T to 2T without a leader; heartbeats are sent every T/5',
      wholeNumber(50, 60_000),
      500,
    )
    .option(
      '--timeout-ms <number>',
      'time limit for each operation',
      wholeNumber(50, 600_000),
      5000,
    )
    .action((given: MaelstromFlags) => runMaelstrom(given))
}

function say(line: string): void {
  complain('kontiki maelstrom', line)
}

function fatal(error: Error): void {
  say(error.message)
  process.exit(1)
}

async function runMaelstrom(given: MaelstromFlags): Promise<void> {
  const node = new MaelstromNode(given)
  for await (const line of linesOf(process.stdin)) {
    const message = readMessage(line)
    if (typeof message === 'string') say(`ignored an invalid line: ${message}`)
    else node.receive(message)
  }
  // Maelstrom stops a node by closing its input.
  process.exit(0)
}

/*
 * The node: a complete server with its state machine in memory, and a client of the cluster. All
 * operations go through that client, so any node can serve them. Maelstrom carries the messages
 * between the nodes, and loses, delays and blocks them.
 */

interface Running {
  readonly id: string
  readonly nodeIds: readonly string[]
  readonly replica: Replica
  readonly client: ClientCore
  readonly channels: NodeChannels
}

class MaelstromNode {
  readonly #given: MaelstromFlags
  #running: Running | null = null
  #lastId = 0

  constructor(given: MaelstromFlags) {
    this.#given = given
  }

  receive(message: MaelstromMessage): void {
    const { src, body } = message
    const running = this.#running
    if (running === null) {
      if (body.type === 'init') this.#init(message)
      else
        this.#reply(
          message,
          refused('temporarilyUnavailable', 'this node has not received init yet'),
        )
    } else if (body.type === 'init') this.#reply(message, { type: 'init_ok' })
    else if (running.nodeIds.includes(src)) this.#receiveFromNode(running, message)
    else this.#serve(running, message)
  }

  #init(message: MaelstromMessage): void {
    const { node_id: id, node_ids: nodeIds } = message.body
    if (typeof id !== 'string' || !isTexts(nodeIds) || !nodeIds.includes(id)) {
      this.#reply(
        message,
        refused('malformedRequest', 'init needs node_id, and node_ids that contain it'),
      )
      return
    }
    this.#running = this.#start(id, nodeIds)
    say(`node ${id} of ${nodeIds.join(', ')}`)
    this.#reply(message, { type: 'init_ok' })
  }

  #start(id: string, nodeIds: readonly string[]): Running {
    const { electionTimeoutMs, timeoutMs } = this.#given
    const random = new Random(randomBytes(16).toString('hex'))
    // A clock has one alarm, so the server and the client need one each.
    const clock = new NodeClock()
    // The address of a node is its name.
    const addresses = new Map(nodeIds.map((node) => [node, node]))
    const replica = new Replica({
      id,
      configuration: makeConfiguration(nodeIds, null, [], addresses),
      machine: new StoreMachine(),
      clock,
      // Maelstrom's lin-kv workload kills no process, so memory is as good as a disk.
      storage: new MemoryStorage((callback) => clock.soon(callback)),
      transport: {
        send: (to, bytes) => this.#send(to, { type: 'raft', data: toBase64(bytes) }),
      },
      random: random.fork('server'),
      raft: {
        electionTimeoutMinMs: electionTimeoutMs,
        electionTimeoutMaxMs: 2 * electionTimeoutMs,
        heartbeatIntervalMs: electionTimeoutMs / 5,
      },
      events: { stopped: fatal },
    })
    const clientClock = new NodeClock()
    const channels = new NodeChannels({
      ownId: id,
      nodeIds,
      clock: clientClock,
      replica,
      send: (to, bytes) => this.#send(to, { type: 'client', data: toBase64(bytes) }),
    })
    const client = new ClientCore({
      openChannel: (address, events) => channels.open(address, events),
      clock: clientClock,
      random: random.fork('client'),
      servers: nodeIds.map((node) => ({ id: node, address: node })),
      options: clientOptions({ timeoutMs }),
      preferred: id,
    })
    replica.start()
    return { id, nodeIds, replica, client, channels }
  }

  #receiveFromNode({ replica, channels }: Running, { src, body }: MaelstromMessage): void {
    const bytes = fromBase64(body.data)
    if (bytes === null) return
    switch (body.type) {
      case 'raft':
        replica.receive(bytes, src)
        break
      case 'client': {
        const decoded = decodeEnvelope(bytes, null, '')
        if (decoded.kind !== 'clientMessage' || 'status' in decoded.message) return
        replica.handleClient(decoded.message, (response) => {
          this.#send(src, { type: 'answer', data: toBase64(encodeClientMessage(response)) })
        })
        break
      }
      case 'answer':
        channels.answered(src, bytes)
        break
      default:
        say(`${src} says something unknown: ${body.type}`)
    }
  }

  #serve({ client }: Running, message: MaelstromMessage): void {
    const request = readRequest(message.body)
    const answer = (asked: LinKvRequest) => (result: RequestResult) =>
      this.#reply(message, replyTo(asked, result))
    if (request.type === 'error') this.#reply(message, request)
    else if (request.kind === 'query') client.query(request.bytes, {}, answer(request))
    else client.request(request.bytes, {}, answer(request))
  }

  /** Replies to a message. A message without a number expects no reply. */
  #reply({ src, body }: MaelstromMessage, reply: Body): void {
    if (body.msg_id !== undefined) this.#send(src, { ...reply, in_reply_to: body.msg_id })
  }

  #send(dest: string, body: Body): void {
    this.#lastId += 1
    const src = this.#running?.id ?? dest
    console.log(JSON.stringify({ src, dest, body: { ...body, msg_id: this.#lastId } }))
  }
}

function isTexts(value: unknown): value is readonly string[] {
  return Array.isArray(value) && value.every((item) => typeof item === 'string')
}

/*
 * The connections of a node's own client: direct calls to the server in the same process, and
 * messages to the others. Maelstrom has no connections, so a channel is open from the start, and
 * the only possible failure is silence.
 */

/** The parts of the node that the channels need. */
interface ChannelParts {
  readonly ownId: string
  readonly nodeIds: readonly string[]
  readonly clock: Clock
  readonly replica: Replica
  /** Sends the bytes of a client's request to the server on another node. */
  readonly send: (to: string, bytes: Uint8Array) => void
}

class NodeChannels {
  readonly #parts: ChannelParts
  readonly #open = new Map<string, ChannelEvents>()

  constructor(parts: ChannelParts) {
    this.#parts = parts
  }

  /** Opens a channel. The address is the name of a node. */
  open(address: string, events: ChannelEvents): Channel {
    const { ownId, nodeIds, clock } = this.#parts
    let isOpen = true
    const close = (error: Error | null): void => {
      if (!isOpen) return
      isOpen = false
      if (this.#open.get(address) === events) this.#open.delete(address)
      clock.soon(() => events.closed(error))
    }
    if (!nodeIds.includes(address)) {
      const text = `there is no node ${address}`
      close(new KontikiError('UNREACHABLE', 'notApplied', text))
    } else {
      this.#open.set(address, events)
      clock.soon(() => {
        if (isOpen) events.opened()
      })
    }
    return {
      send: (message) => {
        if (!isOpen) return false
        if (address === ownId) this.#ask(message, events, () => isOpen)
        else this.#parts.send(address, encodeClientMessage(message))
        return true
      },
      close: () => close(null),
    }
  }

  /** Handles the answer of a server on another node. */
  answered(from: string, bytes: Uint8Array): void {
    const decoded = decodeEnvelope(bytes, null, '')
    if (decoded.kind !== 'clientMessage' || !('status' in decoded.message)) return
    this.#open.get(from)?.message(decoded.message)
  }

  /**
   * Sends a request to the own server in the next turn of the event loop: a channel must not report
   * events during a call.
   */
  #ask(message: ClientRequestMessage, events: ChannelEvents, isOpen: () => boolean): void {
    const { clock, replica } = this.#parts
    clock.soon(() => {
      replica.handleClient(message, (response: ClientResponseMessage) => {
        clock.soon(() => {
          if (isOpen()) events.message(response)
        })
      })
    })
  }
}

/*
 * Maelstrom's protocol: JSON messages, one per line, on standard input and output. Each field that
 * the node uses in a message from Maelstrom is checked. Messages between nodes carry bytes in a
 * separate field.
 */

export interface MaelstromMessage {
  readonly src: string
  readonly dest: string
  readonly body: Body
}

export interface Body {
  readonly type: string
  readonly msg_id?: number
  readonly in_reply_to?: number
  readonly [field: string]: unknown
}

/**
 * The Maelstrom error codes that this node sends. All but `timeout` promise that the operation had
 * no effect.
 */
export const errorCodes = {
  timeout: 0,
  notSupported: 10,
  temporarilyUnavailable: 11,
  malformedRequest: 12,
  keyDoesNotExist: 20,
  preconditionFailed: 22,
} as const

type ErrorName = keyof typeof errorCodes

/** Parses a line. Returns the message, or a description of the problem. */
export function readMessage(line: string): MaelstromMessage | string {
  let parsed: unknown
  try {
    parsed = JSON.parse(line)
  } catch {
    return 'it is not JSON'
  }
  if (!isObject(parsed)) return 'it is not an object'
  const { src, dest, body } = parsed
  if (typeof src !== 'string' || typeof dest !== 'string') return 'it lacks src or dest'
  if (!isObject(body) || typeof body.type !== 'string') return 'its body has no type'
  return { src, dest, body: body as Body }
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

function toBase64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('base64')
}

/** Decodes the bytes of a field. Returns null if the field is not a string. */
function fromBase64(field: unknown): Uint8Array | null {
  return typeof field === 'string' ? Uint8Array.from(Buffer.from(field, 'base64')) : null
}

/*
 * Translation of lin-kv operations into those of the store. Keys and values are arbitrary
 * JSON. Two of them are equal if JSON.stringify returns the same text for both.
 */

/** A request to the cluster. */
export interface LinKvRequest {
  readonly kind: 'query' | 'command'
  readonly type: 'read' | 'write' | 'cas'
  readonly key: string
  readonly bytes: Uint8Array
}

export function readRequest(body: Body): LinKvRequest | Refused {
  const { type } = body
  if (type !== 'read' && type !== 'write' && type !== 'cas') {
    return refused('notSupported', `the lin-kv workload has no operation ${type}`)
  }
  const needed = { read: ['key'], write: ['key', 'value'], cas: ['key', 'from', 'to'] }[type]
  const missing = needed.find((field) => body[field] === undefined)
  if (missing !== undefined) return refused('malformedRequest', `${type} needs a ${missing}`)
  const key = JSON.stringify(body.key)
  const keys = { kind: 'key', key: utf8Encode(key) } as const
  const read = { ...wholeRange, keys }
  if (type === 'read') return { kind: 'query', type, key, bytes: encodeStoreRequest(read) }
  const conditions: Condition[] = []
  if (type === 'cas') {
    conditions.push({ keys, comparison: 'equal', target: 'value', operand: json(body.from) })
  }
  const value = json(type === 'cas' ? body.to : body.value)
  const put = { kind: 'put', key: keys.key, value, leaseId: 0n, withPrevious: false } as const
  const change = { kind: 'transaction', conditions, success: [put], failure: [read] } as const
  return { kind: 'command', type, key, bytes: encodeStoreRequest(change) }
}

/** Translates the cluster's answer into Maelstrom's reply. */
function replyTo({ type, key }: LinKvRequest, answer: RequestResult): Body {
  if (answer.error !== null) {
    const { outcome, message } = answer.error
    return refused(outcome === 'notApplied' ? 'temporarilyUnavailable' : 'timeout', message)
  }
  const result = decodeStoreResult(answer.response)
  if (result?.kind === 'transaction' && result.succeeded) return { type: `${type}_ok` }
  const found = result?.kind === 'transaction' ? result.results[0] : result
  if (found?.kind !== 'range') return refused('malformedRequest', `the answer is ${found?.kind}`)
  const [entry] = found.entries
  if (entry === undefined) return refused('keyDoesNotExist', `there is no key ${key}`)
  if (type !== 'read') {
    return refused('preconditionFailed', `the value of ${key} is not the expected one`)
  }
  const value: unknown = JSON.parse(utf8Decode(entry.value) ?? 'null')
  return { type: 'read_ok', value }
}

type Refused = Body & { readonly type: 'error' }

function refused(error: ErrorName, text: string): Refused {
  return { type: 'error', code: errorCodes[error], text }
}

function json(value: unknown): Uint8Array {
  return utf8Encode(JSON.stringify(value))
}
