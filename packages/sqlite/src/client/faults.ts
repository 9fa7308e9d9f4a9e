/** Finds the definitions of a schema that fail when a statement uses them, from their text. */
import { timeArgumentPositions } from '../engine/functions.ts'
import { rowidNames } from '../engine/rowids.ts'
import type { Token } from '../sql/sql-text.ts'
import { tablesIn } from '../sql/table-names.ts'
import { type Definition, parenthesizedItems, type Schema, textOf } from './definitions.ts'

export interface Fault {
  readonly definition: Definition
  readonly what: string
  readonly reason: string
  /** Which uses fail, for the warning's text. If absent, all uses fail, which is an error. */
  readonly failsIn?: string | undefined
}

const timeZoneReason =
  "the servers can have different time zones; store UTC, and use 'localtime' in queries"
const endlessRecursionReason = 'it could be endless; write the WITH in the statement itself'
const someWrites = 'writes that evaluate it'
const noColumnReason = 'there is no such column; write strings in single quotes'
const timeDependenceReason = 'an index, a CHECK or a generated column must not depend on the time'

export function findFaults(schema: Schema): Fault[] {
  const all = [...schema.values()].flat()
  const stored = all.flatMap((one) => storedCalls(one).map(({ name }) => `${name} ${one.table}`))
  const computed = new Set(stored)
  const hiding = [...schema.values()].filter((parts) => {
    if (!rowidNames.every((name) => parts.some((one) => one.tokens[0]?.name === name))) return false
    return !parts.some((one) => textOf(one.tokens).includes('without rowid'))
  })
  const reason = `one of the names ${rowidNames.join(', ')} must remain for it`
  const what = 'hiding the rowid'
  const hidden = hiding.map((parts) => ({ definition: parts.at(-1) as Definition, what, reason }))
  return [...all.flatMap((definition) => faultsOf(definition, schema, computed)), ...hidden]
}

