/**
 * Random schemas and statements. Many fail, as a constraint or a dropped column decides.
 *
 * The generator leaves out what Kontiki refuses, and these constructs, whose results differ from
 * those of plain SQLite:
 *
 * - The time and random numbers, except in the table `noise`.
 * - `OR FAIL` in a transaction or trigger, `RAISE(FAIL)`, and a rowid that is not an integer in a
 *   transaction. Plain SQLite can keep the statement's earlier rows.
 * - Most uses of `changes()` beside a full-text index, where plain SQLite can count the index's
 *   internal writes. FTS3 and FTS4, with which it loses `last_insert_rowid()` at a savepoint.
 * - `INSERT OR REPLACE` that selects from a table which its own cascade changes, or that writes a
 *   table which refers to itself with `ON DELETE SET NULL`. The trigger with which Kontiki checks
 *   rowids can change the outcome of both.
 * - In a transaction, an insert that fails at a foreign key, if its table also has a deferred key.
 *   Plain SQLite can then refuse the commit, although no row violates a key.
 *
 * It also leaves out statements that change more than 300 rows, which triggers would multiply, and
 * constructs that do not depend on the connection, such as recursion and named parameters.
 */
import type { Random } from 'kontiki/internal/base/random.js'
import type { Driver } from '../../src/engine/driver.ts'
import type { SqlValue } from '../../src/engine/values.ts'
import { isInteractive, type Kind, type Program } from './programs.ts'

export interface RandomStatement {
  readonly sql: string
  readonly params: SqlValue[]
}

interface Table {
  readonly name: string
  /** The columns that can be written. */
  readonly columns: string[]
}

/** Where the next statement will stand. */
interface Place {
  readonly kind: Kind
  readonly followsRowChange: boolean
}

/** The values in `noise` are compared between the copies, and not with plain SQLite. */
export const schema: Program = {
  kind: 'batch',
  statements: [
    `CREATE TABLE noise (id INTEGER PRIMARY KEY,
      r DEFAULT (random()), at DEFAULT CURRENT_TIMESTAMP)`,
    'CREATE TABLE audit (count DEFAULT (changes()), id DEFAULT (last_insert_rowid()))',
    'CREATE VIEW counters AS SELECT changes() AS count, last_insert_rowid() AS id',
    'CREATE VIRTUAL TABLE words USING fts5(text)',
    'CREATE VIRTUAL TABLE boxes USING rtree(id, low, high)',
  ].map((sql) => ({ sql, params: [] })),
}

export const isRowChange = (sql: string): boolean => /^(INSERT|REPLACE|UPDATE|DELETE)/.test(sql)

const counterReads = [
  'SELECT changes(), last_insert_rowid()',
  'SELECT * FROM counters',
  'INSERT INTO audit VALUES (changes(), last_insert_rowid())',
  'INSERT INTO audit DEFAULT VALUES',
]

/** These statements have an effect only until the end of their transaction. */
const localStatements = [
  'PRAGMA defer_foreign_keys = ON',
  'CREATE TEMP TABLE scratch AS SELECT * FROM audit LIMIT 3',
  'UPDATE scratch SET id = 0',
]

const raises = ['IGNORE', 'IGNORE', "ABORT, 'no'", "ABORT, 'no'", "ROLLBACK, 'no'"]
const tableNames = ['t0', 't1', 't2', 't3', 't4', 't5']
const texts = ['', 'a', 'A', 'b ', 'Zoë', '7', '2020-02-29', '{"a":[1,2]}', 'sqlite_master', "it's"]
const actions = ['CASCADE', 'SET NULL', 'SET DEFAULT', 'RESTRICT', 'NO ACTION']
const conflicts = ['', '', 'OR REPLACE', 'OR REPLACE', 'OR IGNORE', 'OR FAIL']

export class RandomSql {
  readonly #random: Random
  /** Whether statements write the full-text index. Only `counterReads` then call `changes()`. */
  readonly #hasFullText: boolean
  /** The tables that exist, as `readSchema` has found them. */
  #tables: Table[] = []
  /** Programs repeat their statements, so the members' prepared statements must stay right. */
  readonly #used: string[] = []

  constructor(random: Random, { hasFullText }: { hasFullText: boolean }) {
    this.#hasFullText = hasFullText
    this.#random = random
  }

