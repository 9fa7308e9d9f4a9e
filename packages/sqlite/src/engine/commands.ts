/** The commands in the log of a database, and the queries. Any client can send any bytes. */

import { createHash } from 'node:crypto'
import { ByteReader } from 'kontiki/internal/base/byte-reader.js'
import { isBytes } from 'kontiki/internal/base/realms.js'
import type { Position } from './checksum.ts'
import { decode, decodeWithViews, encode, leadingTextOf, malformed } from './values.ts'

export type Step = readonly [sql: string, params: unknown, expectRows: number | null]

/**
 * A statement of an interactive transaction. `rows` tells how many of its rows the program reads.
 * With `none`, the program only learns whether the statement has failed. `allLarge` and
 * `firstLarge` raise the size limit of the result. Before `revision4`, both mean `all`.
 */
export type Call = readonly [
  sql: string,
  params: unknown,
  rows: 'all' | 'first' | 'none' | 'allLarge' | 'firstLarge',
]

/** A statement with the digest of the result or error that it had in its trial. */
export type Recorded = readonly [call: Call, digest: Uint8Array, unseen?: UnreadCounters]

type Counter = number | bigint

/**
 * The `changes` and `lastInsertRowid` of a recorded result, which may change at the commit if the
 * program has not read them. A value that it has read is null. Needs the feature `revision3`.
 */
type UnreadCounters = readonly [changes: Counter | null, rowid: Counter | null]

/** The new counters of a replayed statement; in a trial, also the new digest of its result. */
export type Correction = readonly [
  position: number,
  changes: Counter,
  rowid: Counter,
  digest?: Uint8Array,
]

/**
 * Whether SQLite enforces foreign keys in a transaction. With false, the commit fails if it leaves
 * a row without its parent. With `unchecked`, which needs `revision5`, it does not.
 */
type KeyMode = boolean | 'unchecked'

/** The values that are fixed when an interactive transaction begins. */
export type TransactionStart = readonly [seed: string, dateMs: number, keys: KeyMode]

/** The commands that exist only under the feature `revision2`. */
export type TransactionCommand =
  /** Sets the hold flag, which makes later `write` commands wait for the write lock. */
  | readonly ['hold']
  /** Runs a `batch`, `call` or `migrate`, unless the hold flag is set and it has not waited. */
  | readonly ['write', command: Uint8Array, isTried: boolean, hasWaited: boolean]
  /** Runs the statements of a transaction, and fails unless each has its recorded result. */
  | readonly ['commit', start: TransactionStart, statements: readonly Recorded[]]

/** The commands that exist only under the feature `revision3`. */
export type PieceCommand =
  /** The next piece of a large command `write` or `commit`. */
  | readonly ['piece', id: string, bytes: Uint8Array]
  /** Joins `count` pieces and runs the resulting command. With 0, it only discards the pieces. */
  | readonly ['join', id: string, count: number]

export type Command =
  | PieceCommand
  | TransactionCommand
  | readonly ['batch', ...Step[]]
  | readonly ['call', name: string, version: number | null, args: readonly unknown[]]
  /**
   * Runs the migration `number`. Further scripts need `revision6`, and make it a group: as many as
   * possible share one transaction, and the result is the number of the last one that has run.
   */
  | readonly ['migrate', number: number, script: string, ...further: string[]]
  /** Checksums one range of rows. `run` is the id of a comparison of all rows, or is empty. */
  | readonly ['checksum', from: Position, run: string]
  /** A member reports its checksum for the comparison `run`, and its list of members. */
  | readonly ['report', run: string, member: string, sum: string, members: string]
  /** A member announces its build of SQLite. */
  | readonly ['version', version: string]
  /** A chunk of an imported file. The chunk at offset 0 discards those of an earlier import. */
  | readonly ['part', importId: string, offset: number, bytes: Uint8Array]
  /** Replaces the database by the file that the `part` commands have uploaded. */
  | readonly ['import', importId: string, bytes: number]

export type Query = readonly [sql: string, params: unknown, isFirstOnly: boolean, timeoutMs: number]

export type Check = (value: unknown) => boolean

export const isText: Check = (value) => typeof value === 'string'
export const isCount: Check = (value) => Number.isSafeInteger(value) && (value as number) >= 0
const isCountOrNull: Check = (value) => value === null || isCount(value)
const isAny: Check = () => true
export const isSwitch: Check = (value) => typeof value === 'boolean'
export { isBytes }

const isKeyMode: Check = (value) => isSwitch(value) || value === 'unchecked'
export const isTransactionStart: Check = (value) =>
  matchesShape(value, [isText, isCount, isKeyMode])
