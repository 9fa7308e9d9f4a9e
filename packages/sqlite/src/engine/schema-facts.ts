/** What `plan-probe.ts` needs to know about tables and indexes. It is valid for one schema. */
import { type Prepared, quotedName } from './driver.ts'
import { rowidOf } from './rowids.ts'
import { memoized } from './sql-text.ts'

export interface TableFacts {
  readonly rowid: string
  /** The names of the stored columns, in the order of a record's fields. */
  readonly fields: readonly string[]
  /** The column of the primary key; null if that key has several columns, or does not exist. */
  readonly primaryKey: string | null
  /** Whether `primaryKey` is another name of the rowid. */
  readonly isKeyRowid: boolean
  /** An expression for the size of a row. */
  readonly bytesSql: string
}

export interface IndexFacts {
  readonly name: string
  readonly table: string
  /** The columns in the order of the index's fields. An expression or the rowid has no name. */
  readonly fields: readonly { readonly name: string | null; readonly collation: string }[]
}

export interface ForeignKey {
  readonly parent: string
  readonly child: string
  readonly from: string
  /** Null for the parent's primary key. */
  readonly to: string | null
  readonly deletesChild: boolean
  readonly isComposite: boolean
}

const indexQuery = `SELECT s.name, s.tbl_name FROM sqlite_schema s, pragma_index_list(s.tbl_name) i
  WHERE s.rootpage = ? AND i.name = s.name AND NOT i.partial`
const foreignKeysQuery = `SELECT key."table", s.name, key."from", key."to", key.on_delete, key.seq
  FROM sqlite_schema s, pragma_foreign_key_list(s.name) key
  WHERE s.type = 'table' AND instr(lower(s.sql), 'references')`

export class SchemaFacts {
  readonly prepare: (sql: string) => Prepared
  readonly #tables = new Map<string, TableFacts>()
  readonly #indexes = new Map<string, IndexFacts | null>()
  readonly #childKeys = new Map<string, ForeignKey[]>()
  readonly #searches = new Map<string, string>()
  #foreignKeys: ForeignKey[] | undefined
  #tablesWithTriggers: Set<string> | undefined

  constructor(prepare: (sql: string) => Prepared) {
    this.prepare = prepare
  }

  table(name: string): TableFacts {
    return memoized(this.#tables, name, () => this.#readTable(name))
  }

  /** Returns null for a table, and for a partial index. */
  index(rootPage: number): IndexFacts | null {
    return memoized(this.#indexes, String(rootPage), () => this.#readIndex(rootPage))
  }

  /** Returns the foreign keys that refer to a table. */
  childKeys(table: string): readonly ForeignKey[] {
    return memoized(this.#childKeys, table, () => {
      this.#foreignKeys ??= this.#readForeignKeys()
      return this.#foreignKeys.filter(({ parent }) => parent.toLowerCase() === table.toLowerCase())
    })
  }

  /** Returns a query for the rowid and the size of the rows with a key of `count` values. */
  searchSql(table: string, index: IndexFacts | null, count: number, limit: number): string {
    return memoized(this.#searches, `${count} ${limit} ${index?.name ?? table}`, () => {
      const { rowid, bytesSql } = this.table(table)
      const select = `SELECT ${rowid}, ${bytesSql} FROM ${quotedName(table)}`
      if (count === 0) return `${select} NOT INDEXED LIMIT ${limit}`
      if (index === null) return `${select} WHERE ${rowid} = ?`
      // Unlike `=`, `IS` also counts the rows that a statement finds with `IS ?` and null.
      const conditions = index.fields.slice(0, count).map(({ name, collation }) => {
        if (name === null) throw new Error('an index on an expression cannot be measured')
        return `${quotedName(name)} IS ? COLLATE ${quotedName(collation)}`
      })
      const where = conditions.join(' AND ')
      return `${select} INDEXED BY ${quotedName(index.name)} WHERE ${where} LIMIT ${limit}`
    })
  }

  hasTrigger(table: string): boolean {
    const sql = "SELECT tbl_name FROM sqlite_schema WHERE type = 'trigger'"
    this.#tablesWithTriggers ??= new Set(
      this.prepare(sql)
        .all()
        .map(([name]) => String(name).toLowerCase()),
    )
    return this.#tablesWithTriggers.has(table.toLowerCase())
  }

  #readTable(table: string): TableFacts {
    // Virtual generated columns are not stored.
    const sql = 'SELECT name, pk FROM pragma_table_xinfo(?) WHERE hidden != 2'
    const columns = this.prepare(sql).all(table)
    const fields = columns.map(([name]) => String(name))
    const [key, secondKey] = columns.filter(([, position]) => position !== 0n)
    // `octet_length` reads only the header of a row, except for a number, which can follow a long
    // chain of overflow pages.
    const lengths = fields
      .map(quotedName)
      .map((name) => `iif(typeof(${name}) IN ('text', 'blob'), octet_length(${name}), 8)`)
    const keyIndex = this.prepare("SELECT 1 FROM pragma_index_list(?) WHERE origin = 'pk'")
    return {
      rowid: rowidOf(this, table),
      fields,
      primaryKey: key === undefined || secondKey !== undefined ? null : String(key[0]),
      isKeyRowid: keyIndex.get(table) === undefined,
      bytesSql: lengths.join(' + '),
    }
  }

  #readIndex(rootPage: number): IndexFacts | null {
    const [name, table] = this.prepare(indexQuery).get(rootPage) ?? []
    if (name === undefined) return null
    const fields = this.prepare('SELECT name, coll FROM pragma_index_xinfo(?) ORDER BY seqno')
      .all(name)
      .map(([column, collation]) => ({ name: column as string | null, collation: `${collation}` }))
    return { name: String(name), table: String(table), fields }
  }

  #readForeignKeys(): ForeignKey[] {
    return this.prepare(foreignKeysQuery)
      .all()
      .map(([parent, child, from, to, action, position]) => ({
        parent: String(parent),
        child: String(child),
        from: String(from),
        to: to as string | null,
        deletesChild: action === 'CASCADE',
        isComposite: position !== 0n,
      }))
  }
}
