/**
 * Measures a full-text search before it runs. A meter cannot stop FTS5 while it joins or ranks the
 * lists of rows for its terms. So this file first measures those lists (`search-pages.ts`), and
 * then the sizes of the matching rows.
 */
import { type ControlFlow, unknownCode } from '../bytecode/control-flow.ts'
import type { Instruction } from '../bytecode/effects.ts'
import { repeats } from '../bytecode/metered-loops.ts'
import { partsOf } from '../bytecode/string-parts.ts'
import { memoized, tokensOf } from '../sql/sql-text.ts'
import { type Driver, quotedName } from './driver.ts'
import { textOf } from './pattern-costs.ts'
import type { SchemaFacts } from './schema-facts.ts'
import { rangeOf, SearchPages, type TermRange } from './search-pages.ts'
import type { SqlValue } from './values.ts'

const queryLengthMax = 1000
const termsMax = 32
const matchesMax = 1000
const bytesMax = 1024 * 1024
/** `snippet` compares all occurrences of the terms in a row with each other. */
const snippetStepsMax = 4_000_000
/** `highlight` rereads its output at each occurrence, so a row counts with its size squared. */
const highlightSquaresMax = 16_000 ** 2

/** Matches a string (group 1) or a word (group 2) of a query, and a following mark (group 3). */
const phrasePattern = /(?:"((?:[^"]|"")*)"|([\w\cZ\x80-\uffff]+))\s*([*:(])?/g
const defaultTokenizer = 'unicode61'
const operators = /^(AND|OR|NOT)$/

/** Returns whether the search of a query does little work with these values. */
export type SearchCheck = (values: readonly SqlValue[]) => boolean

export interface SearchContext {
  readonly schema: SchemaFacts
  readonly tokenizers: Tokenizers
  programOf(sql: string): readonly Instruction[]
}

/**
 * Returns the check for a query with a virtual table. Throws `unknownCode` unless the query
 * searches one FTS5 table once.
 */
export function prepareSearchCheck(
  sql: string,
  program: readonly Instruction[],
  flow: ControlFlow,
  context: SearchContext,
): SearchCheck {
  const { schema, tokenizers } = context
  const { name, options } = findSearchedTable(sql, program, context)
  const [filter, second] = program.filter(({ opcode }) => opcode === 'VFilter')
  // This string lists the conditions: a ranking function, MATCH with its column, and rowids.
  const [, rank, column] = /^(r?)M(\d+)r?[=<>]*$/.exec(filter?.p4 ?? '') ?? []
  if (filter === undefined || column === undefined) throw unknownCode
  if (second !== undefined || repeats(flow, filter, () => false)) throw unknownCode
  const query = partsOf(flow, filter, filter.p3 + (rank === '' ? 2 : 3), 'exact')
  const pages = new SearchPages(name, schema)
  const matches = schema.prepare(matchesSql(name, Number(column), options, schema))
  const hasSnippet = program.some(({ p4 }) => p4.startsWith('snippet('))
  const hasHighlight = program.some(({ p4 }) => p4.startsWith('highlight('))
  const tokenizer = options.get('tokenize')?.text ?? defaultTokenizer
  return (values) => {
    const text = textOf(query, values)
    if (text.length > queryLengthMax) return false
    const terms = termsOf(text, (phrase) => tokenizers.split(tokenizer, phrase))
    if (terms.length > termsMax || !pages.areFew(terms)) return false
    const [count = 0, bytes = 0, squares = 0] = (matches.get(text) ?? []).map(Number)
    if (hasHighlight && squares > highlightSquaresMax) return false
    // Each second byte of a row can be an occurrence of each term.
    const snippetSteps = hasSnippet ? (squares / 4) * terms.length ** 2 : 0
    return count <= matchesMax && bytes <= bytesMax && snippetSteps <= snippetStepsMax
  }
}

type Options = ReadonlyMap<string, { readonly text: string; readonly name: string }>

function findSearchedTable(
  sql: string,
  program: readonly Instruction[],
  { schema, programOf }: SearchContext,
): { name: string; options: Options } {
  const names = new Set(tokensOf(sql).map(({ name }) => name))
  const table = schema.virtualTables().find(({ name }) => names.has(name.toLowerCase()))
  if (table === undefined) throw unknownCode
  // The bytecode has only the address of a virtual table.
  const addressIn = (steps: readonly Instruction[]): string | undefined =>
    steps.find(({ opcode }) => opcode === 'VOpen')?.p4
  const address = addressIn(programOf(`SELECT 1 FROM main.${quotedName(table.name)}`))
  const tokens = tokensOf(table.definition)
  const module = tokens[tokens.findIndex(({ text }) => text === 'using') + 1]
  if (address !== addressIn(program) || module?.name !== 'fts5') throw unknownCode
  const options = tokens.flatMap(({ name }, at) => {
    const value = tokens[at + 2]
    return tokens[at + 1]?.text === '=' && value !== undefined ? [[name, value] as const] : []
  })
  return { name: table.name, options: new Map(options) }
}

