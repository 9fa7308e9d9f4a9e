/**
 * The rules for pragmas in entries before `revision5`. Their results and the texts of their errors
 * are part of the log, so nothing here may change, not even the way in which it reads a pragma.
 */
import { refusal } from './errors.ts'
import type { PragmaPlan } from './pragma-rules.ts'
import type { Token } from './scanner.ts'

const readingPragmas = [
  ...['table_info', 'table_xinfo', 'table_list', 'index_list', 'index_info', 'index_xinfo'],
  ...['foreign_key_list', 'foreign_key_check', 'integrity_check', 'quick_check'],
]
/** Pragmas that are read without an argument. */
const valuePragmas = [
  ...['user_version', 'application_id', 'foreign_keys', 'defer_foreign_keys', 'journal_mode'],
  ...['page_count', 'page_size', 'freelist_count', 'encoding', 'compile_options'],
]
const writablePragmas = ['user_version', 'application_id', 'defer_foreign_keys']

const foreignKeysOn = /^foreign_keys [=(] (on|1|true|yes)( \))?$/
const walModePattern = /^journal_mode [=(] wal( \))?$/
const foreignKeyPragmas = /^(foreign_key_check|(defer_)?foreign_keys)$/

/** Pragmas whose results are equal on all servers. */
export const schemaPragmas: RegExp =
  /^((table|index)_x?info|(index|foreign_key)_list|user_version|application_id)$/

/** Returns the name of a pragma, and the words after it. */
export function pragmaWords(tokens: readonly Token[]): string[] {
  const isOfMain = tokens[1]?.name === 'main' && tokens[2]?.text === '.'
  return tokens.slice(isOfMain ? 3 : 1).map((token) => token.name)
}

/** Throws the refusal of a pragma that cannot run. */
export function planEarlierPragma(tokens: readonly Token[], isRevision2: boolean): PragmaPlan {
  const words = pragmaWords(tokens)
  const sql = isRevision2 ? replacementOf(words.join(' ')) : null
  if (sql !== null) return { kind: 'replaced', sql }
  const [name = '', argument] = words
  if (readingPragmas.includes(name) || (argument === undefined && valuePragmas.includes(name))) {
    const isEqual = isRevision2 && (schemaPragmas.test(name) || foreignKeyPragmas.test(name))
    return { kind: isEqual ? 'read' : 'local' }
  }
  if (writablePragmas.includes(name)) return { kind: 'write' }
  const foreignKeys = 'foreign keys are always on, except in a migration that turns them off'
  const reason = name === 'foreign_keys' ? foreignKeys : 'it would affect only one connection'
  throw refusal(`PRAGMA ${name}`, reason)
}

function replacementOf(words: string): string | null {
  if (foreignKeysOn.test(words)) return 'SELECT 1 AS foreign_keys WHERE 0'
  if (walModePattern.test(words)) return "SELECT 'wal' AS journal_mode"
  if (words !== 'foreign_key_check') return null
  return 'SELECT * FROM pragma_foreign_key_check ORDER BY 1, 2, 4'
}
