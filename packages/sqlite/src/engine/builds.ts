/**
 * What builds of SQLite are known to treat differently. Each member describes its build in the log.
 * While the descriptions differ, a write fails on all members if it uses one of the differences.
 *
 * The decision is made from the text of SQL alone. A build that lacks a function cannot prepare the
 * statement, and its error would differ from that of the other builds.
 */
import { createHash } from 'node:crypto'
import { refusal, SqlError } from '../sql/errors.ts'
import { type Token, tokensOf } from '../sql/sql-text.ts'
import { tablesIn } from '../sql/table-names.ts'
import { type Driver, type DriverName, openDriver } from './driver.ts'
import { encode } from './values.ts'

interface BuildTrait {
  /** SQL that detects the trait: two builds agree if it returns the same rows, or fails on both. */
  readonly probe: string
  /** Returns the construct in a statement that depends on the trait; a falsy value if none. */
  readonly find: (tokens: readonly Token[]) => string | false | undefined
}

const operationFinder = (pattern: RegExp) => (tokens: readonly Token[]) =>
  tokens.find(({ name }, i) => pattern.test(name) && isOperation(tokens, i))?.name

const countTokens = (tokens: readonly Token[], pattern: RegExp): number =>
  tokens.filter(({ text }) => pattern.test(text)).length

const compileOptionQuery = (name: string): string =>
  `SELECT * FROM pragma_compile_options WHERE compile_options GLOB '${name}*'`

const mathFunctions = 'sin cos tan asin acos atan sinh cosh tanh asinh acosh atanh exp ln log log2'

