/**
 * Finds new definitions that the engine would refuse when a write uses them. The client checks them
 * before it proposes, so that no log entry changes its result. It checks only the schema at the end
 * of a call, because a later migration may drop what an earlier one creates.
 */
import { realpathSync, statSync } from 'node:fs'
import type { Deadline } from 'kontiki/internal/api/calls/index.js'
import { warnOnce } from 'kontiki/internal/api/settings/index.js'
import { printable } from 'kontiki/internal/base/printable.js'
import { allRows, type Run } from '../engine/all-rows.ts'
import { openDriver } from '../engine/driver.ts'
import { requireExportable } from '../engine/foreign-definitions.ts'
import { decodeResponse, encode, type PackedTable } from '../engine/values.ts'
import { refusal, SqlError } from '../sql/errors.ts'
import { statementsOf } from '../sql/sql-text.ts'
import { type Schema, schemaAfter } from './definitions.ts'
import { type Fault, findFaults } from './faults.ts'
import { checkLineEnds } from './hidden-sql.ts'
import type { Route } from './route.ts'

/** Reads the schema's SQL, truncated so that each row fits into one result. */
const schemaQuery = 'SELECT substr(sql, 1, 250000) FROM sqlite_schema WHERE sql NOT NULL'

const needsCheckPattern =
  /\b(trigger|view|_?rowid_?|oid)\b|(date|time|julianday|unixepoch|timediff)\W?\s*[(/-]/i

/** Whether a statement can create a definition that needs the check. */
export function needsSchemaCheck(sql: string): boolean {
  // The first test avoids searching the whole text of a bulk insert.
  if (!/^\s*(create|alter|;|--|\/\*)/i.test(sql) || !needsCheckPattern.test(sql)) return false
  return /^(create|alter)\b/i.test(statementsOf(sql)[0] ?? '')
}

/** Whether the statements create only objects that exist. This parses few of the definitions. */
export async function createsNothing(all: string[], route: Route, end: Deadline): Promise<boolean> {
  const checked = all.filter(needsSchemaCheck)
  if (all.some((sql) => /\b(drop|alter)\b/i.test(sql))) return false
  const named = await currentSchema(route, end, checked.join().slice(0, 100_000))
  return schemaAfter(checked, named).size === named.size
}

/** Returns the schema that the database has; with `text`, only the objects that it names. */
export function currentSchema(route: Route, deadline: Deadline, text = ''): Promise<Schema> {
  // A query with `instr` always needs a helper process, whose start a first migration would await.
  const [condition, params] = text === '' ? ['', []] : [' AND instr(?, name)', [text]]
  return allRows(schemaQuery + condition, async (sql) => {
    const { settings } = deadline
    const query = encode([sql, params, false, Math.min(settings.timeoutMs, 2 ** 31)])
    return decodeResponse(await route.query(query, settings)) as PackedTable
  }).then(schemaOf)
}

export async function readSchema(run: Run): Promise<Schema> {
  return schemaOf(await allRows(schemaQuery, run))
}

function schemaOf(rows: PackedTable[1]): Schema {
  return schemaAfter(rows.flat().map(String), null)
}

/** Checks the schema that the pending migrations would leave. `done` counts the applied ones. */
export async function checkMigrations(
  migrations: readonly string[],
  done: number,
  read: () => Promise<Schema>,
): Promise<void> {
  for (const [i, script] of migrations.entries()) {
    if (i >= done) checkLineEnds(`migration ${i + 1}`, script, migrations.slice(i + 1))
  }
  if (!migrations.slice(done).some((script) => needsCheckPattern.test(script))) return
  const steps = migrations.slice(done).flatMap((script, i) => {
    return statementsOf(script).map((sql, position) => ({ sql, position, number: done + i + 1 }))
  })
  const statements = steps.map(({ sql }) => sql)
  const before = await read()
  try {
    checkSchema(before, schemaAfter(statements, before))
  } catch (error) {
    const { code, message, statement } = error as SqlError
    const step = steps[statement ?? statements.findLastIndex(needsSchemaCheck)] ?? steps.at(-1)
    throw new SqlError(code, `migration ${step?.number}: ${message}`, step?.position)
  }
}

/**
 * Returns a file's schema; empty without a driver, or if unreadable (the import reports that).
 * Throws for a definition with which the database could not be exported again.
 */
export function schemaOfFile(path: string): Schema {
  try {
    if (!statSync(path).isFile()) return new Map()
    const file = openDriver(realpathSync(path))
    try {
      requireExportable(file)
      return schemaOf(file.prepare(schemaQuery).all())
    } finally {
      file.close()
    }
  } catch (error) {
    if (error instanceof SqlError) throw error
    return new Map()
  }
}

/** Throws for a new definition that cannot work, and warns of one that works only in some uses. */
export function checkSchema(before: Schema, after: Schema): void {
  // Ignore existing faults, because rebuilding a table creates its definitions again.
  const known = new Set(findFaults(before).map(describe))
  const added = findFaults(after).filter((fault) => !known.has(describe(fault)))
  const fatal = added.find(({ failsIn }) => failsIn === undefined)
  if (fatal) throw new SqlError('REFUSED', describe(fatal), fatal.definition.position)
  for (const fault of added) warnOnce('KONTIKI_RESTRICTED_DEFINITION', printable(describe(fault)))
}

function describe({ definition: { type, name }, what, reason, failsIn }: Fault): string {
  const subject = `${what} in the ${type} ${name}`
  if (failsIn === undefined) return refusal(subject, reason).message
  return `${subject} will be refused in ${failsIn}: ${reason}`
}
