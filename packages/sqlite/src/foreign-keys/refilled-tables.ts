/**
 * Finds a dropped parent that gets new values instead of a copy of its rows, by the text of the
 * statements. The finding counts only while a member runs release 0.10.0: until `revision6` is
 * active, no entry checks the rows.
 */
import { outlineOf } from '../sql/outline.ts'
import { firstWordOf } from '../sql/sql-text.ts'
import { tablesIn } from '../sql/table-names.ts'
import { changesChildren, type ForeignKey } from './schema.ts'
import { comparableName } from './statement-text.ts'

type HasChildRows = (key: ForeignKey) => Promise<boolean>

export class RefilledTables {
  /** The parents that were dropped without a cascade, and have not been refilled from a copy. */
  readonly #dropped = new Map<string, 'empty' | 'refilled'>()
  /** The keys whose dropped parent has got new values, while its old child rows still exist. */
  readonly #keys = new Set<ForeignKey>()
  #hasMovedChildren = false

  get hasDrops(): boolean {
    return this.#dropped.size > 0
  }

  get hasOldChildren(): boolean {
    return this.#keys.size > 0
  }

  noteDrop(table: string): void {
    this.#dropped.set(table, 'empty')
  }

  /** A table that is renamed to a dropped one counts as its copy. */
  noteAlter(sql: string): void {
    this.#dropped.delete(namedTables(sql)[1] ?? '')
  }

  /** Follows a statement that changes rows. New values in a dropped table are no rebuild. */
  async noteChange(sql: string, keys: readonly ForeignKey[], hasRows: HasChildRows): Promise<void> {
    const table = namedTables(sql).find((name) => this.#dropped.has(name))
    if (table === undefined || /^(delete|update)$/.test(firstWordOf(sql))) return
    const isOfTable = ({ parent }: ForeignKey): boolean => comparableName(parent) === table
    if (tablesOfCopy(sql).length > 0) {
      this.#dropped.delete(table)
      for (const key of [...this.#keys].filter(isOfTable)) this.#keys.delete(key)
    } else if (this.#dropped.get(table) === 'empty') {
      this.#dropped.set(table, 'refilled')
      for (const key of keys.filter(isOfTable)) {
        if (changesChildren(key.onDelete) && (await hasRows(key))) this.#keys.add(key)
      }
    }
  }

  /** The old child rows of a refilled table may be deleted, but not kept under another name. */
  async followOldChildren(sql: string, lastVerb: string, hasRows: HasChildRows): Promise<void> {
    if (/^(drop|delete)$/.test(lastVerb)) await this.#forgetEmptiedChildren(hasRows)
    const kept = firstWordOf(sql) === 'alter' ? namedTables(sql) : tablesOfCopy(sql)
    for (const { child } of this.#keys)
      this.#hasMovedChildren ||= kept.includes(comparableName(child))
  }

  /** Whether a commit would give old child rows to new values. */
  async hasAdoptions(hasRows: HasChildRows): Promise<boolean> {
    await this.#forgetEmptiedChildren(hasRows)
    return this.#hasMovedChildren || this.hasOldChildren
  }

  async #forgetEmptiedChildren(hasRows: HasChildRows): Promise<void> {
    for (const key of this.#keys) if (!(await hasRows(key))) this.#keys.delete(key)
  }
}

function namedTables(sql: string): string[] {
  return tablesIn(outlineOf(sql)).map(comparableName)
}

/** Returns the target and then the sources of a statement that copies rows; otherwise nothing. */
function tablesOfCopy(sql: string): string[] {
  if (!/^(insert|replace|create|with)$/.test(firstWordOf(sql)) || !/\bfrom\b/i.test(sql)) return []
  const isCopy = outlineOf(sql).some(({ text, depth }) => text === 'from' && depth === 0)
  return isCopy ? namedTables(sql) : []
}
