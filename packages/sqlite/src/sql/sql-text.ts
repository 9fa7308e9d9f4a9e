/**
 * What the text of SQL shows: its statements, their parameters, and whether they may run at all.
 * This precedes SQLite's own parser, because a PRAGMA takes effect when it is parsed.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import { planEarlierPragma, pragmaWords, schemaPragmas } from './earlier-pragmas.ts'
import { refusal, SqlError } from './errors.ts'
import { parsePragma } from './pragma.ts'
import {
  describingPragmas,
  headerPragmas,
  type PragmaPlan,
  planPragma,
  unorderedPragmas,
} from './pragma-rules.ts'
import { Scanner, type Token } from './scanner.ts'
import { findTableNames } from './table-names.ts'

export type { Token }

/** Returns the tokens, or the first of them. Each takes about 100 bytes of memory. */
export function tokensOf(sql: string, countMax: number = Infinity): Token[] {
  const tokens: Token[] = []
  const scanner = new Scanner(sql)
  while (tokens.length < countMax && scanner.next()) tokens.push(scanner.token())
  return tokens
}

/** Returns the first token in lower case, without reading the others; '' if there is none. */
export function firstWordOf(sql: string): string {
  const scanner = new Scanner(sql)
  return scanner.next() ? sql.slice(scanner.start, scanner.end).toLowerCase() : ''
}

/** Whether the first word of a statement shows that it changes rows. */
export function beginsAsChange(sql: string): boolean {
  return /^(insert|replace|update|delete)$/.test(firstWordOf(sql))
}

/** Splits a script at its semicolons. `rest` is a last statement without one, or ''. */
export function splitScript(script: string): { statements: string[]; rest: string } {
  const statements: string[] = []
  const ends = new StatementEnds()
  let start: number | null = null
  let end = 0
  for (const scanner = new Scanner(script); scanner.next(); ) {
    if (ends.add(scanner.token())) {
      if (start !== null) statements.push(script.slice(start, scanner.start))
      start = null
      end = scanner.end
    } else start ??= scanner.start
  }
  // Keep an unclosed comment in `rest`, since it can continue in the next line of a shell.
  const comment = /^\s*\/\*(?![\s\S]*\*\/)/.test(script.slice(end)) ? end : script.length
  return { statements, rest: script.slice(start ?? comment) }
}

export function statementsOf(script: string): string[] {
  const { statements, rest } = splitScript(script)
  return firstWordOf(rest) === '' ? statements : [...statements, rest]
}

/** Tells the semicolons that end statements from those in the body of a trigger. */
export class StatementEnds {
  #firstWords: string[] = []
  #previous = ''
  #isAfterBody = false

