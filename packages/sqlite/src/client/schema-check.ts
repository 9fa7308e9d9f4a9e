/**
 * Finds new definitions that the engine would refuse when a write uses them. The client checks them
 * before the log, so that no entry gets another result. It judges only the schema at the end of a
 * call, because a later migration may drop what an earlier one creates.
 */
import { realpathSync, statSync } from 'node:fs'
import { printable } from 'kontiki/internal/base/printable.js'
import { type Deadline, warnOnce } from 'kontiki/internal/library'
import { openDriver } from '../engine/driver.ts'
import { refusal, SqlError } from '../engine/errors.ts'
import { timePositions } from '../engine/functions.ts'
import { isOfSchema } from '../engine/needs-trial.ts'
import { rowidNames } from '../engine/rowids.ts'
import { statementsOf, type Token } from '../engine/sql-text.ts'
import { tablesIn } from '../engine/table-names.ts'
import { decodeResponse, encode, type PackedTable } from '../engine/values.ts'
import { type Definition, definitionsAfter, listAt, textOf } from './definitions.ts'
import type { Route } from './route.ts'

interface Fault {
  readonly definition: Definition
  readonly what: string
  readonly reason: string
  /** The uses that fail if others work, so that a warning is enough. Without it, none works. */
  readonly failsIn?: string | undefined
}

export const schemaQuery = 'SELECT sql FROM sqlite_schema WHERE sql NOT NULL'

