/**
 * The definitions of a schema, and the schema that statements would leave. Both come from the text
 * of SQL alone, because a client may have no driver.
 */
import { statementsOf, type Token, tokensOf } from '../sql/sql-text.ts'

/** A trigger, a view, an index, or a part of a table: a column, a constraint, or its options. */
export interface Definition {
  readonly type: string
  readonly name: string
  /** The table that it belongs to. A view belongs to itself. */
  readonly table: string
  /** The tokens after its name; for a column or constraint of a table, all of its tokens. */
  readonly tokens: readonly Token[]
  /** The position of the statement that has created it; null if it was read from a database. */
  readonly position: number | null
}

/** The definitions of each object, by its type and name, such as `table users`. */
export type Schema = Map<string, readonly Definition[]>

/**
 * Returns the schema after the statements have run. Temporary objects are left out. `before` is
 * null for the stored statements of a database.
 */
export function schemaAfter(statements: readonly string[], before: Schema | null): Schema {
  const schema = new Map(before)
  for (const [position, sql] of statements.entries()) {
    if (/^\s*(insert|replace|update|delete)\b/i.test(sql)) continue
    applyStatement(schema, tokensOf(statementsOf(sql)[0] ?? ''), before && position)
  }
  return schema
}

const schemaStatementPattern =
  /^(create|drop|alter) (unique )?(table|view|index|trigger) (if (?:not )?exists )?/

function applyStatement(schema: Schema, whole: readonly Token[], position: number | null): void {
  const [words, verb, , type = ''] = schemaStatementPattern.exec(textOf(whole.slice(0, 7))) ?? []
  if (words === undefined) return
  const rest = whole.slice(words.split(' ').length - 1)
  if (rest[0]?.name === 'temp' && rest[1]?.text === '.') return
  const [name, tokens] = splitName(rest)
  const key = `${type} ${name}`
  const created = { type, name, table: name, tokens, position }
  if (verb === 'alter') alterTable(schema, created)
  else if (verb === 'drop') {
    if (type === 'table' || type === 'view') removeTable(schema, name)
    else schema.delete(key)
  } else if (!schema.has(key)) schema.set(key, partsOf(created))
}

function partsOf(whole: Definition): Definition[] {
  const { type, tokens } = whole
  if (type === 'view') return [whole]
  if (type !== 'table') {
    const [table] = splitName(tokens.slice(tokens.findIndex(({ text }) => text === 'on') + 1))
    return [{ ...whole, table }]
  }
  if (tokens[0]?.text !== '(') return []
  const options = tokens.filter(({ depth }) => depth === 0)
  return [...parenthesizedItems(tokens, 0), options].map((part) => ({ ...whole, tokens: part }))
}

/** Removes a table or view with its indexes and triggers, and returns their definitions. */
function removeTable(schema: Schema, table: string): (readonly Definition[])[] {
  const removed = [...schema.values()].filter(([first]) => first?.table === table)
  for (const [first] of removed) schema.delete(`${first?.type} ${first?.name}`)
  schema.delete(`table ${table}`)
  return removed
}

function alterTable(schema: Schema, change: Definition): void {
  const { table, tokens } = change
  const action = tokens[0]?.text
  const rest = tokens.slice(/^(column|to)$/.test(tokens[1]?.text ?? '') ? 2 : 1)
  const name = rest[0]?.name ?? ''
  if (action === 'rename' && tokens[1]?.text === 'to') {
    for (const parts of removeTable(schema, table)) {
      const { type, name: own } = parts[0] as Definition
      const names = { table: name, name: type === 'table' ? name : own }
      schema.set(
        `${type} ${names.name}`,
        parts.map((one) => ({ ...one, ...names })),
      )
    }
    return
  }
  const key = `table ${table}`
  const parts = schema.get(key) ?? []
  const isDropped = ({ tokens: part }: Definition): boolean => {
    if (rest[0]?.text !== 'constraint') return part[0]?.name === name
    return part.some((one, i) => part[i - 1]?.text === 'constraint' && one.name === rest[1]?.name)
  }
  if (action === 'add') schema.set(key, [...parts, { ...change, tokens: rest }])
  // Keep a renamed column's old name too, because this model does not rename it in triggers.
  if (action === 'rename') schema.set(key, [...parts, { ...change, tokens: rest.slice(2) }])
  if (action === 'drop')
    schema.set(
      key,
      parts.filter((part) => !isDropped(part)),
    )
}

/** Returns the name at the start of the tokens, without its schema, and the tokens after it. */
function splitName(tokens: readonly Token[]): [string, readonly Token[]] {
  const at = tokens[1]?.text === '.' ? 2 : 0
  return [tokens[at]?.name ?? '', tokens.slice(at + 1)]
}

/** Returns the items between the parenthesis at `open` and the one that closes it. */
export function parenthesizedItems(tokens: readonly Token[], open: number): Token[][] {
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