/** Known differences between builds. A change alters the results of entries, so needs a feature. */
const traits: Readonly<Record<string, BuildTrait>> = {
  unicode: { probe: "SELECT upper('ä')", find: operationFinder(/^(upper|lower|like|icu)$/) },
  likeOfBlobs: { probe: "SELECT x'61' LIKE 'a'", find: operationFinder(/^(like|glob)$/) },
  limitedDelete: {
    probe: 'DELETE FROM t LIMIT 1',
    find: (tokens) => {
      const outer = tokens.filter(({ depth }) => depth === 0).map(({ text }) => text)
      const main = outer.find((text) => /^(create|select|insert|replace|update|delete)$/.test(text))
      const isLimited = outer.includes('limit') || outer.includes('order')
      return isLimited && (main === 'update' || main === 'delete') && `${main} with limit`
    },
  },
  alteredConstraints: {
    probe: 'ALTER TABLE t ALTER COLUMN x DROP NOT NULL',
    find: (tokens) => {
      const head = tokens.slice(0, 8).map(({ text }) => text)
      const pattern = /^alter table .+ (alter|(add|drop) constraint|add check)( |$)/
      return pattern.test(head.join(' ')) && 'a change of a constraint'
    },
  },
  digits: {
    probe: 'SELECT CAST(0.1 + 0.2 AS TEXT), CAST(1.0 / 3 AS TEXT)',
    find: (tokens) => {
      const text = tokens.map((token) => token.text).join(' ')
      const hasReal = /\b(real|float|double|numeric|decimal|avg \(|total \(|\d+ \. \d)/.test(text)
      const makesText = /\| \||as text \)|\b(quote|\w*concat\w*|string_agg|json\w*) \(/.test(text)
      return hasReal && makesText && 'text made of a REAL'
    },
  },
  math: {
    probe: `WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 200)
      SELECT pow(i, 0.37), ${mathFunctions.split(' ').map((name) => `${name}(i / 101.0)`)} FROM n`,
    find: operationFinder(
      new RegExp(`^(pow|power|atan2|log10|${mathFunctions.replaceAll(' ', '|')})$`),
    ),
  },
  parameters: {
    probe: compileOptionQuery('MAX_VARIABLE_NUMBER'),
    find: (tokens) => countTokens(tokens, /^(\?|[:@$#].)/) > 32_766 && 'more than 32766 parameters',
  },
  depth: {
    probe: compileOptionQuery('MAX_EXPR_DEPTH'),
    find: (tokens) =>
      countTokens(tokens, /^(or|and|[|+*])$/) >= 990 && 'about 1000 operators or more',
  },
}

/** Whether a token is a call of a function, an operator, or the name of a module or tokenizer. */
function isOperation(tokens: readonly Token[], i: number): boolean {
  const previous = tokens[i - 1]?.text ?? ''
  if (/^(like|glob|regexp)$/.test(tokens[i]?.text ?? '') || previous === 'using') return true
  if (previous === '=' && tokens[i - 2]?.text === 'tokenize') return true
  return tokens[i + 1]?.text === '(' && !/^(into|table|exists|references)$/.test(previous)
}

/** Describes this process's SQLite build, with one fact per line, such as `function soundex`. */
export function describeBuild(driverName: DriverName | undefined): string {
  const driver = openDriver(':memory:', driverName)
  try {
    driver.exec('CREATE TABLE t (x NOT NULL)')
    const names = driver.prepare(`SELECT 'version ' || sqlite_version()
      UNION SELECT 'function ' || name FROM pragma_function_list
      UNION SELECT 'function ' || name FROM pragma_module_list WHERE name NOT GLOB 'pragma_*'`)
    const facts = names.all().flat()
    for (const [name, { probe }] of Object.entries(traits)) {
      facts.push(`${name} ${runProbe(driver, probe)}`)
    }
    return facts.join('\n')
  } finally {
    driver.close()
  }
}

function runProbe(driver: Driver, probe: string): string {
  try {
    const statement = driver.prepare(probe)
    const rows = statement.columns.length === 0 ? [] : statement.all()
    return createHash('sha256').update(encode(rows)).digest('hex').slice(0, 8)
  } catch {
    return 'error'
  }
}

/** Returns the facts that some builds have and others lack, one in each line. */
export function findDifferences(builds: readonly string[]): string {
  const all = builds.map((build) => new Set(build.split('\n')))
  const facts = new Set(all.flatMap((one) => [...one]))
  const differing = [...facts].filter((fact) => !all.every((one) => one.has(fact)))
  return differing.sort().join('\n')
}

/** Whether the result of `findDifferences` shows several versions of SQLite. */
export function haveDifferentVersions(differences: string): boolean {
  return /^version /m.test(differences)
}

/** Throws if SQL uses something that differs between builds. `owner` names its schema object. */
export function checkPortable(sql: string, differences: string, owner?: string): void {
  const tokens = tokensOf(sql)
  const facts = differences.split('\n').map((fact) => fact.split(' ') as [string, string])
  const functions = new Set(facts.flatMap(([kind, name]) => (kind === 'function' ? name : [])))
  let used = tokens.find(({ name }, i) => functions.has(name) && isOperation(tokens, i))?.name
  for (const [kind] of facts) {
    if (Object.hasOwn(traits, kind)) used ||= traits[kind]?.find(tokens) || undefined
  }
  if (used === undefined) return
  const reason = 'the members have builds of SQLite that treat it differently'
  const place = owner === undefined ? 'a write' : owner
  throw refusal(`${used} in ${place}`, `${reason}; give all members the same build`)
}

/** A row of `sqlite_schema`, with the names in lower case. */
export type Definition = readonly [type: string, name: string, table: string, sql: string]

/** Checks a statement, and the tables, indexes, triggers and views that it can make SQLite use. */
export function checkWrite(sql: string, schema: readonly Definition[], differences: string): void {
  checkPortable(sql, differences)
  const verb = tokensOf(sql)[0]?.text
  // DROP is always allowed, so that an unportable definition can be removed.
  if (verb === 'drop') return
  const reached = new Set(tablesOf(sql))
  if (verb === 'reindex') for (const [, , table] of schema) reached.add(table)
  for (const one of reached) {
    for (const [type, name, table, text] of schema) {
      if (table === one) checkPortable(text, differences, `the ${type} ${name}`)
      if (table === one && type !== 'table') for (const next of tablesOf(text)) reached.add(next)
      const hasActions = type === 'table' && /\b(cascade|set)\b/i.test(text)
      if (hasActions && !reached.has(table) && tablesOf(text).includes(one)) reached.add(table)
    }
  }
}

function tablesOf(sql: string): string[] {
  return tablesIn(tokensOf(sql))
}

/** Matches the error messages that are the same in all supported versions of SQLite. */
const stableErrors = /^(no such (table|column): |table \S+ (already exists|has no column named))/

/** Replaces an error message that can differ between versions, since servers compare results. */
export function withPortableMessage(error: SqlError, differences: string): SqlError {
  const { code, message, statement } = error
  const mayDiffer = code === 'SQLITE_ERROR' && haveDifferentVersions(differences)
  if (!mayDiffer || stableErrors.test(message)) return error
  const reason = 'its reason is left out while the members have different versions of SQLite'
  return new SqlError(code, `SQLite has rejected the statement; ${reason}`, statement)
}
