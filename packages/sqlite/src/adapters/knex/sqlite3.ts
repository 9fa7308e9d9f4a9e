/** The details of the driver sqlite3 on which programs that use Knex depend. */
import { kindOf, SqlError } from '../../sql/errors.ts'

/**
 * Matches a search of the schema with a pattern in double quotes, as knex-schema-inspector and
 * Directus write it. sqlite3 accepts such a string, and `sqlite_master` has no column of that name.
 */
const searchesSchema = /^(select `\w+` from `sqlite_master` where \w+ like )"(%[^'"]*)"$/i

export function withSingleQuotedPattern(sql: string): string {
  return sql.replace(searchesSchema, "$1'$2'")
}

/** Begins the message of an error from SQLite with its primary result code, as sqlite3 does. */
export function withCodeInMessage(error: unknown): unknown {
  if (!(error instanceof SqlError)) return error
  const [code] = /^SQLITE_[A-Z]+/.exec(error.code) ?? []
  // Kontiki reports a missed cascade with SQLite's code, but in its own words.
  const isOwn = error.code.endsWith('FOREIGNKEY') && kindOf(error) !== 'enforcedKey'
  if (code !== undefined && !isOwn) error.message = `${code}: ${error.message}`
  return error
}