export const isCall: Check = (value) => matchesShape(value, [isText, isAny, isText])
const isCounter: Check = (value) => value === null || /^(number|bigint)$/.test(typeof value)
const isUnreadCounters: Check = (value) => matchesShape(value, [isCounter, isCounter])
const isRecorded: Check = (value) =>
  matchesShape(value, [isCall, isBytes]) || matchesShape(value, [isCall, isBytes, isUnreadCounters])
export const areRecorded: Check = (values) => Array.isArray(values) && values.every(isRecorded)

const commandShapes = new Map<unknown, readonly Check[]>([
  ['call', [isText, isCountOrNull, (args) => Array.isArray(args) && args.length <= 1000]],
  ['checksum', [(from) => Array.isArray(from) && isText(from[0]), isText]],
  ['report', [isText, isText, isText, isText]],
  ['version', [isText]],
  ['part', [isText, isCount, isBytes]],
  ['import', [isText, isCount]],
  ['piece', [isText, isBytes]],
  ['join', [isText, isCount]],
  ['hold', []],
  ['write', [isBytes, isSwitch, isSwitch]],
  ['commit', [isTransactionStart, areRecorded]],
])

export function matchesShape(values: unknown, checks: readonly Check[] | undefined): boolean {
  if (!Array.isArray(values) || values.length !== checks?.length) return false
  return checks.every((check, i) => check(values[i]))
}

/** Only SQLite receives the blobs of these commands. A procedure could change or keep its own. */
const kindsWithViews: readonly unknown[] = ['write', 'batch', 'commit', 'piece', 'part']
const viewBytesMin = 4096

/** The large blobs of a command can be views of `bytes`. */
export function decodeCommand(bytes: Uint8Array): Command {
  const hasViews = bytes.length > viewBytesMin && kindsWithViews.includes(leadingTextOf(bytes))
  const command = hasViews ? decodeWithViews(bytes, viewBytesMin) : decode(bytes)
  const [kind, ...rest] = Array.isArray(command) ? command : []
  if (!isValidCommand(kind, rest)) throw malformed()
  return command as Command
}

function isValidCommand(kind: unknown, rest: readonly unknown[]): boolean {
  if (kind === 'batch') {
    return rest.every((step) => matchesShape(step, [isText, isAny, isCountOrNull]))
  }
  if (kind === 'migrate') return rest.length > 1 && isCount(rest[0]) && rest.slice(1).every(isText)
  return matchesShape(rest, commandShapes.get(kind))
}

/** Returns the command of an entry. Before `revision6`, a group of migrations is malformed. */
export function knownInEntry(command: Command, rules: { readonly isRevision6: boolean }): Command {
  if (command[0] === 'migrate' && command.length > 3 && !rules.isRevision6) throw malformed()
  return command
}

/** The bytes of a `commit` up to its seed, without the seed's length and the three nulls. */
const commitPrefix = encode(['commit', ['', null, null], null]).subarray(0, -4)

/** Returns the seed of a `commit`, which is its ticket; null for any other command. */
export function ticketOfCommit(bytes: Uint8Array): string | null {
  if (!commitPrefix.every((byte, i) => bytes[i] === byte)) return null
  return new ByteReader(bytes.subarray(commitPrefix.length)).text()
}

export const holdCommand: Uint8Array = encode(['hold'])

export function isHoldCommand(bytes: Uint8Array): boolean {
  return Buffer.compare(bytes, holdCommand) === 0
}

export function decodeQuery(bytes: Uint8Array): Query {
  return checkedQuery(decode(bytes))
}

/** Wraps an encoded query with an id that is unique to one call. An empty one cancels that call. */
export function withQueryId(id: string, query: Uint8Array): Uint8Array {
  return encode([id, query])
}

/** A null `query` cancels the running query with this id. */
type ClientQuery = { id: string | null; query: Query } | { id: string; query: null }

/** Decodes a client's query, with or without an id. */
export function decodeClientQuery(bytes: Uint8Array): ClientQuery {
  const value = decode(bytes)
  if (!matchesShape(value, [isText, isBytes])) return { id: null, query: checkedQuery(value) }
  const [id, query] = value as [string, Uint8Array]
  return query.length === 0 ? { id, query: null } : { id, query: decodeQuery(query) }
}

function checkedQuery(query: unknown): Query {
  if (!matchesShape(query, [isText, isAny, isAny, isCount])) throw malformed()
  return query as Query
}

/** Hashes the text of a migration, ignoring the line endings of a Windows checkout. */
export function hashOfMigration(script: string): string {
  return createHash('sha256').update(script.replaceAll('\r\n', '\n').trim()).digest('hex')
}
