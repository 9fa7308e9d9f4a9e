/** Plain SQLite, whose results Kontiki must have. */
import type { Random } from 'kontiki/internal/base/random.js'
import { onTestFinished } from 'vitest'
import { programsOf } from '../../src/bytecode/effects.ts'
import { definitionNeedsEarlierInsert, needsEarlierInsert } from '../../src/engine/counters.ts'
import { type Driver, openDriver } from '../../src/engine/driver.ts'
import { deterministicError } from '../../src/sql/errors.ts'
import { isInteractive, type Kind, type Outcome, type Program, resultOf } from './programs.ts'
import { isRowChange, type RandomSql, type RandomStatement } from './random-sql.ts'

const codeOf = (error: unknown): string => deterministicError(error)?.code ?? String(error)

/** Triggers can multiply the rows at each statement, until a join takes minutes. */
const rowsPerStatementMax = 300

export class Reference {
  readonly driver: Driver

  constructor(path = ':memory:') {
    this.driver = openDriver(path)
    onTestFinished(() => this.driver.close())
    this.driver.exec(`PRAGMA foreign_keys = ON; PRAGMA synchronous = OFF;
      PRAGMA journal_mode = MEMORY;
      ATTACH ':memory:' AS side; CREATE TABLE side.reset (id INTEGER PRIMARY KEY)`)
  }

  /**
   * Draws a program, and changes nothing. Most statements that fail are left out, because long
   * programs would never succeed otherwise.
   */
  draw(generator: RandomSql, random: Random, kind: Kind, length: number): Program {
    const statements: RandomStatement[] = []
    const keptFailures = isInteractive(kind) || length === 1 ? 0.3 : 0.2 / length
    let followsRowChange = false
    let followsInsert = false
    generator.readSchema(this.driver)
    this.#begin()
    while (statements.length < length && this.driver.inTransaction()) {
      const statement = generator.next({ kind, followsRowChange })
      if (this.#isUnreliable(statement.sql)) continue
      if (!followsInsert && this.#needsEarlierInsert(statement)) continue
      const changesBefore = this.#totalChanges()
      try {
        this.#runOne(statement, kind)
        if (this.#totalChanges() - changesBefore > rowsPerStatementMax) break
        statements.push(statement)
        followsRowChange = isRowChange(statement.sql)
        followsInsert ||= /^(INSERT|REPLACE)/.test(statement.sql)
        if (/^(CREATE|ALTER|DROP|ROLLBACK)/.test(statement.sql)) generator.readSchema(this.driver)
      } catch (error) {
        if (this.driver.inTransaction() && !random.chance(keptFailures)) continue
        if (isInteractive(kind) && this.#leavesTraces(statement.sql, error)) continue
        statements.push(statement)
        followsRowChange = false
        if (!isInteractive(kind)) break
      }
    }
    this.#rollBack()
    return statements.length > 0 ? { kind, statements } : this.draw(generator, random, kind, length)
  }

  /** Runs a program in one transaction. */
  run({ kind, statements }: Program): Outcome {
    this.#begin()
    try {
      const results = statements.map((statement) => {
        try {
          return this.#runOne(statement, kind)
        } catch (error) {
          if (!isInteractive(kind) || !this.driver.inTransaction()) throw error
          return codeOf(error)
        }
      })
      this.driver.exec('DROP TABLE IF EXISTS temp.scratch')
      if (kind !== 'rollback') this.driver.exec('COMMIT')
      return kind === 'migration' ? [] : results
    } catch (error) {
      return codeOf(error)
    } finally {
      this.#rollBack()
    }
  }

  /** Returns the queries that read the whole content. */
  contentQueries(): string[] {
    const tables = `SELECT name, wr FROM pragma_table_list WHERE schema = 'main'
      AND type IN ('table', 'virtual') AND name NOT IN ('noise', 'sqlite_schema')`
    const rows = this.driver.prepare(tables).all()
    return [
      "SELECT name, sql FROM sqlite_schema WHERE name NOT GLOB '*_kontiki_*' ORDER BY name",
      ...rows.map(([name, wr]) => `SELECT ${wr ? '' : 'rowid,'} * FROM ${name} NOT INDEXED`),
    ]
  }

  /** Begins as a new connection does: it reads the schema, and both counters are 0. */
  #begin(): void {
    this.driver.exec(`PRAGMA writable_schema = RESET;
      BEGIN; REPLACE INTO reset VALUES (0); DELETE FROM reset WHERE 0`)
  }

  #needsEarlierInsert({ sql, params }: RandomStatement): boolean {
    if (needsEarlierInsert(sql)) return true
    if (!isRowChange(sql) && !sql.startsWith('SELECT')) return false
    try {
      const programs = programsOf(this.driver, sql, params, new Map())
      return definitionNeedsEarlierInsert(sql, programs, this.driver)
    } catch {
      // The statement fails in the same way when it runs.
      return false
    }
  }

  /** Whether plain SQLite's result of a replacing insert would change with an empty trigger. */
  #isUnreliable(sql: string): boolean {
    const target = /^INSERT OR REPLACE INTO (t\d)/.exec(sql)?.[1]
    if (target === undefined) return false
    const keys = `SELECT t.name, k.on_delete FROM sqlite_schema t, pragma_foreign_key_list(t.name) k
      WHERE k."table" = ? AND k.on_delete NOT IN ('RESTRICT', 'NO ACTION')`
    const children = this.driver.prepare(keys).all(target)
    return children.some(([child, action]) =>
      child === target ? action === 'SET NULL' : sql.includes(` ${child} `),
    )
  }

  /** Whether plain SQLite can keep rows or a deferred violation of a statement that has failed. */
  #leavesTraces(sql: string, error: unknown): boolean {
    if (codeOf(error) === 'SQLITE_MISMATCH') return true
    const target = /^INSERT .*?INTO (t\d)/.exec(sql)?.[1]
    if (target === undefined || codeOf(error) !== 'SQLITE_CONSTRAINT_FOREIGNKEY') return false
    const deferred = "SELECT 1 FROM sqlite_schema WHERE name = ? AND sql LIKE '%DEFERRED%'"
    return this.driver.prepare(deferred).get(target) !== undefined
  }

  #totalChanges(): number {
    return Number(this.driver.prepare('SELECT total_changes()').get()?.[0])
  }

  #rollBack(): void {
    if (this.driver.inTransaction()) this.driver.exec('ROLLBACK')
  }

  #runOne({ sql, params }: RandomStatement, kind: Kind): unknown {
    const prepared = this.driver.prepare(sql)
    const { columns } = prepared
    let rows = columns.length > 0 ? [...prepared.iterate(...params)] : []
    if (columns.length === 0) prepared.run(...params)
    if (kind === 'procedure') {
      // A procedure gets objects, which have only the last of several columns with one name.
      rows = rows.map((row) =>
        Object.values(Object.fromEntries(row.map((x, i) => [columns[i], x]))),
      )
    }
    if (!isRowChange(sql)) return resultOf({ rows, changes: 0, lastInsertRowid: 0 })
    const [changes, rowid] =
      this.driver.prepare('SELECT changes(), last_insert_rowid()').get() ?? []
    return resultOf({ rows, changes: Number(changes), lastInsertRowid: rowid as bigint })
  }
}
