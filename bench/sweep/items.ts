/** The table of most rows that measure SQL, and its data. */
import type { SqlCalls, Values } from './databases.ts'
import { listOf, textOf } from './repetition.ts'

export interface Item {
  readonly name: string
  readonly price: number
  readonly stock: number
}

export const createItems =
  'CREATE TABLE items (id INTEGER PRIMARY KEY, name TEXT, price REAL, stock INTEGER)'

export const insertItem = 'INSERT INTO items (name, price, stock) VALUES (?, ?, ?)'

/** Begins a statement with the table `n`, whose column `i` counts from 1. */
export function withNumbers(count: number): string {
  return `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${count})`
}

export function fillItems(count: number, nameLength: number = 60): string {
  const name = `printf('%.*c', ${nameLength}, 'x') || (i * 7919 % 100003)`
  return `${withNumbers(count)} INSERT INTO items SELECT i, ${name}, i / 4.0, i % 100 FROM n`
}

export function itemOf(at: number): Item {
  return { name: textOf(at), price: at + 0.5, stock: at % 100 }
}

export function paramsOf(at: number): Values {
  return Object.values(itemOf(at))
}

export function insertWithLiteral(at: number): string {
  return `INSERT INTO items (name) VALUES ('${textOf(at)}')`
}

/** Returns a script with one transaction. */
export function scriptOfInserts(count: number): string {
  return `${['BEGIN', ...listOf(count, insertWithLiteral), 'COMMIT'].join(';\n')};\n`
}

export async function rowsIn(db: SqlCalls, table: string = 'items'): Promise<unknown> {
  return (await db.get(`SELECT count(*) AS n FROM ${table}`))?.n
}
