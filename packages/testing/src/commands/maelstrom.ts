/**
 * `kontiki maelstrom`: one node for Maelstrom's lin-kv workload. Maelstrom starts the nodes and
 * exchanges messages with each one over standard input and output. Diagnostics go to standard
 * error.
 */
import { wholeNumber } from '@kontiki/server/internal/cli/arguments.js'
import { complain } from '@kontiki/server/internal/cli/errors.js'
import { Command } from 'commander'
import { utf8Decode, utf8Encode } from 'kontiki/internal/base/bytes.js'
import {
  type Condition,
  decodeStoreResult,
  defaultRange,
  encodeStoreRequest,
  StoreMachine,
} from 'kontiki/internal/store/machine/index.js'
import {
  bytesCodecs,
  type KontikiError,
  type KontikiReplica,
  memoryStorage,
  openReplica,
} from 'kontiki/replica'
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
        'clone or node_modules/kontiki (see docs/internals/simulation.md).',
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

function logLine(line: string): void {
  complain('kontiki maelstrom', line)
}

function exitWithError(error: Error): void {
  logLine(error.message)
  process.exit(1)
}

async function runMaelstrom(given: MaelstromFlags): Promise<void> {
  const node = new MaelstromNode(given)
  for await (const line of linesOf(process.stdin)) {
    const message = readMessage(line)
    if (typeof message === 'string') logLine(`ignored an invalid line: ${message}`)
    else await node.receive(message)
  }
  // Maelstrom stops a node by closing its input.
  process.exit(0)
}

/*
 * The node: a member with the store as its state machine. Maelstrom carries the messages between
 * the nodes, and loses, delays and blocks them.
 */

type Member = KontikiReplica<Uint8Array, Uint8Array, Uint8Array>

class MaelstromNode {
  readonly #flags: MaelstromFlags
  #member: Member | null = null
  #deliverToMember: (message: Uint8Array) => void = () => {}
  #lastMessageId = 0

  constructor(given: MaelstromFlags) {
    this.#flags = given
  }

  async receive(message: MaelstromMessage): Promise<void> {
    const { type, data } = message.body
    if (type === 'init') this.#reply(message, await this.#init(message.body))
    else if (this.#member === null) {
      this.#reply(
        message,
        errorReply('temporarilyUnavailable', 'this node has not received init yet'),
      )
    } else if (type === 'raft') this.#deliverToMember(Buffer.from(String(data), 'base64'))
    else void serveRequest(this.#member, message.body).then((reply) => this.#reply(message, reply))
  }

