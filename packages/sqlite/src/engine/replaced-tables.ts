/**
 * From `revision6` on, an entry replaces a table only if no child row is lost or gets another
 * parent. With foreign keys on, DROP TABLE cascades. If Kontiki has turned them off for a rebuild,
 * the child rows stay, even if other rows take the keys. A program's own OFF is not checked.
 */

import { SqlError } from '../sql/errors.ts'
import { outlineOf } from '../sql/outline.ts'
import type { Token } from '../sql/sql-text.ts'
import { tablesIn } from '../sql/table-names.ts'
import type { Connection, Statement } from './connection.ts'
import { quotedName } from './driver.ts'
import { columnsOf, compareSamples, type RowSample, readSample } from './row-sample.ts'

/** Precedes a DROP TABLE for which Kontiki, and not the program, has turned foreign keys off. */
export const presumedRebuildSql = "SELECT 'kontiki: the next statement may begin a rebuild'"

/** A foreign key that has child rows. Names are in lower case. */
interface Reference {
  readonly parent: string
  readonly child: string
  readonly from: readonly string[]
  readonly to: readonly string[]
  readonly changesChildren: boolean
  readonly count: number
}

const referencesQuery = `SELECT lower(child.name),
    json_group_array(lower(key."from") ORDER BY key.seq),
    json_group_array(lower(coalesce(key."to",
      (SELECT name FROM pragma_table_info(key."table") WHERE pk = key.seq + 1))) ORDER BY key.seq),
    key.on_delete NOT IN ('NO ACTION', 'RESTRICT')
  FROM sqlite_schema child, pragma_foreign_key_list(child.name) key
  WHERE child.type = 'table' AND instr(lower(child.sql), 'references')
    AND key."table" = ? COLLATE NOCASE AND child.name != key."table" COLLATE NOCASE
  GROUP BY child.name, key.id ORDER BY child.name, key.id`

export class ReplacedTables {
  readonly #connection: Connection
  /** Whether each DROP TABLE counts as if `presumedRebuildSql` had preceded it. */
  readonly #presumesRebuilds: boolean
  /** The references as they were before a DROP TABLE has cascaded to their rows. */
  #cascaded: Reference[] = []
  /** The children that were copied after a cascade. Their own DROP TABLE is a rebuild too. */
  readonly #copiedChildren: string[] = []
  /** The references whose rows have outlasted a DROP TABLE, with the rows of the old parent. */
  #kept: { readonly reference: Reference; readonly sample: RowSample }[] = []
  readonly #renames: { readonly from: string; readonly to: string }[] = []
  #previous: Statement | null = null

  constructor(connection: Connection, presumesRebuilds = false) {
    this.#connection = connection
    this.#presumesRebuilds = presumesRebuilds
  }

