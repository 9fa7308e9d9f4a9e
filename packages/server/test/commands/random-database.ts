/** Generates the statements of a database whose schema and text are hard to export. */

import type { Random } from 'kontiki/internal/base/random.js'
import { quotedName } from '../../../sqlite/src/engine/driver.ts'

const oddPieces = [
  ...['a', 'word ', "'", '"', '`', '[', ']', '(', ')', ',', ';', '?', ':x', '--', '/*', '*/', '\\'],
  ...['\\n', '\\r', '\n', '\r', '\r\n', '\t', '\n.quit\n', ';\nCOMMIT;\n', '; END;', 'é', '😀'],
  ...['\u00a0', '\u2028', '\ufeff', '\ufffd', '\x1a', '\x1b', ' AUTOINCREMENT ', ' VALUES('],
]

const oddValues = [
  ...['NULL', '-0.0', '9e999', '5e-324', '0.1', '-9223372036854775808', "x''", "x'00ff'"],
  ...["'a' || char(0) || 'b'", "CAST(x'61ff' AS TEXT)"],
]

const types = ['', 'TEXT', 'INTEGER', 'REAL', 'BLOB', 'VARCHAR(10)', 'TEXT COLLATE NOCASE']

/** Each has a column `body`. The first ones store their text. */
const fullTextModules = [
  'fts5(body)',
  "fts5(body, tokenize = 'porter unicode61', prefix = '2')",
  'fts4(id INTEGER PRIMARY KEY AUTOINCREMENT, body TEXT)',
  'fts3(body)',
  "fts5(body, content = '')",
]

export class RandomDatabase {
  readonly statements: string[] = []
  /** Queries whose rows a copy must have too, and statements with which it must go on alike. */
  readonly probes: string[] = []
  readonly #random: Random
  #count = 0

  constructor(random: Random) {
    this.#random = random
    // A dump without virtual tables is loaded in another way.
    const hasVirtualTables = random.chance(0.5)
    for (let i = 0; i < 6; i++) this.#addTable(hasVirtualTables)
    if (hasVirtualTables) this.#addSpatialIndex()
    this.statements.push(`PRAGMA user_version = ${random.integer(0, 1)}`)
  }

  #text(): string {
    const length = this.#random.integer(0, 5)
    return Array.from({ length }, () => this.#random.pick(oddPieces)).join('')
  }

  #string(): string {
    return `'${this.#text().replaceAll("'", "''")}'`
  }

  #value(): string {
    return this.#random.chance(0.6) ? this.#string() : this.#random.pick(oddValues)
  }

  #name(): string {
    const plain = `n${this.#count++}`
    const odd = plain + this.#text()
    const bracketed = `[${odd.replaceAll(']', '')}]`
    return this.#random.pick([
      plain,
      quotedName(odd),
      bracketed,
      `\`${odd.replaceAll('`', '``')}\``,
    ])
  }

  #gap(): string {
    return this.#random.pick([
      ' ',
      ' ',
      '\r\n\t',
      " -- it's; a comment\r\n",
      ' /* ;\n.tables\n */ ',
    ])
  }

  #addTable(hasVirtualTables: boolean): void {
    const [random, statements] = [this.#random, this.statements]
    const [table, key, column] = [this.#name(), this.#name(), this.#name()]
    const [keyType, ending] = random.pick([
      ['INTEGER PRIMARY KEY', ''],
      ['INTEGER PRIMARY KEY AUTOINCREMENT', ''],
      ['INT UNIQUE', ''],
      ['INT PRIMARY KEY', ' WITHOUT ROWID'],
    ])
    const columns = [
      `${key} ${keyType}`,
      `${column} ${random.pick(types)}${this.#gap()}DEFAULT (${this.#value()})`,
      `${this.#name()} DEFAULT ${this.#string()} CHECK (${key} IS NOT ${this.#string()})`,
      `${this.#name()} AS (${key} || ${this.#string()}) ${random.pick(['STORED', 'VIRTUAL'])}`,
      `${this.#name()} DEFAULT 3 REFERENCES ${table} (${key})`,
    ].slice(0, random.integer(2, 5))
    statements.push(
      `CREATE TABLE ${table} (${this.#gap()}${columns.join(`,${this.#gap()}`)})${ending}`,
    )
    if (hasVirtualTables && random.chance(0.6)) this.#addFullTextIndex(table, key, column)
    if (random.chance(0.5)) this.#addDependents(table, key, column)
    const rows = [1, 2, 3, 7, 9].map((id) => `(${id}, ${this.#value()})`)
    statements.push(`INSERT INTO ${table} (${key}, ${column}) VALUES ${rows}`)
    statements.push(`DELETE FROM ${table} WHERE ${key} IN (${random.pick(['0', '1', '2, 9'])})`)
    if (random.chance(0.3)) {
      statements.push(`ALTER TABLE ${table} ADD ${this.#name()} DEFAULT ${this.#string()}`)
    }
    const next = keyType.startsWith('INTEGER') ? 'NULL' : '20'
    this.probes.unshift(`INSERT INTO ${table} (${key}) VALUES (${next}) RETURNING *`)
  }

  #addDependents(table: string, key: string, column: string): void {
    const [view, log] = [this.#name(), this.#name()]
    const lastComment = this.#random.pick(['', ' -- the end', ' /* the end */'])
    this.statements.push(
      `CREATE INDEX ${this.#name()} ON ${table} (${column} DESC, ${key} + 1)
        WHERE ${column} <> ${this.#string()}${lastComment}`,
      `CREATE VIEW ${view} AS SELECT ${key}, ${this.#string()} AS v FROM ${table}${lastComment}`,
      `CREATE TABLE ${log} AS SELECT 1 AS v`,
      `CREATE TRIGGER ${this.#name()} AFTER INSERT ON ${table} BEGIN${this.#gap()}
        INSERT INTO ${log} VALUES (CASE WHEN new.${key} > 2 THEN ${this.#string()} END); END`,
      `CREATE TRIGGER ${this.#name()} INSTEAD OF DELETE ON ${view} BEGIN SELECT 1; END`,
    )
    this.probes.push(`SELECT * FROM ${view} ORDER BY 1`, `SELECT * FROM ${log}`)
  }

  #addFullTextIndex(table: string, key: string, column: string): void {
    const index = this.#name()
    this.statements.push(
      `CREATE VIRTUAL TABLE ${index} USING ${this.#random.pick(fullTextModules)}`,
      `CREATE TRIGGER ${this.#name()} AFTER INSERT ON ${table} BEGIN
        INSERT INTO ${index} (rowid, body)
        VALUES (new.${key}, 'found ' || quote(new.${column})); END`,
    )
    this.probes.push(`SELECT rowid, body FROM ${index} WHERE body MATCH 'found'`)
  }

  #addSpatialIndex(): void {
    const index = this.#name()
    this.statements.push(
      `CREATE VIRTUAL TABLE ${index} USING rtree(id, low, high, +label)`,
      `INSERT INTO ${index} VALUES (4, 0.1, 2, ${this.#string()}), (8, 5, 6, NULL)`,
    )
    this.probes.push(`SELECT * FROM ${index} WHERE low < 3`)
  }
}