  async #init({ node_id: id, node_ids: voters }: Body): Promise<Body> {
    if (this.#member !== null) return { type: 'init_ok' }
    const { electionTimeoutMs, timeoutMs } = this.#flags
    try {
      this.#member = await openReplica<Uint8Array, Uint8Array, Uint8Array>({
        id: id as string,
        voters: voters as string[],
        stateMachine: new StoreMachine(),
        codecs: bytesCodecs,
        // Maelstrom's lin-kv workload kills no process, so memory is as good as a disk.
        storage: memoryStorage(),
        transport: {
          send: (to, bytes) => {
            this.#send(to, { type: 'raft', data: Buffer.from(bytes).toString('base64') })
          },
          listen: (receive) => {
            this.#deliverToMember = receive
          },
        },
        timeoutMs,
        raft: {
          electionTimeoutMinMs: electionTimeoutMs,
          electionTimeoutMaxMs: 2 * electionTimeoutMs,
          heartbeatIntervalMs: electionTimeoutMs / 5,
        },
      })
    } catch (error) {
      const problem = 'init needs node_id, and node_ids that contain it'
      return errorReply('malformedRequest', `${problem}: ${(error as Error).message}`)
    }
    this.#member.on('error', exitWithError)
    this.#member.on('warning', ({ text }) => logLine(text))
    logLine(`node ${id} of ${(voters as string[]).join(', ')}`)
    return { type: 'init_ok' }
  }

  /** Replies to a message, unless it has no `msg_id` and so expects no reply. */
  #reply({ src, body }: MaelstromMessage, reply: Body): void {
    if (body.msg_id !== undefined) this.#send(src, { ...reply, in_reply_to: body.msg_id })
  }

  #send(dest: string, body: Body): void {
    this.#lastMessageId += 1
    const src = this.#member?.id ?? dest
    console.log(JSON.stringify({ src, dest, body: { ...body, msg_id: this.#lastMessageId } }))
  }
}

async function serveRequest(member: Member, body: Body): Promise<Body> {
  const request = readRequest(body)
  if (request.type === 'error') return request
  const { kind, bytes } = request
  return (kind === 'query' ? member.query(bytes) : member.propose(bytes)).then(
    (response) => replyTo(request, response),
    ({ outcome, message }: KontikiError) => {
      return errorReply(outcome === 'notApplied' ? 'temporarilyUnavailable' : 'timeout', message)
    },
  )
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

/*
 * Translation of lin-kv operations into those of the store. Keys and values are arbitrary
 * JSON. Two of them are equal if JSON.stringify returns the same text for both.
 */

/** A request to the cluster. */
interface LinKvRequest {
  readonly kind: 'query' | 'command'
  readonly type: 'read' | 'write' | 'cas'
  readonly key: string
  readonly bytes: Uint8Array
}

export function readRequest(body: Body): LinKvRequest | ErrorReply {
  const { type } = body
  if (type !== 'read' && type !== 'write' && type !== 'cas') {
    return errorReply('notSupported', `the lin-kv workload has no operation ${type}`)
  }
  const needed = { read: ['key'], write: ['key', 'value'], cas: ['key', 'from', 'to'] }[type]
  const missing = needed.find((field) => body[field] === undefined)
  if (missing !== undefined) return errorReply('malformedRequest', `${type} needs a ${missing}`)
  const key = JSON.stringify(body.key)
  const keys = { kind: 'key', key: utf8Encode(key) } as const
  const read = { ...defaultRange, keys }
  if (type === 'read') return { kind: 'query', type, key, bytes: encodeStoreRequest(read) }
  const conditions: Condition[] = []
  if (type === 'cas') {
    conditions.push({ keys, comparison: 'equal', target: 'value', operand: encodeJson(body.from) })
  }
  const value = encodeJson(type === 'cas' ? body.to : body.value)
  const put = { kind: 'put', key: keys.key, value, leaseId: 0n, withPrevious: false } as const
  const change = { kind: 'transaction', conditions, success: [put], failure: [read] } as const
  return { kind: 'command', type, key, bytes: encodeStoreRequest(change) }
}

/** Translates the cluster's answer into Maelstrom's reply. */
function replyTo({ type, key }: LinKvRequest, response: Uint8Array): Body {
  const result = decodeStoreResult(response)
  if (result?.kind === 'transaction' && result.succeeded) return { type: `${type}_ok` }
  const found = result?.kind === 'transaction' ? result.results[0] : result
  if (found?.kind !== 'range') return errorReply('malformedRequest', `the answer is ${found?.kind}`)
  const [entry] = found.entries
  if (entry === undefined) return errorReply('keyDoesNotExist', `there is no key ${key}`)
  if (type !== 'read') {
    return errorReply('preconditionFailed', `the value of ${key} is not the expected one`)
  }
  const value: unknown = JSON.parse(utf8Decode(entry.value) ?? 'null')
  return { type: 'read_ok', value }
}

type ErrorReply = Body & { readonly type: 'error' }

function errorReply(error: ErrorName, text: string): ErrorReply {
  return { type: 'error', code: errorCodes[error], text }
}

function encodeJson(value: unknown): Uint8Array {
  return utf8Encode(JSON.stringify(value))
}
