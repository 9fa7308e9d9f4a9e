/** Reads the script of a migration. It is one transaction, and checks foreign keys at its end. */
import { parseForeignKeys, withSingleEquals } from './pragma.ts'
import { firstWordOf, statementsOf, tokensOf } from './sql-text.ts'

export interface MigrationScript {
  readonly statements: readonly string[]
  /** The statements as they run. `SELECT 1` keeps the position of each that is skipped. */
  readonly steps: readonly string[]
  readonly hasKeysOff: boolean
  /** The positions of the statements after which no row may lack its parent. */
  readonly checkedAfter: ReadonlySet<number>
}

const skippedPattern = /^(begin|commit|end|pragma foreign_keys|pragma foreign_key_check)( |$)/

/** The only spellings of OFF before `revision5`. Entries of that time must keep their results. */
const earlierOffPattern = /^pragma foreign_keys [=(] (off|0|false|no)( |$)/

interface Revisions {
  readonly isRevision5: boolean
  readonly isRevision6: boolean
}

export function readMigration(script: string, rules: Revisions): MigrationScript {
  const statements = statementsOf(script)
  const isKnown = (sql: string): boolean =>
    rules.isRevision6 || (rules.isRevision5 && withSingleEquals(sql) === sql)
  const turnsKeysOff = (sql: string): boolean =>
    earlierOffPattern.test(firstWordsOf(sql)) || (isKnown(sql) && parseForeignKeys(sql) === 'off')
  const isSkipped = (sql: string): boolean =>
    skippedPattern.test(firstWordsOf(sql)) || turnsKeysOff(sql)
  return {
    statements,
    steps: statements.map((sql) => (isSkipped(sql) ? 'SELECT 1' : sql)),
    hasKeysOff: statements.some(turnsKeysOff),
    checkedAfter: new Set(rules.isRevision6 ? findDeletesAfterOn(statements) : []),
  }
}

/**
 * Returns the end of each series of deletions after the script's own ON. The keys stay off, so the
 * next statement could give the children to a new parent, where the script expects a cascade.
 */
function findDeletesAfterOn(statements: readonly string[]): number[] {
  const isDelete = (sql = ''): boolean => firstWordOf(sql) === 'delete'
  let isOn = false
  return statements.flatMap((sql, at) => {
    isOn = (parseForeignKeys(sql) ?? (isOn ? 'on' : 'off')) === 'on'
    return isOn && isDelete(sql) && !isDelete(statements[at + 1]) ? at : []
  })
}

/** Whether a statement can delete a parent and give its key to another row, unseen at the end. */
export function mayDeleteRows(sql: string): boolean {
  return (
    /^(delete|replace|with)$/.test(firstWordOf(sql)) || /\b(or|conflict)\s+replace\b/i.test(sql)
  )
}

/** Returns the first words of a statement, in lower case and without quotes. */
function firstWordsOf(sql: string): string {
  return tokensOf(sql, 4)
    .map(({ name }) => name)
    .join(' ')
}
