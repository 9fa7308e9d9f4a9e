/** A list of statements, the ways to run it on Kontiki, and its outcome. */

import type { Procedures, Transaction } from '../../src/engine/procedures.ts'
import type { Database, Table } from '../../src/index.ts'
import { SqlError } from '../../src/sql/errors.ts'
import type { RandomStatement } from './random-sql.ts'

export type Kind = 'statement' | 'batch' | 'procedure' | 'migration' | 'transaction' | 'rollback'

export interface Program {
  readonly kind: Kind
  readonly statements: readonly RandomStatement[]
}

/**
 * The result of each statement, or the code of the error that has ended the program. In an
 * interactive transaction, a statement's result can be a code too. A migration has no results.
 */
export type Outcome = unknown[] | string

export const isInteractive = (kind: Kind): boolean => kind === 'transaction' || kind === 'rollback'

export const procedures: Procedures = {
  runAll: {
    1: (tx: Transaction, statements: RandomStatement[]) =>
      statements.map(({ sql, params }) => tx.run(sql, params)),
  },
}

export function comparable(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value)
  // Zero has no sign in a result of a member.
  if (value === 0) return 0
  return typeof value === 'bigint' && Number.isSafeInteger(Number(value)) ? Number(value) : value
}

export const rowsOf = (rows: Table['rows']): unknown => rows.map((row) => row.map(comparable))

export function resultOf({ rows, changes, lastInsertRowid }: Omit<Table, 'columns'>): unknown {
  return { rows: rowsOf(rows), changes, lastInsertRowid: comparable(lastInsertRowid) }
}

export function codeOf(error: unknown): string {
  if (error instanceof SqlError) return error.code
  throw error
}

export const scriptOf = ({ statements }: Program): string =>
  statements.map(({ sql }) => sql).join(';\n')

/** Runs any program but a migration. */
export function runProgram(db: Database, program: Program): Promise<Outcome> {
  return resultsOf(db, program).catch(codeOf)
}

async function resultsOf(db: Database, { kind, statements }: Program): Promise<unknown[]> {
  if (kind === 'batch') return (await db.tables(statements)).map(resultOf)
  if (kind === 'procedure') {
    const results = await db.call<Table[]>('runAll', [statements])
    return results.map((one) => resultOf({ ...one, rows: one.rows.map(Object.values) }))
  }
  if (kind === 'statement') {
    return Promise.all(statements.map(({ sql, params }) => db.table(sql, params).then(resultOf)))
  }
  await using tx = await db.begin()
  const results = []
  for (const { sql, params } of statements) {
    results.push(await tx.table(sql, params).then(resultOf, codeOf))
  }
  // Either call fails if a statement has ended the whole transaction.
  await (kind === 'transaction' ? tx.commit() : tx.exec('SELECT 1'))
  return results
}
