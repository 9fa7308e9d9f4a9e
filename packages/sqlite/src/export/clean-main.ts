/**
 * The program behind `cleanCopy`. It reads the path of the copy from its input. After a failure, it
 * prints the code and the message as JSON.
 */
import { writeFileSync } from 'node:fs'
import { text } from 'node:stream/consumers'
import { type Driver, openDriver, quotedName } from '../engine/driver.ts'
import { requotedDefinitions } from '../engine/foreign-definitions.ts'
import { optimizeFullTextIndexes } from '../engine/full-text.ts'
import { codeOf } from '../sql/errors.ts'

export interface CleanFailure {
  readonly code: string | undefined
  readonly message: string
}

const internalTablesQuery = `SELECT name FROM sqlite_schema
  WHERE type = 'table' AND name GLOB '_kontiki_*'`

function clean(file: Driver): void {
  // The copy is deleted after any failure, so it needs no syncs.
  file.exec(`PRAGMA locking_mode = EXCLUSIVE; PRAGMA synchronous = OFF;
    PRAGMA journal_mode = DELETE; PRAGMA foreign_keys = OFF`)
  for (const name of file.prepare(internalTablesQuery).all().flat()) {
    // Without this record, a program would run its migrations again after an import.
    if (name === '_kontiki_migrations' && file.prepare(`SELECT 1 FROM ${name}`).get()) continue
    file.exec(`DROP TABLE ${quotedName(name)}`)
  }
  optimizeFullTextIndexes(file)
  requoteStrings(file)
}

function requoteStrings(file: Driver): void {
  const definitions = requotedDefinitions(file)
  if (definitions.size === 0) return
  file.allowSchemaWrites()
  file.exec('PRAGMA writable_schema = ON')
  const update = file.prepare('UPDATE sqlite_schema SET sql = ? WHERE name = ? AND rootpage > 0')
  for (const [name, sql] of definitions) update.run(sql, name)
  file.exec('PRAGMA writable_schema = RESET')
}

/** Unlike a plain VACUUM, this keeps all rowids. */
function writeCompactFile(file: Driver, path: string): void {
  writeFileSync(path, '', { mode: 0o600 })
  // The new file inherits this setting. Without it, a page that is split keeps its old cells.
  file.exec('PRAGMA secure_delete = ON')
  file.prepare('VACUUM INTO ?').run(path)
}

const [compactPath = ''] = process.argv.slice(2)
const copy = await text(process.stdin)
// The command has ended before it had a copy.
if (copy === '') process.exit(0)
try {
  const file = openDriver(copy)
  clean(file)
  if (compactPath !== '') writeCompactFile(file, compactPath)
  file.close()
} catch (error) {
  const { code, message } = error as NodeJS.ErrnoException
  const failure: CleanFailure = { code: codeOf(error) ?? code, message }
  process.stdout.write(JSON.stringify(failure))
}
