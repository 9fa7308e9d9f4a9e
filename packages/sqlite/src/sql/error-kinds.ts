/**
 * The kinds of errors on which Kontiki's own code decides. An error from the log or the network has
 * only a code and a text, which members of all releases compare. So its kind is restored here.
 */

export type ErrorKind =
  /** A write without foreign keys would leave a row without its parent. */
  | 'brokenKey'
  /** A statement needs an action of a foreign key, but its transaction has turned the keys off. */
  | 'lostCascade'
  /** SQLite itself has enforced a foreign key. */
  | 'enforcedKey'
  /** A server lacks a command or a request, or the log has not activated it yet. */
  | 'unknownRequest'
  /** A result exceeds the limit for the log and the network. */
  | 'remoteLimit'
  /** A result exceeds the larger limit of a member's own copy. */
  | 'memberLimit'
  /** A refused statement that sqlite3's `.dump` writes. */
  | 'statementOfDump'
  | 'refusedVacuum'
  | 'skippedEntry'
  | 'missingTable'

const storedErrors: readonly (readonly [code: string, text: RegExp, kind: ErrorKind])[] = [
  ['SQLITE_CONSTRAINT_FOREIGNKEY', / breaks a foreign key of /, 'brokenKey'],
  ['SQLITE_CONSTRAINT_FOREIGNKEY', /^FOREIGN KEY/, 'enforcedKey'],
  ['SQLITE_ERROR', /^no such table/, 'missingTable'],
  ['BAD_INPUT', /^the request is not one for this database$/, 'unknownRequest'],
  ['TOO_LARGE', /^the result has more than 1048576 bytes/, 'remoteLimit'],
  ['TOO_LARGE', /^the result has more than /, 'memberLimit'],
  ['REFUSED', /^(PRAGMA writable_schema|ANALYZE) is refused/, 'statementOfDump'],
  ['REFUSED', /^VACUUM is refused/, 'refusedVacuum'],
  ['TOO_MUCH_WORK', /^the setting skipEntry /, 'skippedEntry'],
]

export function kindOfStoredError(code: string, message: string): ErrorKind | null {
  return storedErrors.find(([known, text]) => code === known && text.test(message))?.[2] ?? null
}