  readSchema(database: Driver): void {
    const sql = `SELECT t.name, json_group_array(c.name)
      FROM sqlite_schema t, pragma_table_info(t.name) c
      WHERE t.type = 'table' AND t.name GLOB 't[0-9]' GROUP BY t.name`
    const rows = database.prepare(sql).all()
    this.#tables = rows.map(([name, all]) => ({ name: `${name}`, columns: JSON.parse(`${all}`) }))
  }

  next({ kind, followsRowChange }: Place): RandomStatement {
    const random = this.#random
    const mayReadChanges = followsRowChange || !this.#hasFullText
    let sql = this.#usualStatement()
    if (kind !== 'statement' && mayReadChanges && random.chance(0.15))
      sql = random.pick(counterReads)
    else if (isInteractive(kind) && random.chance(0.1)) sql = this.#savepoint()
    else if (kind !== 'statement' && followsRowChange && random.chance(0.02))
      sql = random.pick(localStatements)
    if (isInteractive(kind) || sql.startsWith('CREATE')) sql = sql.replaceAll('OR FAIL', 'OR ABORT')
    if (kind === 'migration') sql = sql.replaceAll('?', () => this.#literal())
    return { sql, params: [...sql.matchAll(/\?/g)].map(() => this.#value()) }
  }

  #usualStatement(): string {
    const random = this.#random
    if (this.#tables.length < 3 && random.chance(0.5)) return this.#createTable()
    if (random.chance(0.03)) return this.#definition()
    if (this.#used.length < 20 || random.chance(0.2)) {
      const leaf = (): string => (random.chance(0.1) ? this.#counter() : '?')
      this.#used.push(random.chance(0.25) ? this.#query() : this.#write(leaf, true))
      if (this.#used.length > 60) this.#used.shift()
    }
    return random.pick(this.#used)
  }

  #counter(): string {
    return this.#hasFullText || this.#random.chance(0.4) ? 'last_insert_rowid()' : 'changes()'
  }

  #savepoint(): string {
    const verb = this.#random.pick(['SAVEPOINT', 'SAVEPOINT', 'ROLLBACK TO', 'RELEASE'])
    return `${verb} s${this.#random.integer(0, 1)}`
  }

  #writeOfVirtualTable(leaf: () => string): string {
    const id = this.#random.integer(1, 9)
    if (!this.#hasFullText) return `REPLACE INTO boxes VALUES (${id}, 0, ${id})`
    return this.#one(
      () => `REPLACE INTO words (rowid, text) VALUES (${id}, ${leaf()})`,
      () => `INSERT INTO words VALUES (${leaf()}), (${leaf()})`,
      () => `UPDATE words SET text = ${leaf()} WHERE rowid < ${id}`,
      () => `DELETE FROM words WHERE rowid > ${id}`,
      () => `INSERT INTO words (words) VALUES ('${this.#random.pick(['optimize', 'rebuild'])}')`,
    )
  }

  /** Inserts the largest rowid, and can replace that row by one without a rowid. */
  largestRowid(): RandomStatement {
    const { name, columns } = this.#table()
    const sql = `REPLACE INTO ${name} (rowid, ${columns.at(-1)}) VALUES (?, ?), (NULL, ?)`
    const value = this.#value()
    return { sql, params: [2n ** 63n - 1n, value, value] }
  }

  #one(...choices: (() => string)[]): string {
    return this.#random.pick(choices)()
  }

  #maybe(probability: number, text: string): string {
    return this.#random.chance(probability) ? text : ''
  }

  #table(): Table {
    return this.#random.pick(
      this.#tables.length > 0 ? this.#tables : [{ name: 't0', columns: ['a'] }],
    )
  }

  #value(): SqlValue {
    const random = this.#random
    if (random.chance(0.65)) return BigInt(random.integer(-1, 25))
    const others = [
      null,
      null,
      random.integer(0, 99) / 10 + 0.05,
      2n ** 53n + 1n,
      Buffer.of(0, 255),
    ]
    return random.pick<SqlValue>(random.chance(0.5) ? texts : others)
  }

  #literal(): string {
    const text = this.#random.pick(texts).replaceAll("'", "''")
    return this.#random.chance(0.7) ? `${this.#random.integer(0, 25)}` : `'${text}'`
  }

  #expression(columns: string[], leaf: () => string, depth = 2): string {
    const random = this.#random
    if (depth === 0 || random.chance(0.4)) return random.chance(0.6) ? random.pick(columns) : leaf()
    const part = (): string => this.#expression(columns, leaf, depth - 1)
    return this.#one(
      () => `(${part()} ${random.pick(['+', '-', '%', '/', '=', '<', 'IS', 'AND'])} ${part()})`,
      () => `${random.pick(['length', 'typeof', 'lower', 'abs', 'round', 'date'])}(${part()})`,
      () => `${random.pick(['coalesce', 'nullif', 'max', 'instr'])}(${part()}, ${part()})`,
      () => `substr(${part()} || ${part()}, 1, 12)`,
      () => `CAST(${part()} AS ${random.pick(['TEXT', 'INTEGER', 'REAL'])})`,
      () => `iif(${part()}, ${part()}, ${part()})`,
    )
  }

  #condition({ columns }: Table, leaf: () => string): string {
    const [column, other] = [this.#random.pick(columns), this.#table()]
    return this.#one(
      () => `${columns[0]} = ${leaf()}`,
      () => `${column} = ${leaf()}`,
      () => `${column} BETWEEN ${leaf()} AND ${leaf()}`,
      () => `${column} LIKE ${leaf()}`,
      () => `${column} IN (SELECT ${this.#random.pick(other.columns)} FROM ${other.name} LIMIT 3)`,
      () => `${this.#expression(columns, leaf)} = ${leaf()}`,
    )
  }

  /** Has no ORDER BY, so the rows also show whether the members choose the same plan. */
  #join(width: number): string {
    const [left, right] = [this.#table(), this.#table()]
    const own = left.columns.map((column) => `l.${column}`)
    const other = right.columns.map((column) => `r.${column}`)
    const values = Array.from({ length: width }, () => this.#random.pick([...own, ...other]))
    const on = `${this.#random.pick(own)} = ${this.#random.pick(other)}`
    const join = this.#random.pick(['JOIN', 'JOIN', 'LEFT JOIN', 'FULL JOIN'])
    return `SELECT ${values} FROM ${left.name} l ${join} ${right.name} r
      ON ${on} WHERE true LIMIT 6`
  }

  #query(): string {
    const table = this.#table()
    const { name, columns } = table
    const column = this.#random.pick(columns)
    return this.#one(
      () => `SELECT * FROM ${name} WHERE ${this.#condition(table, () => '?')}`,
      () => `SELECT ${column}, count(*), max(${columns[0]}) FROM ${name} GROUP BY 1`,
      () =>
        `SELECT ${this.#expression(columns, () => '?')},
          rank() OVER (ORDER BY ${column}) FROM ${name}`,
      () => this.#join(2),
      () => `SELECT * FROM v${this.#random.integer(0, 1)}`,
      () => "SELECT rowid, * FROM words WHERE words MATCH 'a OR 7'",
    )
  }

  #write(leaf: () => string, mayReturn: boolean): string {
    const random = this.#random
    const table = this.#table()
    const { name, columns } = table
    const some = columns.filter((_, i) => i === columns.length - 1 || random.chance(0.8))
    const row = (): string => `(${some.map(leaf)})`
    const laterRow = (): string => row().replaceAll('last_insert_rowid()', '?')
    const conflict = random.chance(0.01) ? 'OR ROLLBACK' : random.pick(conflicts)
    const insert = `INSERT ${conflict} INTO ${name} (${some})`
    const set = `SET ${random.pick(columns)} = ${this.#expression(columns, leaf)}`
    const where = `WHERE ${this.#condition(table, leaf)}`
    const returning = this.#maybe(mayReturn ? 0.2 : 0, ` RETURNING *, ${this.#counter()}`)
    if (random.chance(0.1)) return this.#writeOfVirtualTable(leaf)
    const sql = this.#one(
      () => `${insert} VALUES ${row()}`,
      () => `${insert} VALUES ${row()}, ${laterRow()}, ${laterRow()}`,
      () => `${insert} VALUES ${row()} ON CONFLICT DO UPDATE ${set}`,
      () => `${insert} ${this.#join(some.length)}`,
      () => `UPDATE ${random.pick(conflicts)} ${name} ${set} ${where}`,
      () => `UPDATE ${random.pick(conflicts)} ${name} ${set} ${where}`,
      () => `${insert} SELECT ${some.map(leaf)} WHERE ${this.#counter()} > 0`,
      () => `DELETE FROM ${name} ${where}`,
      () => `DELETE FROM ${name} WHERE (SELECT count(*) FROM ${name}) > 60`,
    )
    return sql + returning
  }

  #column(name: string): string {
    const random = this.#random
    const key = `REFERENCES ${this.#table().name} ON DELETE ${random.pick(actions)}
      ON UPDATE ${random.pick(actions)} ${this.#maybe(0.3, 'DEFERRABLE INITIALLY DEFERRED')}`
    return [
      name,
      random.pick(['', 'INTEGER', 'TEXT', 'REAL', 'NUMERIC', 'TEXT COLLATE NOCASE']),
      this.#maybe(0.15, `UNIQUE ${this.#maybe(0.3, 'ON CONFLICT REPLACE')}`),
      this.#maybe(0.1, 'NOT NULL'),
      this.#maybe(0.3, `DEFAULT ${this.#literal()}`),
      this.#maybe(0.1, `CHECK (${name} IS NOT 13)`),
      this.#maybe(0.12, key),
    ].join(' ')
  }

  #createTable(): string {
    const random = this.#random
    const columns = ['b', 'c', 'd'].slice(0, random.integer(1, 3)).map((name) => this.#column(name))
    if (random.chance(0.2)) columns.push(`g AS (length(b)) ${random.pick(['STORED', 'VIRTUAL'])}`)
    const body = random.pick([
      `(a INTEGER PRIMARY KEY, ${columns})`,
      `(a INTEGER PRIMARY KEY AUTOINCREMENT, ${columns})`,
      `(a, ${columns})`,
      `(a TEXT PRIMARY KEY, ${columns})`,
      `(a, ${columns}, PRIMARY KEY (a COLLATE NOCASE, b DESC)) WITHOUT ROWID`,
    ])
    return `CREATE TABLE ${random.pick(tableNames)} ${body}`
  }

  #definition(): string {
    const random = this.#random
    const { name, columns } = this.#table()
    const [column, number] = [random.pick(columns), random.integer(0, 3)]
    const index = `CREATE ${this.#maybe(0.2, 'UNIQUE')} INDEX i${random.integer(0, 7)} ON ${name}`
    const time = random.pick(['BEFORE', 'AFTER', 'AFTER'])
    const event = `${time} ${random.pick(['INSERT', 'UPDATE', 'DELETE'])}`
    const changed = (): string =>
      `${event.endsWith('DELETE') ? 'old' : 'new'}.${random.pick(columns)}`
    const trigger = `CREATE TRIGGER g${number} ${event} ON ${name} BEGIN`
    const audit = `INSERT INTO audit VALUES (${this.#counter()}, ${this.#counter()})`
    return this.#one(
      () => this.#createTable(),
      () => this.#createTable(),
      () => `${index} (${column} ${this.#maybe(0.3, 'DESC')}, ${random.pick(columns)})`,
      () =>
        `${index} (${this.#expression(columns, () => '3')})
          ${this.#maybe(0.3, `WHERE ${column} > 3`)}`,
      () => `${trigger} ${this.#write(changed, false)}; END`,
      () => `${trigger} ${audit}; ${this.#write(changed, false)}; ${audit}; END`,
      () => `${trigger} ${this.#writeOfVirtualTable(changed)}; END`,
      () => `${trigger} SELECT RAISE(${random.pick(raises)}) WHERE ${changed()} % 7 = 3; END`,
      () => `${trigger} REPLACE INTO noise (id) VALUES (${number}); END`,
      () => `CREATE VIEW v${number % 2} AS ${this.#join(2)}`,
      () => `CREATE TABLE ${random.pick(tableNames)} AS SELECT * FROM ${name}`,
      () => `ALTER TABLE ${name} ADD COLUMN ${this.#column(`e${number}`)}`,
      () =>
        `ALTER TABLE ${name} ${random.pick([`DROP ${column}`, `RENAME ${column} TO f${number}`])}`,
      () => `ALTER TABLE ${name} RENAME TO ${random.pick(tableNames)}`,
      () => `DROP TABLE ${name}`,
      () => `DROP INDEX i${random.integer(0, 7)}`,
      () => `DROP TRIGGER g${number}`,
      () => `DROP TRIGGER g${number}`,
      () => random.pick([`DROP VIEW v${number % 2}`, `REINDEX ${name}`]),
    )
  }
}
