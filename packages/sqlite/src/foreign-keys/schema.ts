/** The foreign keys of a database, and the SQL that examines their rows. */
import { allRows, type Run } from '../engine/all-rows.ts'
import { quotedName } from '../engine/driver.ts'
import { outlineOf } from '../sql/outline.ts'
import { tablesIn } from '../sql/table-names.ts'
import { assignedNames, comparableName, replacesRows, tablesOfDeletes } from './statement-text.ts'

export interface ForeignKey {
  readonly child: string
  readonly parent: string
  readonly onDelete: string
  readonly onUpdate: string
  /** Whether the child's definition has the word DEFERRED. SQLite does not list that for a key. */
  readonly mayBeDeferred: boolean
  readonly columns: { readonly from: string; readonly to: string; readonly isGenerated: boolean }[]
}

export interface KeySchema {
  readonly keys: readonly ForeignKey[]
  /** The triggers, and the definitions of tables that may have ON CONFLICT REPLACE. */
  readonly definitions: readonly { readonly table: string; readonly sql: string }[]
}

/** A way in which a statement may take their parent from the rows of a foreign key. */
export interface Threat {
  readonly key: ForeignKey
  /** `replace` is a deletion after which the statement can give the parent's key to another row. */
  readonly kind: 'delete' | 'replace' | 'update'
  /** What SQLite does about it if foreign keys are on, such as CASCADE. */
  readonly action: string
}

const keysQuery = `SELECT child.name, key."table", key.on_delete, key.on_update,
    key.seq, key."from",
    coalesce(key."to", (SELECT name FROM pragma_table_info(key."table") WHERE pk = key.seq + 1)),
    child.sql LIKE '%initially%deferred%',
    EXISTS (SELECT 1 FROM pragma_table_xinfo(key."table")
      WHERE name = key."to" COLLATE NOCASE AND hidden > 1)
  FROM sqlite_schema child, pragma_foreign_key_list(child.name) key
  WHERE child.type = 'table' ORDER BY child.name, key.id, key.seq`

const definitionsQuery = `SELECT tbl_name, sql FROM sqlite_schema
  WHERE type = 'trigger' OR type = 'table' AND instr(lower(sql), 'replace') ORDER BY 1, 2`

export async function readKeySchema(run: Run): Promise<KeySchema> {
  const keys: ForeignKey[] = []
  for (const row of await allRows(keysQuery, run)) {
    const [child = '', parent = '', onDelete = '', onUpdate = '', position, from = '', to = ''] =
      row.map(String)
    const [mayBeDeferred = false, isGenerated = false] = row.slice(-2).map(Boolean)
    if (position === '0')
      keys.push({ child, parent, onDelete, onUpdate, mayBeDeferred, columns: [] })
    keys.at(-1)?.columns.push({ from, to, isGenerated })
  }
  const rows = await allRows(definitionsQuery, run)
  const definitions = rows.map(([name, sql]) => ({ table: comparableName(name), sql: String(sql) }))
  return { keys, definitions }
}

/** Whether an action of a foreign key deletes or changes child rows. */
export function changesChildren(action: string): boolean {
  return action !== 'NO ACTION' && action !== 'RESTRICT'
}

/** Finds the threats of statements and their triggers. It may find too many, but misses none. */
export function findThreats(schema: KeySchema, statements: readonly string[]): Threat[] {
  const texts = new Set(statements)
  const tables = new Set<string>()
  const assigned = new Set<string>()
  const deleted = new Set<string>()
  for (const sql of texts) {
    const tokens = outlineOf(sql)
    for (const name of tablesOfDeletes(tokens)) deleted.add(name)
    for (const name of assignedNames(tokens)) assigned.add(name)
    for (const name of tablesIn(tokens)) tables.add(comparableName(name))
    for (const one of schema.definitions) if (tables.has(one.table)) texts.add(one.sql)
  }
  const hasReplace = [...texts].some(replacesRows)
  const threats: Threat[] = []
  for (const key of schema.keys.filter(({ parent }) => tables.has(comparableName(parent)))) {
    const names = ['rowid', '_rowid_', 'oid', ...key.columns.map(({ to }) => comparableName(to))]
    // The update of any column can change a generated one.
    const mayFollow = assigned.size > 0 && key.columns.some(({ isGenerated }) => isGenerated)
    if (mayFollow || names.some((name) => assigned.has(name)))
      threats.push({ key, kind: 'update', action: key.onUpdate })
    const deletes = deleted.has(comparableName(key.parent))
    const replaces = hasReplace || (deletes && texts.size > 1)
    if (replaces || deletes)
      threats.push({ key, kind: replaces ? 'replace' : 'delete', action: key.onDelete })
  }
  return threats
}

/** Returns the FROM and WHERE clauses for the rows that refer to a parent. */
export function childRows({ child, columns }: ForeignKey): string {
  const conditions = columns.map(({ from }) => `child.${quotedName(from)} NOTNULL`)
  return `FROM ${quotedName(child)} child WHERE ${conditions.join(' AND ')}`
}

export function orphansQuery(key: ForeignKey): string {
  const parents = `SELECT 1 FROM ${quotedName(key.parent)} parent WHERE ${isChildOf('parent', key)}`
  return `SELECT count(*) ${childRows(key)} AND NOT EXISTS (${parents})`
}

/** Returns the event and condition of a trigger for a row that gets the children of another. */
export function adoptionEvent({ key, kind }: Threat): string {
  const parent = quotedName(key.parent)
  const hasChildren = `EXISTS (SELECT 1 ${childRows(key)} AND ${isChildOf('new', key)})`
  if (kind !== 'update') return `AFTER INSERT ON ${parent} WHEN ${hasChildren}`
  const changes = key.columns.map(({ to }) => `new.${quotedName(to)} IS NOT old.${quotedName(to)}`)
  return `AFTER UPDATE ON ${parent} WHEN (${changes.join(' OR ')}) AND ${hasChildren}`
}

function isChildOf(parent: string, { columns }: ForeignKey): string {
  const pairs = columns.map(
    ({ from, to }) => `${parent}.${quotedName(to)} = child.${quotedName(from)}`,
  )
  return pairs.join(' AND ')
}