function termsOf(query: string, split: (phrase: string) => Uint8Array[]): TermRange[] {
  const ranges: TermRange[] = []
  let lastTerm: Uint8Array | undefined
  for (const [, quoted, word = '', next] of query.matchAll(phrasePattern)) {
    const isSyntax = operators.test(word) || next === ':' || (word === 'NEAR' && next === '(')
    if (isSyntax || ranges.length > termsMax) continue
    const terms = split(quoted?.replaceAll('""', '"') ?? word)
    ranges.push(...terms.map((term) => rangeOf(term, false)))
    // After a string without terms, as in `a + ""*`, the star belongs to the term before it.
    lastTerm = terms.at(-1) ?? lastTerm
    if (next === '*' && lastTerm !== undefined) ranges.splice(-1, 1, rangeOf(lastTerm, true))
  }
  return ranges
}

/** Returns the number of matches, up to a limit, their total size, and the sum of its squares. */
function matchesSql(table: string, column: number, options: Options, schema: SchemaFacts): string {
  const columns = schema.prepare('SELECT name FROM pragma_table_xinfo(?)').all(table).flat()
  const content = options.get('content')?.name ?? `${table}_content`
  const key = quotedName(options.get('content_rowid')?.name ?? 'rowid')
  const size = content === '' ? '0' : rowSizeSql(content, key, schema)
  const matches = `SELECT ${size} AS bytes FROM ${quotedName(table)} AS _kontiki_match
    WHERE _kontiki_match.${quotedName(columns[column])} MATCH ? LIMIT ${matchesMax + 1}`
  return `SELECT count(*), total(bytes), total(1.0 * bytes * bytes) FROM (${matches})`
}

function rowSizeSql(table: string, key: string, schema: SchemaFacts): string {
  const { rowid, primaryKey, isKeyRowid, bytesSql } = schema.table(table)
  const rowidNames = [rowid, 'rowid', ...(isKeyRowid ? [primaryKey] : [])]
  // Without a rowid, FTS5 could scan the table of its content for each match.
  const isByRowid = rowidNames.some((name) => quotedName(name).toLowerCase() === key)
  const isView = schema.views().some((view) => view.toLowerCase() === table.toLowerCase())
  if (rowid === null || !isByRowid || isView) throw unknownCode
  return `(SELECT ${bytesSql} FROM ${quotedName(table)} WHERE ${key} = _kontiki_match.rowid)`
}

/** Splits text into terms with FTS5's own tokenizers, in empty tables of a separate database. */
export class Tokenizers {
  readonly #driver: Driver
  readonly #splitters = new Map<string, (text: string) => Uint8Array[]>()
  #tableCount = 0

  constructor(inMemory: Driver) {
    this.#driver = inMemory
  }

  /** `tokenizer` is the value of a table's option `tokenize`, as written. */
  split(tokenizer: string, text: string): Uint8Array[] {
    // The usual case needs no table, which takes longer than a short search.
    if (tokenizer === defaultTokenizer && /^[a-z\d]+$/i.test(text)) {
      return [Buffer.from(text.toLowerCase())]
    }
    return memoized(this.#splitters, tokenizer, () => this.#createSplitter(tokenizer))(text)
  }

  #createSplitter(tokenizer: string): (text: string) => Uint8Array[] {
    const driver = this.#driver
    const table = `words${++this.#tableCount}`
    driver.exec(`
      CREATE VIRTUAL TABLE ${table} USING fts5 (t, content='', columnsize=0, tokenize=${tokenizer});
      CREATE VIRTUAL TABLE ${table}_terms USING fts5vocab (${table}, instance)`)
    const begin = driver.prepare('BEGIN')
    const insert = driver.prepare(`INSERT INTO ${table} (rowid, t) VALUES (1, ?)`)
    const terms = driver.prepare(`SELECT CAST(term AS BLOB) FROM ${table}_terms ORDER BY offset`)
    const rollBack = driver.prepare('ROLLBACK')
    return (text) => {
      begin.run()
      try {
        insert.run(text)
        return terms.all().flat() as Uint8Array[]
      } finally {
        rollBack.run()
      }
    }
  }
}