  /** Call this before each statement of the entry. */
  follow(statement: Statement): void {
    const { verb, sql, isRead } = statement
    const previous = this.#previous
    this.#previous = statement
    if (isRead) return
    if (this.#kept.length > 0 && (verb !== previous?.verb || verb === 'drop')) this.#settleKept()
    if (this.#cascaded.length === 0 && verb !== 'drop' && verb !== 'alter') return
    const tokens = outlineOf(sql).map((token) => ({ ...token, name: storedName(sql, token) }))
    const words = tokens.map(({ text }) => text)
    const tables = tablesIn(tokens)
    const last = tables.at(-1) ?? ''
    const dropsTable = verb === 'drop' && words[1] === 'table'
    if (words.includes('select')) this.#copiedChildren.push(...tables.slice(1))
    else if (dropsTable || (verb === 'delete' && !words.includes('where'))) this.#discard(last)
    if (dropsTable) this.#noteDrop(last, previous?.sql === presumedRebuildSql)
    if (verb === 'alter' && words.slice(-3, -1).join(' ') === 'rename to') {
      this.#renames.push({ from: tokens.at(-4)?.name ?? '', to: last })
    }
  }

  /** Returns the error of an entry whose statements have all run; null if it may commit. */
  findFault(): SqlError | null {
    for (const { parent, child, from, count } of this.#cascaded) {
      const replaced = this.#namesOf(parent).find((name) => this.#countRows(name, []) > 0)
      if (replaced === undefined || this.#countRows(child, from) >= count) continue
      const problem = `would delete or change rows of ${child} by a cascade`
      return replacementError(replaced, problem, replaced !== parent)
    }
    for (const { reference, sample } of this.#kept) {
      if (this.#compare(reference, sample) !== 'other') continue
      const problem = `has other rows, which would become the parents of rows of ${reference.child}`
      return replacementError(reference.parent, problem)
    }
    return null
  }

  #noteDrop(table: string, isMarked: boolean): void {
    const { driver } = this.#connection
    if (driver.prepare('PRAGMA foreign_keys').get()?.[0] === 1n) {
      this.#cascaded.push(...this.#referencesTo(table).filter((one) => one.changesChildren))
    } else if (isMarked || this.#presumesRebuilds) {
      const byKey = new Map(this.#referencesTo(table).map((one) => [one.to.join(), one]))
      for (const reference of byKey.values())
        this.#kept.push({ reference, sample: readSample(driver, table, reference.to) })
    }
  }

  /** A cascade loses nothing if the entry also drops or empties the child, as a wipe does. */
  #discard(table: string): void {
    if (this.#copiedChildren.includes(table)) return
    this.#cascaded = this.#cascaded.filter(({ child }) => child !== table)
  }

  /** Ends the check of each finished rebuild, so that later statements can change its rows. */
  #settleKept(): void {
    this.#kept = this.#kept.filter((one) => this.#compare(one.reference, one.sample) !== 'same')
  }

  #compare({ parent, to }: Reference, sample: RowSample): ReturnType<typeof compareSamples> {
    const references = this.#referencesTo(parent)
    // A rebuild can rename a primary key that the children do not name.
    const current = references.find((one) => one.to.join() === to.join()) ?? references[0]
    if (current === undefined) return 'same'
    return compareSamples(sample, readSample(this.#connection.driver, parent, current.to))
  }

  /** Returns the name of a table, and its earlier names in this entry. */
  #namesOf(table: string): string[] {
    const names = [table]
    for (const { from, to } of this.#renames.toReversed()) if (names.includes(to)) names.push(from)
    return names
  }

  #referencesTo(parent: string): Reference[] {
    const rows = this.#connection.own(referencesQuery).all(parent)
    return rows.flatMap(([name, fromJson, toJson, acts]) => {
      const [child, from, to] = [String(name), JSON.parse(`${fromJson}`), JSON.parse(`${toJson}`)]
      const count = this.#countRows(child, from)
      return count === 0 ? [] : { parent, child, from, to, changesChildren: acts === 1n, count }
    })
  }

  /** Counts the rows without NULL in these columns. Returns 0 if one of the names is missing. */
  #countRows(table: string, columns: readonly string[]): number {
    const { driver } = this.#connection
    const all = columnsOf(driver, table)
    if (all.length === 0 || !columns.every((name) => all.includes(name))) return 0
    const conditions = ['1', ...columns.map((name) => `${quotedName(name)} NOTNULL`)]
    const query = `SELECT count(*) FROM ${quotedName(table)} WHERE ${conditions.join(' AND ')}`
    return Number(driver.prepare(query).get()?.[0])
  }
}

/** Returns a name as `lower()` returns it from the schema, which folds only ASCII letters. */
function storedName(sql: string, { start, end }: Token): string {
  const written = sql.slice(start, end).replace(/[A-Z]+/g, (letters) => letters.toLowerCase())
  const [quote = ''] = written
  if (quote === '[') return written.slice(1, -1)
  return /['"`]/.test(quote) ? written.slice(1, -1).replaceAll(quote + quote, quote) : written
}

export const renamedFirstAdvice: string =
  'children follow a renamed table, so create the new table under another name, copy the rows, ' +
  'drop the old table, and only then rename the new one'

function replacementError(table: string, problem: string, wasRenamed = false): SqlError {
  const text = `the replacement of the table ${table} violates a foreign key: it ${problem}`
  const advice =
    'to keep those rows, use a transaction or migration, not a batch or procedure, and begin it ' +
    `with PRAGMA foreign_keys = OFF${wasRenamed ? `; ${renamedFirstAdvice}` : ''}. ` +
    'Otherwise delete them before DROP TABLE'
  return new SqlError('SQLITE_CONSTRAINT_FOREIGNKEY', `${text}. Nothing was changed; ${advice}`)
}
