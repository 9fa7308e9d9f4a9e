/**
 * The requests for turns and trials. They travel as queries, because they change nothing that is
 * replicated. A request can arrive twice, and any client can send any bytes.
 */
import {
  areRecorded,
  type Call,
  type Check,
  fits,
  isBytes,
  isCall,
  isCount,
  isStart,
  isSwitch,
  isText,
  type Recorded,
  type Start,
} from './commands.ts'
import { decode, encode, malformed, type PackedTable } from './values.ts'

/** Where a trial runs: on the event loop, in a helper, or in a helper with a copy of the file. */
export type Place = 'server' | 'helper' | 'copy'

/** Names a transaction or a write: the name of its client, a slash, and a number. */
export type Ticket = string

/** Runs a command `batch` or `migrate`, or the next statement of a transaction. */
export type TrialRequest =
  | readonly ['write', Ticket, Place, timeoutMs: number, command: Uint8Array]
  | readonly ['step', Ticket, Place, timeoutMs: number, ...Progress]

/**
 * The open trial must have run `from` statements, and the last of them must have had the digest
 * `seen`. With 0, the trial begins again.
 */
type Progress = readonly [
  start: Start,
  from: number,
  replayed: readonly Recorded[],
  next: Call,
  seen: Uint8Array,
]

export type TrialAnswer =
  /** The client must send the whole trial again, for this place. */
  | readonly ['again', Place]
  /** The write has ended in time. */
  | readonly ['passed']
  | readonly ['result', digest: Uint8Array, table: PackedTable]
  /** The statement has failed, and the transaction can go on. */
  | readonly ['failed', digest: Uint8Array, code: string, message: string]

/** The leader's index and time when it gave out a turn, and whether plain writes wait already. */
export type Grant = readonly [index: number, dateMs: number, isHeld: boolean]

export type TurnAnswer = Grant | 'wait' | 'notLeader'

export type Request =
  | TrialRequest
  /** Asks for a turn. Plain writes go ahead of transactions. */
  | readonly ['take', Ticket, isWrite: boolean]
  /** Renews the lease of a turn. */
  | readonly ['keep', Ticket]
  /** Gives up a turn or the wait for it, and ends the trial. */
  | readonly ['leave', Ticket]
  /** Ends only the trial. */
  | readonly ['end', Ticket]
  /** Asks whether a write with these statements needs a trial. */
  | readonly ['judge', statements: readonly string[], areRepeated: boolean]

const isTicket: Check = (value) => typeof value === 'string' && value.length <= 200
const isPlace: Check = (value) => value === 'server' || value === 'helper' || value === 'copy'

const shapes = new Map<unknown, readonly Check[]>([
  ['write', [isTicket, isPlace, isCount, isBytes]],
  ['step', [isTicket, isPlace, isCount, isStart, isCount, areRecorded, isCall, isBytes]],
  ['take', [isTicket, isSwitch]],
  ['keep', [isTicket]],
  ['leave', [isTicket]],
  ['end', [isTicket]],
  ['judge', [(statements) => Array.isArray(statements) && statements.every(isText), isSwitch]],
])

/** A request is `[null, request]`, whereas a query of SQL begins with its text. */
export function encodeRequest(request: Request): Uint8Array {
  return encode([null, request])
}

const requestPrefix = encode([null, null]).subarray(0, -1)

export function isRequest(bytes: Uint8Array): boolean {
  return requestPrefix.every((byte, i) => bytes[i] === byte)
}

export function decodeRequest(bytes: Uint8Array): Request {
  const [, request] = decode(bytes) as [null, unknown]
  const [kind, ...rest] = Array.isArray(request) ? request : []
  if (!fits(rest, shapes.get(kind))) throw malformed()
  return request as Request
}
