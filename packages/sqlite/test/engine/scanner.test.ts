/** The scanner finds the tokens with which earlier releases have applied their log entries. */
import { Random } from 'kontiki/internal/base/random.js'
import { expect, test } from 'vitest'
import { outlineOf } from '../../src/sql/outline.ts'
import { isRead, type Token, tokensOf } from '../../src/sql/sql-text.ts'
import { tablesIn } from '../../src/sql/table-names.ts'

const patternOfRelease8 = new RegExp(
  `${/[ \t\n\f\r\ufeff]+|--[^\n]*|\/\*[\s\S]*?(?:\*\/|$)/.source}|(${[
    /(?:'[^']*')+|(?:"[^"]*")+|(?:`[^`]*`)+|\[[^\]]*\]|['"`[][\s\S]*/.source,
    /\?\d*|[:@#]?[\w$\x80-\uffff]+|[\s\S]/.source,
  ].join('|')})`,
  'g',
)

function tokensOfRelease8(sql: string): Token[] {
  const tokens: Token[] = []
  let depth = 0
  for (const { 1: written, index: start } of sql.matchAll(patternOfRelease8)) {
    if (written === undefined) continue
    const name = (/^['"`[]/.test(written) ? written.slice(1, -1) : written).toLowerCase()
    if (written === ')') depth -= 1
    const text = /^\w/.test(written) ? name : written
    tokens.push({ text, name, start, end: start + written.length, depth })
    if (written === '(') depth += 1
  }
  return tokens
}

test('random text has the same tokens as in 0.8.0', () => {
  const random = new Random(1)
  const parts = [..."''\"`[]()-/*?:@#$_;.,1aZÄİ😀 \t\n\f\r\v\0\x7f\x80\ufeff", '--', '/*', '*/']
  for (let round = 0; round < 20_000; round++) {
    const sql = Array.from({ length: round % 16 }, () => random.pick(parts)).join('')
    expect(JSON.stringify(tokensOf(sql)), sql).toBe(JSON.stringify(tokensOfRelease8(sql)))
  }
})

test.each([
  ["INSERT INTO t VALUES (1, f(')')), (2) RETURNING a", 'insert into t values ( ) returning a'],
  ['UPDATE t SET a = b IN (1, 2), (c) = (3)', 'update t set a = b in ( ) , ( c ) = ( 3 )'],
  ['SELECT (VALUES (1), (2)), (3) FROM t', 'select ( values ( ) ) , ( 3 ) from t'],
  ['VALUES (1), (2), ((SELECT a FROM u))', 'values ( ) , ( ( select a from u ) )'],
  ['SELECT 1 IN (2 IN u, 3 IN (4))', 'select 1 in ( 2 in u , 3 in ( ) )'],
])('the outline of %s keeps its tables', (sql, words) => {
  expect(outlineOf(sql).map(({ text }) => text)).toEqual(words.split(' '))
  expect(tablesIn(outlineOf(sql))).toEqual(tablesIn(tokensOf(sql)))
})

test('the verb of a long statement follows its WITH clause', () => {
  const common = `WITH n(i) AS (VALUES ${'(1), '.repeat(20_000)} (2))`
  expect(isRead(`${common} SELECT * FROM n`)).toBe(true)
  expect(isRead(`${common} INSERT INTO t SELECT * FROM n`)).toBe(false)
  const nested = 'm AS (WITH k AS (SELECT 1) SELECT * FROM k)'
  expect(isRead(`${common}, ${nested} INSERT INTO t SELECT * FROM m`)).toBe(false)
})