/** Returns a definition's faults. `computed` has `function table` for each of `storedCalls`. */
function faultsOf(definition: Definition, schema: Schema, computed: ReadonlySet<string>): Fault[] {
  const { type, table, tokens } = definition
  const faults: Fault[] = []
  const add = (what: string, reason: string, failsIn?: string): void =>
    void faults.push({ definition, what, reason, failsIn })
  if (type === 'view') {
    for (const { what, reason } of refusedInWrites(tokens)) add(what, reason, 'writes')
    for (const { text } of findMisquotedStrings(definition, schema))
      add(text, noColumnReason, 'all its uses')
    const counter = / (changes|last_insert_rowid) \(/.exec(textOf(tokens))?.[1]
    if (counter !== undefined) add(`${counter}()`, 'a query follows no write', 'queries')
    return faults
  }
  for (const { name, zone, usesNow, branch } of storedCalls(definition)) {
    if (zone !== undefined) add(zone, timeZoneReason, branch)
    if (usesNow) add(`${name}('now')`, timeDependenceReason, branch)
  }
  if (type === 'index') return faults
  const evaluated = type === 'trigger' ? tokens : clausesOf(tokens, /^default$/)
  const uses = type === 'trigger' ? undefined : 'inserts that use the default'
  const tables = type === 'trigger' ? [table, ...tablesIn(tokens)] : [table]
  // Only an insert is certain to evaluate all indexes, CHECKs and generated columns of its table.
  const isOnInsert = /^((before|after) )?insert /.test(textOf(tokens.slice(0, 3)))
  const refusedIn = (used: readonly Token[]): RefusedExpression[] => [
    ...refusedInWrites(used),
    ...timeCalls(used).flatMap(({ name, usesNow, branch }) => {
      if (!usesNow || !tables.some((one) => computed.has(`${name} ${one}`))) return []
      const isCertain = isOnInsert && computed.has(`${name} ${table}`)
      const reason = `an index, a CHECK or a column also uses ${name}(); use CURRENT_TIMESTAMP`
      const failsIn = isCertain ? branch : 'writes that compute both'
      return { what: `${name}('now')`, reason, branch: failsIn }
    }),
  ]
  for (const one of refusedIn(evaluated)) add(one.what, one.reason, uses ?? one.branch)
  if (type !== 'trigger') return faults
  const views = viewsOf(definition, schema)
  for (const view of views) {
    for (const { text } of findMisquotedStrings(view, schema))
      add(`${text} of the view ${view.name}`, noColumnReason)
    // SQLite compiles a view's outer WITH for every read, but only the columns that are read.
    const isRead = view.tokens[2]?.text === 'recursive' || readsOnlyColumn(definition, views)
    for (const { what, reason, branch } of refusedIn(view.tokens))
      add(`${what} of the view ${view.name}`, reason, isRead ? branch : someWrites)
  }
  for (const { text } of findMisquotedStrings(definition, schema)) add(text, noColumnReason)
  return faults
}

type RefusedExpression = Pick<Fault, 'what' | 'reason'> & Partial<TimeCall>

/** Returns the expressions that no write may evaluate. */
function refusedInWrites(tokens: readonly Token[]): RefusedExpression[] {
  if (isRecursive(tokens)) return [{ what: 'a recursive WITH', reason: endlessRecursionReason }]
  return timeCalls(tokens).flatMap((one) =>
    one.zone ? { ...one, what: one.zone, reason: timeZoneReason } : [],
  )
}

/** Whether the views have one column, and each run of a trigger reads that column. */
function readsOnlyColumn({ table, tokens }: Definition, views: readonly Definition[]): boolean {
  const at = tokens.findIndex(({ name }) => name === views[0]?.name) - 1
  const column = /select (?:\w+ \( )?(\w+)(?: \))?$/.exec(textOf(tokens.slice(0, at)))?.[1]
  const only = new RegExp(`^as select (\\*|[^,]*\\b${column})( from \\S+)?$`)
  const outer = views.map((view) => textOf(view.tokens.filter(({ depth }) => depth === 0)))
  const filled = [table, ...views.map(({ name }) => name)]
  if (views.some((view) => tablesIn(view.tokens).some((one) => !filled.includes(one)))) return false
  return !!column && !isInBranch(tokens, at) && outer.every((text) => only.test(text))
}

const tokenBeforeValuePattern = /^([(,=<>|+]|select|when|then|else|like|glob|is|not)$/

/**
 * Returns the double-quoted values of a trigger or view that name no column. SQLite cannot prepare
 * a statement that uses such a definition. Returns none if the columns of a table are unknown.
 */
function findMisquotedStrings({ type, tokens: all }: Definition, schema: Schema): Token[] {
  const tokens = all.slice(all.findIndex(({ text }) => text === (type === 'view' ? 'as' : 'on')))
  const names = new Set(rowidNames)
  for (const table of tablesIn(tokens).filter((name) => name !== 'or')) {
    const parts = schema.get(`table ${table}`) ?? []
    if (!parts.some((part) => part.tokens[0]?.text === '(')) return []
    for (const part of parts) names.add(table).add(part.tokens[0]?.name ?? '')
  }
  const values: Token[] = []
  for (const [i, token] of tokens.entries()) {
    const [before = '', after = ''] = [tokens[i - 1]?.text, tokens[i + 1]?.text]
    // Treat the columns in an INSERT's list as existing, since a later statement can add them.
    const columns =
      before === 'into' && after === '(' ? parenthesizedItems(tokens, i + 1).flat() : []
    for (const { name } of columns) names.add(name)
    if (after === '.' || after === '(' || /^(insert|update|delete)$/.test(token.text)) continue
    if (token.text[0] === '"' && tokenBeforeValuePattern.test(before) && after !== '=')
      values.push(token)
    // Treat any other word as a valid name, since it may be an alias.
    else if (token.text[0] !== "'" || before === 'as') names.add(token.name)
  }
  return values.filter(({ name }) => !names.has(name))
}

/** Returns the views that a trigger reads, directly or through other views. */
function viewsOf({ table, tokens }: Definition, schema: Schema): Definition[] {
  // Skip the targets of INSERT INTO, because inserting into a view does not evaluate it.
  const read = tokens.filter(({ text }) => text !== 'into')
  const names = new Set(tablesIn(read).filter((name) => name !== table))
  const views: Definition[] = []
  for (const name of names) {
    const view = schema.get(`view ${name}`)?.[0]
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
  /** Set if the call is in a conditional branch: the warning's text for the writes that fail. */
  readonly branch: string | undefined
}

/** Finds the calls of date functions, and notes whether each uses 'now' or a time zone. */
function timeCalls(tokens: readonly Token[]): TimeCall[] {
  return tokens.flatMap(({ name }, i) => {
    if (!Object.hasOwn(timeArgumentPositions, name) || tokens[i + 1]?.text !== '(') return []
    // Skip a table or view that has the name of a date function.
    if (/^(into|on|view|with|recursive)$/.test(tokens[i - 1]?.text ?? '')) return []
    const positions = timeArgumentPositions[name] ?? []
    const values = parenthesizedItems(tokens, i + 1).map((value) =>
      textOf(value.filter(({ text }) => text !== '(' && text !== ')')).toLowerCase(),
    )
    const modifiers = values.slice((positions.at(-1) ?? 0) + 1)
    return {
      name,
      zone: modifiers.find((value) => /^'(localtime|utc)'$/.test(value)),
      usesNow: positions.some((at) => /^'(now|subsec|subsecond)'$/.test(values[at] ?? "'now'")),
      branch: isInBranch(tokens, i) ? someWrites : undefined,
    }
  })
}

/** Whether a write may skip a token. Only `WHERE id = NEW.id` counts as a condition that holds. */
function isInBranch(tokens: readonly Token[], at: number): boolean {
  const [head, tail] = [textOf(tokens.slice(0, at)), textOf(tokens.slice(at)).split(' ;')[0] ?? '']
  if (/ when .* begin |\( ignore \)| (from|conflict|exists) [^;]*$/s.test(head)) return true
  if (/ (where(?! (\S+) = (new|old) \. \2$)|having|limit|join) /.test(tail)) return true
  if (/ begin /.test(head) && / from /.test(tail)) return true
  // An UPDATE is certain to find a row only in the table of the row that has fired the trigger.
  const names = head.replace(/["`[\]]/g, '').toLowerCase()
  const own = /^(?:after insert|(?:after |before )?update)\b.*? on (\S+)/s.exec(names)?.[1]
  if ((/ (\S+) set [^;]*$/.exec(names)?.[1] ?? own) !== own) return true
  const shortCircuits = tokens[0]?.text === 'check' ? /^or$/ : /^(or|and|in)$/
  let [depth, openCases] = [tokens[at]?.depth ?? 0, 0]
  for (let i = at - 1; i > 0 && !/^(;|begin)$/.test(tokens[i]?.text ?? ''); i--) {
    const { text, depth: own } = tokens[i] as Token
    const before = tokens[i - 1]?.text ?? ''
    if (own > depth) continue
    openCases += Number(text === 'case') - Number(text === 'end')
    if (openCases > 0 || (shortCircuits.test(text) && !/^(insert|update)$/.test(before)))
      return true
    if (own < depth && /^(coalesce|ifnull|iif|if)$/.test(before)) return true
    depth = own
  }
  return false
}

/** Returns the date function calls in an index, a CHECK or a generated column. */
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
