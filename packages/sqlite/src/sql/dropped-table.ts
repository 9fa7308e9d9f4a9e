/** Reads the names in DROP TABLE and RENAME TO as they are written, without their quotes. */
import { firstWordOf, type Token, tokensOf } from './sql-text.ts'

export function droppedTable(sql: string): string | null {
  if (firstWordOf(sql) !== 'drop') return null
  const tokens = tokensOf(sql).filter(({ text }) => text !== ';')
  return tokens[1]?.text === 'table' ? writtenName(sql, tokens.at(-1)) : null
}

export function renamedTo(sql: string): string | null {
  const tokens = sql.length > 1000 ? [] : tokensOf(sql)
  const words = tokens.map(({ text }) => text.replaceAll(' ', '_')).join(' ')
  const isRename = /^alter table (\S+ \. )?\S+ rename to \S+$/.test(words)
  return isRename ? writtenName(sql, tokens.at(-1)) : null
}

function writtenName(sql: string, token: Token | undefined): string {
  return sql.slice(token?.start, token?.end).replace(/^['"`[](.*).$/s, '$1')
}
