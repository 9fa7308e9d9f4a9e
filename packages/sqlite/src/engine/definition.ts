/** What a program defines of its database: the migrations and the procedures. */
import { checkCount, OptionError } from 'kontiki/internal/base/options.js'
import type { DriverName } from './driver.ts'
import type { Procedures } from './procedures.ts'
import { isPlainObject } from './values.ts'

/** The schema and the procedures of a database. */
export interface DatabaseDefinition {
  /**
   * Scripts of SQL. Each runs once for the cluster, in one transaction and in this order, before
   * the first statement of this program. Add new ones at the end, and never change one.
   */
  readonly migrations?: readonly string[] | undefined
  /** Procedures by name and version. Never remove or change a version: the log may contain it. */
  readonly procedures?: Procedures | undefined
  /** The log index of a write that never finishes, to fail it instead. Set it on all servers. */
  readonly skipEntry?: number | undefined
  /**
   * The binding of SQLite. Default: `node:sqlite` on Node.js 24.12 and later, otherwise
   * `better-sqlite3`. Set it so that an upgrade of Node.js does not change the driver.
   */
  readonly driver?: DriverName | undefined
  /**
   * How long a write or a transaction may run in its trial before it fails with `TOO_MUCH_WORK`.
   * Default: 30,000.
   */
  readonly trialTimeoutMs?: number | undefined
  /**
   * How much memory a query may take on this member before it fails with `TOO_MUCH_WORK`. Writes
   * have no such limit. Default: 384 MiB.
   */
  readonly queryMemoryBytesMax?: number | undefined
}

export const definitionNames = [
  'migrations',
  'procedures',
  'skipEntry',
  'driver',
  'trialTimeoutMs',
  'queryMemoryBytesMax',
] as const

export function checkDefinition(definition: DatabaseDefinition): void {
  const { migrations, procedures, skipEntry, driver, trialTimeoutMs, queryMemoryBytesMax } =
    definition
  if (queryMemoryBytesMax !== undefined) checkCount('queryMemoryBytesMax', queryMemoryBytesMax)
  if (trialTimeoutMs !== undefined) checkCount('trialTimeoutMs', trialTimeoutMs)
  if (driver !== undefined && driver !== 'node:sqlite' && driver !== 'better-sqlite3') {
    throw new OptionError('driver', "must be 'node:sqlite' or 'better-sqlite3'")
  }
  if (skipEntry !== undefined) checkCount('skipEntry', skipEntry)
  const isScripts = Array.isArray(migrations) && migrations.every((one) => typeof one === 'string')
  if (migrations !== undefined && !isScripts) {
    throw new OptionError('migrations', 'must be an array of strings')
  }
  const isVersion = ([version, run]: [string, unknown]): boolean =>
    /^[1-9]\d{0,8}$/.test(version) && typeof run === 'function'
  const hasVersions = (one: unknown): boolean =>
    isPlainObject(one) && Object.entries(one).every(isVersion)
  if (procedures === undefined) return
  if (!isPlainObject(procedures) || !Object.values(procedures).every(hasVersions)) {
    throw new OptionError('procedures', 'must be like { transfer: { 1: (tx, …) => … } }')
  }
}
