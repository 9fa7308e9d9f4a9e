/**
 * The definitions of a schema, and the schema that statements would leave. Both come from the text
 * of SQL alone, because a client may have no driver.
 */
import { type Token, tokensOf } from '../engine/sql-text.ts'

/** A trigger, a view, an index, or a part of a table: a column, a constraint, or its options. */
export interface Definition {
  readonly type: string
  readonly name: string
  /** The table that it belongs to. A view belongs to itself. */
  readonly table: string
  /** Its text after the name, or the whole text of a table's part. */
  readonly tokens: readonly Token[]
  /** The position of the statement that has created it. */
  readonly position: number
}

/** Returns the definitions after the statements have run. Temporary objects are left out. */
export function definitionsAfter(
  statements: readonly string[],
  before: readonly Definition[] = [],
): readonly Definition[] {
  return statements.reduce(applyStatement, before)
}

const head = /^(create|drop|alter) (unique )?(table|view|index|trigger) (if (?:not )?exists )?/

function applyStatement(
  all: readonly Definition[],
  sql: string,
  position: number,
): readonly Definition[] {
  if (/^\s*(insert|replace|update|delete)\b/i.test(sql)) return all
  const whole = tokensOf(sql)
  const [words, verb, , type = ''] = head.exec(textOf(whole.slice(0, 7))) ?? []
  if (words === undefined) return all
  const rest = whole.slice(words.split(' ').length - 1)
  const [name, tokens] = splitName(rest)
  const isIt = (one: Definition): boolean => one.type === type && one.name === name
  if (verb === 'alter') return alterTable(all, name, tokens, position)
  if (verb === 'drop') {
    const ownsOthers = type === 'table' || type === 'view'
    return all.filter((one) => !isIt(one) && !(ownsOthers && one.table === name))
  }
  if (all.some(isIt) || (rest[0]?.name === 'temp' && rest[1]?.text === '.')) return all
  if (type === 'table') {
    const options = tokens.filter(({ depth }) => depth === 0)
    const parts = tokens[0]?.text === '(' ? [...listAt(tokens, 0), options] : []
    return all.concat(parts.map((part) => ({ type, name, table: name, tokens: part, position })))
  }
  const afterOn = tokens.slice(tokens.findIndex(({ text }) => text === 'on') + 1)
  const [table] = type === 'view' ? [name] : splitName(afterOn)
  return [...all, { type, name, table, tokens, position }]
}

function alterTable(
  all: readonly Definition[],
  table: string,
  tokens: readonly Token[],
  position: number,
): readonly Definition[] {
  const action = tokens[0]?.text
  const rest = tokens.slice(/^(column|to)$/.test(tokens[1]?.text ?? '') ? 2 : 1)
  const name = rest[0]?.name ?? ''
  if (action === 'add')
    return [...all, { type: 'table', name: table, table, tokens: rest, position }]
  if (action === 'rename' && tokens[1]?.text === 'to') {
    return all.map((one) => {
      if (one.table !== table) return one
      return { ...one, table: name, name: one.type === 'table' ? name : one.name }
    })
  }
  if (action !== 'drop') return all
  return all.filter(({ type, table: own, tokens: part }) => {
    if (type !== 'table' || own !== table) return true
    if (rest[0]?.text !== 'constraint') return part[0]?.name !== name
    return !part.some((one, i) => part[i - 1]?.text === 'constraint' && one.name === rest[1]?.name)
  })
}

/** Returns the name at the start of the tokens, without its schema, and the tokens after it. */
function splitName(tokens: readonly Token[]): [string, readonly Token[]] {
  const at = tokens[1]?.text === '.' ? 2 : 0
  return [tokens[at]?.name ?? '', tokens.slice(at + 1)]
}

/** Returns the items between the parenthesis at `open` and the one that closes it. */
export function listAt(tokens: readonly Token[], open: number): Token[][] {
  const depth = (tokens[open]?.depth ?? 0) + 1
  const items: Token[][] = [[]]
  for (let i = open + 1; (tokens[i]?.depth ?? -1) >= depth; i++) {
    const token = tokens[i] as Token
    if (token.text === ',' && token.depth === depth) items.push([])
    else items.at(-1)?.push(token)
  }
  return items.filter((item) => item.length > 0)
}

export function textOf(tokens: readonly Token[]): string {
  return tokens.map(({ text }) => text).join(' ')
}
