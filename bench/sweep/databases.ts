/** Opens Kontiki's database, or a file of node:sqlite with the same methods. */
import { createRequire, isBuiltin } from 'node:module'
import type { Database } from 'kontiki/sqlite'
import { MissingPeer } from '../peers/line-process.mjs'
import { type Access, openStoreBy } from './stores.ts'
import type { Peer } from './sweep-group.ts'
import type { Trial } from './trial.ts'

export type Values = (string | number | Uint8Array)[]

type FoundRow = Readonly<Record<string, unknown>>

export interface SqlCalls {
  run(sql: string, params?: Values): Promise<{ readonly changes: number }>
  all(sql: string, params?: Values): Promise<FoundRow[]>
  get(sql: string, params?: Values): Promise<FoundRow | undefined>
}

export interface SqlDatabase extends SqlCalls {
  transaction<Result>(action: (tx: SqlCalls) => Promise<Result>): Promise<Result>
  batch(statements: { sql: string; params: Values }[]): Promise<unknown>
}

/** The parts of node:sqlite that the sweep uses. The types of Node 20 lack the module. */
export interface PlainFile {
  readonly isOpen: boolean
  exec(sql: string): void
  prepare(sql: string): PlainStatement
  close(): void
}

interface PlainStatement {
  run(...params: unknown[]): { changes: number; lastInsertRowid: number }
  all(...params: unknown[]): FoundRow[]
  get(...params: unknown[]): FoundRow | undefined
  columns(): unknown[]
  setReturnArrays(on: true): void
}

export function requireNodeSqlite(): void {
  if (!isBuiltin('node:sqlite')) throw new MissingPeer('it needs node:sqlite, from Node 24')
}

export const nodeSqlite: Peer = { name: 'node:sqlite', checkInstalled: requireNodeSqlite }

export function openPlainFile(trial: Trial, name: string): PlainFile {
  const { DatabaseSync } = createRequire(import.meta.url)('node:sqlite')
  const file: PlainFile = new DatabaseSync(trial.path(name))
  file.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA foreign_keys = ON')
  trial.atEnd(() => file.isOpen && file.close())
  return file
}

/** A file with a cache of statements. */
export class PlainDatabase implements SqlDatabase {
  readonly file: PlainFile
  readonly #statements = new Map<string, PlainStatement>()

  constructor(trial: Trial, migrations: readonly string[]) {
    this.file = openPlainFile(trial, 'plain.sqlite')
    for (const sql of migrations) this.file.exec(`BEGIN; ${sql}; COMMIT`)
  }

  async run(sql: string, params: Values = []): Promise<{ changes: number }> {
    return this.#prepared(sql).run(...params)
  }

  async all(sql: string, params: Values = []): Promise<FoundRow[]> {
    return this.#prepared(sql).all(...params)
  }

  async get(sql: string, params: Values = []): Promise<FoundRow | undefined> {
    return this.#prepared(sql).get(...params)
  }

  async transaction<Result>(action: (tx: SqlCalls) => Promise<Result>): Promise<Result> {
    this.file.exec('BEGIN')
    const result = await action(this)
    this.file.exec('COMMIT')
    return result
  }

  batch(statements: { sql: string; params: Values }[]): Promise<unknown> {
    return this.transaction(async () =>
      statements.map(({ sql, params }) => this.#prepared(sql).run(...params)),
    )
  }

  #prepared(sql: string): PlainStatement {
    let statement = this.#statements.get(sql)
    if (statement === undefined) {
      statement = this.file.prepare(sql)
      this.#statements.set(sql, statement)
    }
    return statement
  }
}

export async function openOwnDatabase(
  trial: Trial,
  migrations: readonly string[],
  access: Access = 'member',
): Promise<Database> {
  const store: object = await openStoreBy(trial, access, migrations)
  const { db } = (store as { machines: { db: Database } }).machines
  if (access === 'client') for (const sql of migrations) await db.run(sql)
  return db
}

export async function openSql(
  trial: Trial,
  migrations: readonly string[],
  access: Access = 'member',
): Promise<SqlDatabase> {
  if (!trial.isKontiki) return new PlainDatabase(trial, migrations)
  return openOwnDatabase(trial, migrations, access)
}
