/**
 * Decides what each pragma of https://sqlite.org/pragma.html does in a query, and in an entry under
 * `revision5`. A pragma takes effect when SQLite parses it, so none that changes a connection may
 * reach SQLite. Members compare the results and the refusals, so a change needs a new revision.
 */
import { refusal } from './errors.ts'
import { hasKnownSchema, isOn, type Pragma } from './pragma.ts'
import {
  type FixedSetting,
  fixedSettings,
  isInForce,
  maintenancePragmas,
} from './pragma-settings.ts'

export type PragmaPlan =
  /** The pragma runs as it is. A `local` one reads what can differ between members. */
  | { readonly kind: 'read' | 'local' | 'write' }
  /** This query runs in place of the pragma. */
  | { readonly kind: 'replaced'; readonly sql: string }

/** The pragmas that describe one table or index. They read no rows. */
export const describingPragmas: ReadonlySet<string> = new Set([
  ...['table_info', 'table_xinfo', 'index_list', 'index_info', 'index_xinfo'],
  'foreign_key_list',
])

/** The pragmas that visit all tables, in an order that depends on the platform, with their sort. */
export const unorderedPragmas: ReadonlyMap<string, string> = new Map([
  ['table_list', 'ORDER BY 1, 2'],
  ['foreign_key_check', 'ORDER BY 1, 2, 4'],
])

/** The numbers that the file's header stores for programs. */
export const headerPragmas: ReadonlySet<string> = new Set(['user_version', 'application_id'])

const checkingPragmas = new Set(['integrity_check', 'quick_check'])

/** The pragmas without an argument that describe one member's file or its build of SQLite. */
const memberPragmas = new Set([
  ...['page_count', 'freelist_count', 'schema_version'],
  ...['collation_list', 'compile_options', 'function_list', 'module_list', 'pragma_list'],
])

const hostPathReason = 'it concerns the files of one host'
const otherReasons = new Map([
  ['data_store_directory', hostPathReason],
  ['temp_store_directory', hostPathReason],
  ['data_version', 'it compares connections, and each query can run on a different one'],
  ['default_cache_size', 'each member sets the size of its own cache'],
  ['stats', "it exists only in SQLite's debug builds"],
])

/** Throws the refusal of a pragma that cannot run. */
export function planPragma(pragma: Pragma, isQuery: boolean): PragmaPlan {
  const { schema, name, value } = pragma
  if (!hasKnownSchema(pragma)) refuse(pragma, `there is no attached database ${schema}`)
  if (describingPragmas.has(name)) return { kind: 'read' }
  if (checkingPragmas.has(name)) return { kind: 'local' }
  if (unorderedPragmas.has(name)) {
    if (isQuery || value !== null) return { kind: 'read' }
    const condition = schema === null ? '' : `WHERE schema = '${schema}'`
    return replacedBy(`SELECT * FROM pragma_${name} ${condition} ${unorderedPragmas.get(name)}`)
  }
  if (headerPragmas.has(name) && schema === 'temp' && value !== null) {
    refuse(pragma, 'the temporary database exists only in one connection of each member')
  }
  if (headerPragmas.has(name) || name === 'defer_foreign_keys') {
    return { kind: value === null ? 'read' : 'write' }
  }
  if (!pragma.isWellFormed) refuse(pragma, 'it has a syntax error')
  const setting = fixedSettings.get(name)
  if (setting !== undefined) return planSetting(pragma, setting)
  if (name === 'foreign_keys') return planForeignKeys(pragma)
  // The path of the file differs between members.
  if (name === 'database_list') return replacedBy("SELECT 0 AS seq, 'main' AS name, '' AS file")
  if (memberPragmas.has(name)) {
    return value === null ? { kind: 'local' } : refuse(pragma, 'it can only be read')
  }
  if (maintenancePragmas.has(name)) refuse(pragma, 'each member maintains its own file')
  return refuse(pragma, otherReasons.get(name) ?? 'SQLite has no pragma with this name')
}

function planSetting(pragma: Pragma, setting: FixedSetting): PragmaPlan {
  const { name, value } = pragma
  const { inForce, column = name } = setting
  // All members have the encoding of the file that was created or imported.
  if (value === null && setting.varies) return { kind: name === 'encoding' ? 'read' : 'local' }
  if (value !== null && !isInForce(setting, value)) {
    refuse(pragma, `it would affect only one connection, and all members keep the value ${inForce}`)
  }
  const literal = typeof inForce === 'string' ? `'${inForce}'` : inForce
  const hasRow = value === null || setting.echoes === true
  return replacedBy(`SELECT ${literal} AS ${column}${hasRow ? '' : ' WHERE 0'}`)
}

function planForeignKeys(pragma: Pragma): PragmaPlan {
  if (pragma.value === null) return { kind: 'read' }
  if (isOn(pragma.value)) return replacedBy('SELECT 1 AS foreign_keys WHERE 0')
  return refuse(pragma, 'foreign keys are always on, except in a migration or transaction')
}

function replacedBy(sql: string): PragmaPlan {
  return { kind: 'replaced', sql }
}

function refuse({ name }: Pragma, reason: string): never {
  throw refusal(`PRAGMA ${name}`, reason)
}