const suspects =
  /\b(trigger|view|_?rowid_?|oid)\b|(date|time|julianday|unixepoch|timediff)\W?\s*[(/-]/i

/** Whether a statement can create a definition that needs the check. */
export function needsCheck(sql: string): boolean {
  return isOfSchema(sql) && /\b(create|alter)\b/i.test(sql) && suspects.test(sql)
}

/** Returns the definitions that the database has. */
export async function readDefinitions(
  route: Route,
  { settings }: Deadline,
): Promise<readonly Definition[]> {
  const query = encode([schemaQuery, [], false, Math.min(settings.timeoutMs, 2 ** 31)])
  return definitionsOf(decodeResponse(await route.query(query, settings)) as PackedTable)
}

/** Returns the definitions in a result of `schemaQuery`. */
export function definitionsOf([, rows]: PackedTable): readonly Definition[] {
  return definitionsAfter(rows.flat().map(String)).map((one) => ({ ...one, position: -1 }))
}

/** Checks the schema that statements would leave. Throws the error of `checkDefinitions`. */
export async function checkStatements(
  route: Route,
  statements: readonly string[],
  deadline: Deadline,
): Promise<void> {
  const before = await readDefinitions(route, deadline)
  checkDefinitions(before, definitionsAfter(statements, before))
}

/** Checks the schema that the migrations after the first `done` would leave. */
export async function checkMigrations(
  migrations: readonly string[],
  done: number,
  read: () => Promise<readonly Definition[]>,
): Promise<void> {
  if (!migrations.slice(done).some((script) => suspects.test(script))) return
  const steps = migrations.slice(done).flatMap((script, i) => {
    return statementsOf(script).map((sql, position) => ({ sql, position, number: done + i + 1 }))
  })
  const before = await read()
  try {
    checkDefinitions(
      before,
      definitionsAfter(
        steps.map(({ sql }) => sql),
        before,
      ),
    )
  } catch (error) {
    const { code, message, statement } = error as SqlError
    const step = steps[statement ?? steps.findLastIndex(({ sql }) => needsCheck(sql))]
    throw new SqlError(code, `migration ${step?.number}: ${message}`, step?.position)
  }
}

/** Returns none without a driver, or if the file cannot be read. The import reports the latter. */
export function definitionsOfFile(path: string): readonly Definition[] {
  try {
    if (!statSync(path).isFile()) return []
    const file = openDriver(realpathSync(path))
    try {
      return definitionsOf([[], file.prepare(schemaQuery).all(), 0, 0])
    } finally {
      file.close()
    }
  } catch {
    return []
  }
}

/** Throws for a new definition that cannot work, and warns of one that works only in some uses. */
export function checkDefinitions(
  before: readonly Definition[],
  after: readonly Definition[],
): void {
  // The rebuild of a table creates its definitions again, which must remain possible.
  const keyOf = ({ definition: { type, name }, what }: Fault): string => `${what} ${type} ${name}`
  const known = new Set(findFaults(before).map(keyOf))
  const added = findFaults(after).filter((fault) => !known.has(keyOf(fault)))
  const fatal = added.find(({ failsIn }) => failsIn === undefined)
  for (const { definition, what, reason, failsIn } of fatal ? [fatal] : added) {
    const { type, name, position } = definition
    const subject = `${what} in the ${type} ${name}`
    if (failsIn === undefined) {
      throw new SqlError(
        'REFUSED',
        refusal(subject, reason).message,
        position < 0 ? null : position,
      )
    }
    const text = `${subject} will be refused in ${failsIn}: ${reason}`
    warnOnce('KONTIKI_RESTRICTED_DEFINITION', printable(text))
  }
}

const zones = "the servers can have different time zones; store UTC, and use 'localtime' in queries"
const endless = 'it could be endless; write the WITH in the statement itself'
const notStorable = 'an index, a CHECK or a generated column must not depend on the time'

function findFaults(schema: readonly Definition[]): Fault[] {
  const hiding = schema.filter(({ type, table, tokens }) => {
    if (type !== 'table' || tokens[0]?.name !== rowidNames[0]) return false
    const parts = schema.filter((one) => one.type === type && one.table === table)
    if (parts.some((one) => textOf(one.tokens).includes('without rowid'))) return false
    return rowidNames.every((name) => parts.some((one) => one.tokens[0]?.name === name))
  })
  return [
    ...schema.flatMap((definition) => faultsOf(definition, schema)),
    ...hiding.map((definition) => {
      const reason = `one of the names ${rowidNames.join(', ')} must remain for it`
      return { definition, what: 'hiding the rowid', reason }
    }),
  ]
}

function faultsOf(definition: Definition, schema: readonly Definition[]): Fault[] {
  const { type, table, tokens } = definition
  const faults: Fault[] = []
  const add = (what: string, reason: string, failsIn?: string): void =>
    void faults.push({ definition, what, reason, failsIn })
  if (type === 'view') {
    for (const [what, reason] of refusedInWrites(tokens)) add(what, reason, 'writes')
    const call = tokens.find(({ text }, i) => ofLastWrite.test(text) && tokens[i + 1]?.text === '(')
    if (call !== undefined) add(`${call.text}()`, 'a query follows no write', 'queries')
    return faults
  }
  for (const { name, zone, usesNow } of storedCalls(definition)) {
    if (zone !== undefined) add(zone, zones)
    if (usesNow) add(`${name}('now')`, notStorable)
  }
  if (type === 'index') return faults
  const evaluated = type === 'trigger' ? tokens : clausesOf(tokens, /^default$/)
  const uses = type === 'trigger' ? undefined : 'inserts that use the default'
  for (const [what, reason] of refusedInWrites(evaluated)) add(what, reason, uses)
  const tables = type === 'trigger' ? [table, ...tablesIn(tokens)] : [table]
  for (const { name } of timeCalls(evaluated).filter(({ usesNow }) => usesNow)) {
    const computing = schema.filter((one) => {
      return tables.includes(one.table) && storedCalls(one).some((call) => call.name === name)
    })
    if (computing.length === 0) continue
    // An insert computes all expressions of its table, and other writes only some of them.
    const isOnInsert = /^((before|after) )?insert /.test(textOf(tokens.slice(0, 3)))
    const isCertain = isOnInsert && computing.some((one) => one.table === table)
    const reason = `an index, a CHECK or a column also uses ${name}(); use CURRENT_TIMESTAMP`
    add(`${name}('now')`, reason, uses ?? (isCertain ? undefined : 'writes that compute both'))
  }
  if (type !== 'trigger') return faults
  for (const view of viewsOf(definition, schema)) {
    for (const [what, reason, column] of refusedInWrites(view.tokens)) {
      const isRead = column === undefined || readsColumn(tokens, column)
      add(`${what} of the view ${view.name}`, reason, isRead ? undefined : `reads of ${column}`)
    }
  }
  return faults
}

const ofLastWrite = /^(changes|last_insert_rowid)$/

/** Returns what no write may evaluate, with the reason, and its column in a view. */
function refusedInWrites(tokens: readonly Token[]): [string, string, (string | undefined)?][] {
  if (isRecursive(tokens)) return [['a recursive WITH', endless]]
  return timeCalls(tokens).flatMap(({ zone, alias }) => (zone ? [[zone, zones, alias]] : []))
}

/** SQLite evaluates only those columns of a view that a statement reads. */
function readsColumn(tokens: readonly Token[], column: string): boolean {
  return tokens.some(({ name }) => name === column) || /(select|,|\.) \*/.test(textOf(tokens))
}

/** Returns the views that a trigger reads, directly or through other views. */
function viewsOf({ table, tokens }: Definition, schema: readonly Definition[]): Definition[] {
  // An insert into a view does not evaluate the view.
  const read = tokens.filter(({ text }) => text !== 'into')
  const names = new Set(tablesIn(read).filter((name) => name !== table))
  const views: Definition[] = []
  for (const name of names) {
    const view = schema.find((one) => one.type === 'view' && one.name === name)
    if (view === undefined) continue
    views.push(view)
    for (const next of tablesIn(view.tokens)) names.add(next)
  }
  return views
}

/** Whether a table of a WITH reads itself. */
function isRecursive(tokens: readonly Token[]): boolean {
  return tokens.some(({ text, depth }, i) => {
    if (text !== '(' || !/^(as|materialized)$/.test(tokens[i - 1]?.text ?? '')) return false
    const table = tokens.slice(0, i).findLast((one) => {
      return one.depth === depth && !/^(as|not|materialized|\(|\))$/.test(one.text)
    })
    const end = tokens.findIndex((one, j) => j > i && one.depth <= depth)
    const body = tokens.slice(i + 1, end)
    return body.some((one) => one.text === 'union') && tablesIn(body).includes(table?.name ?? '')
  })
}

interface TimeCall {
  readonly name: string
  /** The modifier that depends on the time zone, with its quotes. */
  readonly zone: string | undefined
  readonly usesNow: boolean
  /** In a view: the name of the column that contains the call, if any. */
  readonly alias: string | undefined
}

/** Returns the calls of date functions, with what their literal arguments show. */
function timeCalls(tokens: readonly Token[]): TimeCall[] {
  return tokens.flatMap(({ name }, i) => {
    if (!Object.hasOwn(timePositions, name) || tokens[i + 1]?.text !== '(') return []
    // A table can have the name of a function.
    if (/^(into|on|view|with|recursive)$/.test(tokens[i - 1]?.text ?? '')) return []
    const positions = timePositions[name] ?? []
    const values = listAt(tokens, i + 1).map((value) =>
      textOf(value.filter(({ text }) => text !== '(' && text !== ')')).toLowerCase(),
    )
    const modifiers = values.slice((positions.at(-1) ?? 0) + 1)
    return {
      name,
      zone: modifiers.find((value) => /^'(localtime|utc)'$/.test(value)),
      usesNow: positions.some((at) => /^'(now|subsec|subsecond)'$/.test(values[at] ?? "'now'")),
      alias: columnAt(tokens, i),
    }
  })
}

/** Returns the last word of the item in a view's select list that contains a token. */
function columnAt(tokens: readonly Token[], at: number): string | undefined {
  const isOuter = (words: RegExp) => (one: Token) => one.depth === 0 && words.test(one.text)
  if (tokens.slice(0, at).findLast(isOuter(/^(select|from)$/))?.text !== 'select') return undefined
  const end = tokens.slice(at).findIndex(isOuter(/^(,|from)$/))
  return tokens.at(end === -1 ? -1 : at + end - 1)?.name
}

/** Returns the calls in an index, a CHECK or a generated column. */
function storedCalls({ type, tokens }: Definition): TimeCall[] {
  if (type === 'table') return timeCalls(clausesOf(tokens, /^(check|as)$/))
  return type === 'index'
    ? timeCalls(tokens.slice(tokens.findIndex(({ text }) => text === '(')))
    : []
}

/** Returns the tokens of a column's or constraint's clauses that begin with one of the keywords. */
function clausesOf(tokens: readonly Token[], keywords: RegExp): Token[] {
  const depth = tokens[0]?.depth
  let isInside = false
  return tokens.filter((token) => {
    if (token.depth === depth && !'()'.includes(token.text)) isInside = keywords.test(token.text)
    return isInside
  })
}
