/**
 * The pragmas that are settings of a connection or a file, with the value that members have. The
 * values decide the results of log entries, so a change needs a new revision.
 */
import { isOn } from './pragma.ts'

export interface FixedSetting {
  readonly inForce: number | string
  /** Other spellings of that value. A switch has none, and takes all that SQLite takes. */
  readonly aliases?: readonly string[]
  /** Whether the setting affects only speed or storage, and never a result. */
  readonly isTuning?: boolean
  /** Whether SQLite returns the value after it was set. */
  readonly echoes?: boolean
  /** Whether an imported file or a build can have a different value, so SQLite must read it. */
  readonly varies?: boolean
  /** The name of the result's column, if it is not that of the pragma. */
  readonly column?: string
}

const off: FixedSetting = { inForce: 0 }
const on: FixedSetting = { inForce: 1 }

function tuning(inForce: number | string, more: Partial<FixedSetting> = {}): FixedSetting {
  return { inForce, aliases: [], isTuning: true, ...more }
}

export const fixedSettings: ReadonlyMap<string, FixedSetting> = new Map(
  Object.entries({
    automatic_index: on,
    case_sensitive_like: off,
    cell_size_check: off,
    count_changes: off,
    empty_result_callbacks: off,
    encoding: { inForce: 'utf-8', aliases: ['utf8'], varies: true },
    full_column_names: off,
    hard_heap_limit: { inForce: 0, aliases: [], echoes: true },
    ignore_check_constraints: off,
    legacy_alter_table: off,
    legacy_file_format: off,
    max_page_count: { inForce: 4_294_967_294, aliases: [], echoes: true, varies: true },
    parser_trace: off,
    query_only: off,
    recursive_triggers: off,
    reverse_unordered_selects: off,
    secure_delete: { inForce: 0, aliases: ['off', 'no', 'false'], echoes: true },
    short_column_names: on,
    trusted_schema: on,
    vdbe_addoptrace: off,
    vdbe_debug: off,
    vdbe_listing: off,
    vdbe_trace: off,
    writable_schema: { inForce: 0, aliases: ['off', 'no', 'false'] },

    analysis_limit: tuning(0, { echoes: true }),
    auto_vacuum: tuning(0, { aliases: ['none'], varies: true }),
    busy_timeout: tuning(5000, { echoes: true, column: 'timeout' }),
    cache_size: tuning(-16_000),
    cache_spill: { ...on, isTuning: true },
    checkpoint_fullfsync: { ...off, isTuning: true },
    fullfsync: { ...on, isTuning: true },
    journal_mode: tuning('wal', { echoes: true }),
    journal_size_limit: tuning(16 * 1024 * 1024, { echoes: true }),
    locking_mode: tuning('normal', { echoes: true }),
    mmap_size: tuning(0, { echoes: true }),
    page_size: tuning(4096, { varies: true }),
    read_uncommitted: { ...off, isTuning: true },
    soft_heap_limit: tuning(0, { echoes: true }),
    synchronous: tuning(1, { aliases: ['normal', 'on', 'yes', 'true'] }),
    temp_store: tuning(2, { aliases: ['memory'] }),
    threads: tuning(0, { echoes: true }),
    wal_autocheckpoint: tuning(0, { echoes: true }),
  }),
)

/** The pragmas that maintain one file or connection. Each member maintains its own. */
export const maintenancePragmas: ReadonlySet<string> = new Set([
  'incremental_vacuum',
  'optimize',
  'shrink_memory',
  'wal_checkpoint',
])

export function isInForce({ inForce, aliases }: FixedSetting, value: string): boolean {
  if (aliases === undefined) return Number(isOn(value)) === inForce
  return value === String(inForce) || aliases.includes(value)
}
