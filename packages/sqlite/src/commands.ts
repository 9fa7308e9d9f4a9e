/** The commands in the log of a database, and the queries. Any client can send any bytes. */
import { createHash } from 'node:crypto'
import type { Position } from './checksum.ts'
import { decode, malformed } from './values.ts'

export type Step = readonly [sql: string, params: unknown, expectRows: number | null]

export type Command =
  | readonly ['batch', ...Step[]]
  | readonly ['call', name: string, version: number | null, args: readonly unknown[]]
  | readonly ['migrate', number: number, script: string]
  /** `run` names a comparison of the whole content, or is empty. */
  | readonly ['checksum', from: Position, run: string]
  /** A member reports its checksum of a whole run, and the members that it knows. */
  | readonly ['report', run: string, member: string, sum: string, members: string]
  /** A member announces its build of SQLite. */
  | readonly ['version', version: string]
  /** A part of a file. The part at offset 0 discards the parts of an earlier import. */
  | readonly ['part', importId: string, offset: number, bytes: Uint8Array]
  /** Replaces the database by the file. */
  | readonly ['import', importId: string, bytes: number]

export type Query = readonly [sql: string, params: unknown, isFirstOnly: boolean, timeoutMs: number]

type Check = (value: unknown) => boolean

const isText: Check = (value) => typeof value === 'string'
const isCount: Check = (value) => Number.isSafeInteger(value) && (value as number) >= 0
const isCountOrNull: Check = (value) => value === null || isCount(value)
const isAny: Check = () => true

const shapes = new Map<unknown, readonly Check[]>([
  ['call', [isText, isCountOrNull, (args) => Array.isArray(args) && args.length <= 1000]],
  ['migrate', [isCount, isText]],
  ['checksum', [(from) => Array.isArray(from) && isText(from[0]), isText]],
  ['report', [isText, isText, isText, isText]],
  ['version', [isText]],
  ['part', [isText, isCount, (bytes) => bytes instanceof Uint8Array]],
  ['import', [isText, isCount]],
])

function fits(values: unknown, checks: readonly Check[] | undefined): boolean {
  if (!Array.isArray(values) || values.length !== checks?.length) return false
  return checks.every((check, i) => check(values[i]))
}

export function decodeCommand(bytes: Uint8Array): Command {
  const command = decode(bytes)
  const [kind, ...rest] = Array.isArray(command) ? command : []
  const isValid =
    kind === 'batch'
      ? rest.every((step) => fits(step, [isText, isAny, isCountOrNull]))
      : fits(rest, shapes.get(kind))
  if (!isValid) throw malformed()
  return command as Command
}

export function decodeQuery(bytes: Uint8Array): Query {
  const query = decode(bytes)
  if (!fits(query, [isText, isAny, isAny, isCount])) throw malformed()
  return query as Query
}

/** Identifies the text of a migration. A checkout on Windows has other line ends. */
export function hashOfMigration(script: string): string {
  return createHash('sha256').update(script.replaceAll('\r\n', '\n').trim()).digest('hex')
}