  /** Takes the next token of a script. Returns true if it ends a statement. */
  add({ text }: Token): boolean {
    const isEnd = text === ';' && (this.#isAfterBody || !this.#isTrigger())
    if (isEnd) this.#firstWords = []
    else if (this.#firstWords.length < 4) this.#firstWords.push(text)
    this.#isAfterBody = this.#previous === ';' && text === 'end'
    this.#previous = text
    return isEnd
  }

  #isTrigger(): boolean {
    return /^(explain )?create (temp\w* )?trigger/.test(this.#firstWords.join(' '))
  }
}

export interface Parsed {
  /** The statement with `?` for each parameter, since the drivers bind the others differently. */
  readonly sql: string
  /** For each `?`: the position or the name of its value. */
  readonly slots: readonly (number | string)[]
  /** The statement's main keyword, such as `insert`, also after WITH. */
  readonly verb: string
  readonly isRead: boolean
  readonly createsTemporary?: boolean
  /** The error for use in a write, if the result can differ between servers; otherwise null. */
  readonly nonDeterministicError: SqlError | null
}

/** Where a statement runs: as a query, or in an entry before `revision2`, after it, or later. */
export type StatementContext = 'query' | 'oldEntry' | 'entry' | 'revision5Entry'

/**
 * A statement with this suffix returns typed results: each integer is a bigint, and each column's
 * name is followed by NUL and its declared type. In a log entry, it needs `revision3`.
 */
export const typedResultMark = '\n;/* kontiki: typed result */'

const mainVerbs = ['select', 'values', 'insert', 'replace', 'update', 'delete']

const transactionReason =
  'each call is one transaction; use db.transaction(async (tx) => …), ' +
  'or db.begin() and its commit()'
const oldTransactionReason = 'each call is one transaction; use a batch or a procedure'
const externalAccessReason = 'it reaches outside the replicated database'
const refusedVerbs = new Map([
  ...['begin', 'commit', 'end', 'rollback', 'savepoint', 'release'].map(
    (verb): [string, string] => [verb, transactionReason],
  ),
  ['attach', externalAccessReason],
  ['detach', externalAccessReason],
  ['vacuum', 'it can change rowids, or write a file; `backup` writes a compact copy'],
  ['analyze', 'its statistics, and so the order of rows, can differ between servers'],
])
const refusedNames = /^(load_extension|fts3_tokenizer|pragma_optimize|sqlite_dbpage|kontiki_step)$/
/** Tables that describe one server's file, connection or build. */
const serverSpecificTables = /^(dbstat|pragma_\w+|_kontiki_\w+|sqlite_(schema|master|stmt))$/
const serverSpecificFunctions =
  /^(total_changes|fts5_source_id|sqlite_(offset|version|source_id|compileoption_\w+))$/
const equalPragmas = /^((defer_)?foreign_keys|encoding)$/
const schemaTable = /^sqlite_(schema|master)$/

/** Matches SQLite's built-in `pragma_*` tables. Other names with this prefix belong to the user. */
const pragmaTables = new RegExp(
  `^pragma_(${[
    '(collation|database|foreign_key|function|index|module|pragma|table)_list|(table|index)_x?info',
    '(foreign_key|integrity|quick|cell_size)_check|(data|schema|user)_version',
    '(freelist|page|max_page)_count|(cache|default_cache|page)_size|(full|short)_column_names',
    '(defer_)?foreign_keys|(checkpoint_)?fullfsync|(journal|locking)_mode',
    'analysis_limit|application_id|auto_vacuum|automatic_index|busy_timeout|cache_spill|encoding',
    'compile_options|count_changes|empty_result_callbacks|ignore_check_constraints|query_only',
    'journal_size_limit|legacy_alter_table|read_uncommitted|recursive_triggers|secure_delete',
    'reverse_unordered_selects|synchronous|temp_store|threads',
    '(hard|soft)_heap_limit|(trusted|writable)_schema',
  ].join('|')})$`,
)

/** Reads one statement. Throws if it must not reach SQLite. */
export function parse(
  text: string,
  use: StatementContext = 'query',
  allowsTemporary = false,
): Parsed {
  const [sql, second] = statementsOf(text)
  if (sql === undefined || second !== undefined || sql.includes('\0')) {
    const problem = 'the SQL must be one statement, without NUL characters; a batch runs several'
    throw new SqlError('BAD_INPUT', problem)
  }
  const all = tokensOf(sql)
  const explains = all[0]?.text === 'explain'
  const tokens = all.slice(explains ? (all[1]?.text === 'query' ? 3 : 1) : 0)
  const main = tokens.find(({ text, depth }, i) => {
    return depth === 0 && mainVerbs.includes(text) && tokens[i - 1]?.text === ')'
  })
  const verb = (tokens[0]?.text === 'with' ? main : tokens[0])?.text ?? ''
  const reason = refusedVerbs.get(verb)
  const isOld = reason === transactionReason && use === 'oldEntry'
  if (reason !== undefined) throw refusal(verb.toUpperCase(), isOld ? oldTransactionReason : reason)
  const names = namesInUse(tokens, use)
  const refused = names.find(({ name }) => {
    return refusedNames.test(name) || (name === 'icu_load_collation' && use !== 'oldEntry')
  })
  if (refused !== undefined) throw refusal(refused.name, externalAccessReason)
  const createsTemporary = verb === 'create' && isTemporary(tokens)
  if (createsTemporary && !allowsTemporary) throw temporaryObjectError()
  if (explains && verb === 'pragma') refuseExplainedPragma(tokens, use)
  const plan = verb === 'pragma' ? pragmaPlanOf(sql, tokens, use) : null
  if (plan?.kind === 'replaced') {
    return { sql: plan.sql, slots: [], verb: 'select', isRead: true, nonDeterministicError: null }
  }
  const isRead = plan === null ? verb === 'select' || verb === 'values' : plan.kind !== 'write'
  const maySeeSchema = use !== 'query' && use !== 'oldEntry' && isRead
  // A view or trigger would run its pragmas in later statements, whose text does not show them.
  const storesSql = verb === 'create' && !tokens.slice(1, 3).some(({ text }) => text === 'table')
  const mayUsePragmas = use === 'revision5Entry' && !storesSql
  const isLocal = (one: Name): boolean =>
    isServerSpecificName(one, use) &&
    !(maySeeSchema && readsSchema(one)) &&
    !(mayUsePragmas && isEqualPragmaTable(one, isRead))
  const pragma = plan?.kind === 'local' ? `PRAGMA ${pragmaNameOf(tokens, use)}` : undefined
  const local = explains ? 'EXPLAIN' : (pragma ?? names.find(isLocal)?.name)
  const plain = withPlainParameters(sql, all)
  const shadows = maySeeSchema && verb !== 'pragma' ? shadowTablesFor(names, mayUsePragmas) : []
  const differs = mayUsePragmas ? 'its result can differ between members' : 'it differs by server'
  return {
    sql: shadows.length > 0 ? withTables(shadows.join(', '), plain.sql, all) : plain.sql,
    slots: plain.slots,
    verb: explains ? 'explain' : verb,
    isRead: isRead || explains,
    createsTemporary,
    nonDeterministicError: local === undefined ? null : refusal(`${local} in a write`, differs),
  }
}

function pragmaPlanOf(sql: string, tokens: readonly Token[], use: StatementContext): PragmaPlan {
  if (use === 'oldEntry' || use === 'entry') return planEarlierPragma(tokens, use === 'entry')
  const pragma = parsePragma(sql)
  assert(pragma !== null, 'a statement with the verb PRAGMA is a pragma')
  return planPragma(pragma, use === 'query')
}

function pragmaNameOf(tokens: readonly Token[], use: StatementContext): string | undefined {
  return use === 'oldEntry' ? tokens[1]?.name : pragmaWords(tokens)[0]
}

function refuseExplainedPragma(tokens: readonly Token[], use: StatementContext): never {
  // The earlier rules report the refusal of the pragma itself first.
  if (use === 'oldEntry' || use === 'entry') planEarlierPragma(tokens, false)
  throw refusal('EXPLAIN PRAGMA', 'it would run the pragma')
}

/** A word that can name a table or a function. */
interface Name {
  readonly name: string
  readonly isCalled: boolean
  readonly isQualified: boolean
  /** Whether it is called with a string literal as its first argument. */
  readonly hasLiteral: boolean
}

/** Returns the table and function names in a statement. Before `revision2`, returns every token. */
function namesInUse(tokens: readonly Token[], use: StatementContext): Name[] {
  const tables = new Set(findTableNames(tokens.map(({ text }) => text)))
  return tokens.flatMap(({ name }, i) => {
    const isCalled = tokens[i + 1]?.text === '('
    if (use !== 'oldEntry' && !isCalled && !tables.has(i)) return []
    const hasLiteral =
      isCalled && tokens[i + 2]?.text[0] === "'" && /^[,)]$/.test(tokens[i + 3]?.text ?? '')
    return { name, isCalled, isQualified: tokens[i - 1]?.text === '.', hasLiteral }
  })
}

function isServerSpecificName({ name, isCalled }: Name, use: StatementContext): boolean {
  if (isCalled && serverSpecificFunctions.test(name)) return true
  if (use === 'oldEntry') return serverSpecificTables.test(name)
  if (name.startsWith('pragma_')) return pragmaTables.test(name)
  return serverSpecificTables.test(name) || name.startsWith('sqlite_temp_')
}

function readsSchema({ name, isQualified }: Name): boolean {
  if (schemaTable.test(name)) return !isQualified
  return name.startsWith('pragma_') && schemaPragmas.test(name.slice('pragma_'.length))
}

/** Whether a pragma's table has the same rows on all members, and in the same order. */
function isEqualPragmaTable(one: Name, isRead: boolean): boolean {
  const pragma = /^pragma_(\w+)$/.exec(one.name)?.[1] ?? ''
  if (!unorderedPragmas.has(pragma)) return equalPragmas.test(pragma) || schemaPragmas.test(pragma)
  // With the name of one table, the order is fixed. Otherwise a shadow sorts the rows.
  return one.hasLiteral || (isRead && !one.isCalled && !one.isQualified)
}

/** Hides `rootpage`, which differs between servers. */
const schemaWithoutRootPages = `sqlite_schema AS (SELECT type, name, tbl_name, 0 AS rootpage, sql
    FROM main.sqlite_schema), sqlite_master AS (SELECT * FROM sqlite_schema)`

/** Returns WITH tables that replace SQLite's own by versions that are equal on all servers. */
function shadowTablesFor(names: readonly Name[], mayUsePragmas: boolean): string[] {
  const tables = names.some(readsSchema) ? [schemaWithoutRootPages] : []
  for (const [pragma, order] of mayUsePragmas ? unorderedPragmas : []) {
    const table = `pragma_${pragma}`
    if (!names.some(({ name, isCalled }) => name === table && !isCalled)) continue
    // Without a LIMIT, SQLite may drop the ORDER BY of a subquery.
    tables.push(`${table} AS MATERIALIZED (SELECT * FROM main.${table} ${order} LIMIT -1)`)
  }
  return tables
}

function withTables(tables: string, sql: string, [first, second]: readonly Token[]): string {
  if (first?.text !== 'with') return `WITH ${tables} ${sql}`
  return `WITH ${tables}, ${sql.slice(second?.text === 'recursive' ? second.end : first.end)}`
}

/** A longer statement is checked only where it runs, which is not on the event loop. */
export const checkedLengthMax: number = 32 * 1024

/** Whether a statement is a query. The text of a bulk insert is not read, which would take long. */
export function isRead(text: string): boolean {
  if (beginsAsChange(text)) return false
  const verb = text.length > checkedLengthMax ? mainVerbOf(text) : ''
  if (verb === 'select' || verb === 'values' || verb === 'explain') return true
  if (verb === 'create' || mainVerbs.includes(verb)) return false
  // Shorten the lists of parameters, which can be most of the text.
  return parse(text.replace(/\?(?:, ?\?)+/g, '?'), 'query', true).isRead
}

/** Returns the first word of a statement, or else the verb that follows its WITH clause. */
export function mainVerbOf(sql: string): string {
  const first = firstWordOf(sql)
  if (first !== 'with') return first
  const scanner = new Scanner(sql)
  for (let previous = ''; scanner.next(); previous = scanner.first) {
    if (scanner.depth !== 0 || previous !== ')') continue
    const { text } = scanner.token()
    if (mainVerbs.includes(text)) return text
  }
  return ''
}

/** Whether a pragma lists the columns, indexes or keys of one table or index, and reads no rows. */
export function describesTable(pragma: string): boolean {
  const name = parsePragma(pragma)?.name ?? ''
  return describingPragmas.has(name) || headerPragmas.has(name)
}

export function isTemporaryDefinition(sql: string): boolean {
  if (!/^(create|;)$/.test(firstWordOf(sql))) return false
  const tokens: Token[] = []
  for (const scanner = new Scanner(sql); tokens.length < 8 && scanner.next(); ) {
    if (scanner.first !== ';') tokens.push(scanner.token())
  }
  return tokens[0]?.text === 'create' && isTemporary(tokens)
}

/** Refuses a temporary object before `revision3`. Stored results have this text. */
function temporaryObjectError(): SqlError {
  return refusal('a temporary object', 'it would exist only in one connection of each server')
}

function isTemporary(tokens: readonly Token[]): boolean {
  const head = tokens.slice(0, 8).map(({ name }) => name)
  return /^create temp|(table|view|index|trigger|exists) temp \./.test(head.join(' '))
}

export function withPlainParameters(sql: string, tokens: Token[]): Pick<Parsed, 'sql' | 'slots'> {
  const slots: (number | string)[] = []
  let [plain, from, count] = ['', 0, 0]
  for (const { text, start, end } of tokens) {
    if (!/^(\?|[:@$#].)/.test(text)) continue
    const slot = text[0] === '?' ? Number(text.slice(1) || count + 1) - 1 : text.slice(1)
    if (typeof slot === 'number') count = Math.max(count, slot + 1)
    slots.push(slot)
    plain += `${sql.slice(from, start)}?`
    from = end
  }
  return { sql: plain + sql.slice(from), slots }
}

/**
 * Makes each recursive WITH call `kontiki_step` once per row, through an extra term without rows.
 * Neither driver can interrupt a statement, but that function can throw to stop a long recursion.
 */
export function withCountedRecursion(sql: string): string {
  const tokens = tokensOf(sql)
  const additions: [at: number, text: string][] = []
  for (const [i, { text, depth }] of tokens.entries()) {
    if (text !== '(' || !['as', 'materialized'].includes(tokens[i - 1]?.text ?? '')) continue
    const before = tokens.slice(0, i).filter((token) => token.depth === depth)
    const header = before.slice(0, before.map((token) => token.text).lastIndexOf('as'))
    const table = header.findLast((token) => !'()'.includes(token.text))
    const close = tokens.findIndex((token, j) => j > i && token.depth <= depth)
    const body = tokens.slice(i + 1, close)
    const own = body.filter((token) => token.depth === depth + 1)
    const last = own.findLastIndex((token) => /^(union|except|intersect)$/.test(token.text))
    if (own[last]?.text !== 'union' || !body.some(({ name }) => name === table?.name)) continue
    const end = own.slice(last).find((token) => /^(order|limit)$/.test(token.text)) ?? tokens[close]
    const union = own[last + 1]?.text === 'all' ? 'UNION ALL' : 'UNION'
    const name = sql.slice(table?.start, table?.end)
    additions.push([end?.start ?? 0, ` ${union} SELECT * FROM ${name} WHERE kontiki_step() `])
  }
  return additions
    .sort(([a], [b]) => b - a)
    .reduce((changed, [at, text]) => changed.slice(0, at) + text + changed.slice(at), sql)
}

/** Returns the cached value for a key, or else calls `make`. The cache's size is limited. */
export function memoized<Value>(map: Map<string, Value>, key: string, make: () => Value): Value {
  let value = map.get(key)
  if (value !== undefined) return value
  value = make()
  if (map.size >= 500) map.delete(map.keys().next().value as string)
  if (key.length <= 10_000) map.set(key, value)
  return value
}
