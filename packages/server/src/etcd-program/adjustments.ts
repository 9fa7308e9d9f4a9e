/** Adjusts flag values that etcd accepts but this program cannot honour, with a warning each. */
import { parseDuration, parseSize, parseWholeNumber } from 'kontiki/internal/base/quantities.js'
import { rangesMax, transactionPartsMax } from 'kontiki/internal/store/machine/index.js'
import { bcryptCosts } from '../etcd/index.ts'
import type { GeneralFlag } from './flag-table.ts'

type Flags = ReadonlyMap<string, string>

/** Returns the value to use instead and the warning, or false if the value needs no change. */
type AdjustmentRule = (
  text: string,
  flags: Flags,
) => readonly [value: string, effect: string] | false

/** The highest request limit. A larger request would not fit into a message between servers. */
const largestRequestBytes = 15 * 1024 * 1024

/** The longest interval in days. A Node.js timer of more than about 24.8 days fires at once. */
const intervalDaysMax = 24

/** etcd's highest bcrypt cost, and the default that etcd uses if a cost is out of range. */
const etcdBcryptCosts = { max: 31, usual: 10 } as const

const rules: Readonly<Partial<Record<GeneralFlag, AdjustmentRule>>> = {
  'max-request-bytes': (text) => {
    const isLarge = (parseSize(text) ?? 0) > largestRequestBytes
    return (
      isLarge && [`${largestRequestBytes}`, `requests have at most ${largestRequestBytes} bytes`]
    )
  },
  'max-txn-ops': (text) => {
    const limits = `${transactionPartsMax} conditions and operations, and ${rangesMax} ranges`
    return (
      (parseWholeNumber(text) ?? 0) > rangesMax && [text, `a transaction has at most ${limits}`]
    )
  },
  'quota-backend-bytes': (text) => {
    const effect = 'there is no quota, but all data must fit into the memory'
    return /^-\d+$/.test(text) && [`${Number.MAX_SAFE_INTEGER}`, effect]
  },
  'bcrypt-cost': (text) => {
    const cost = parseWholeNumber(text) ?? bcryptCosts.min
    const isInvalid = cost < bcryptCosts.min || cost > etcdBcryptCosts.max
    const used = isInvalid ? etcdBcryptCosts.usual : Math.min(cost, bcryptCosts.max)
    return used !== cost && [`${used}`, `new passwords have the cost ${used}`]
  },
  // In the mode `revision`, etcd reads the nanoseconds of a duration as a number of revisions.
  'auto-compaction-retention': (text, flags) => {
    const ms = parseWholeNumber(text) === null ? (parseDuration(text, Number.NaN) ?? 0) : 0
    if (ms === 0 || flags.get('auto-compaction-mode') !== 'revision') return false
    const count = Math.min(Math.ceil(ms * 1e6), Number.MAX_SAFE_INTEGER)
    return [`${count}`, `as in etcd, the mode revision keeps ${count} revisions and not a time`]
  },
  'log-format': (text) => !/^(json|console|text|)$/.test(text) && ['console', 'the log is text'],
  'wal-dir': (text) =>
    text !== '' && [text, "only an import reads it; Kontiki's log is in --data-dir"],
  'watch-progress-notify-interval': (text) => {
    const isLong = (parseDuration(text, Number.NaN) ?? 0) > intervalDaysMax * 86_400_000
    return isLong && [`${intervalDaysMax}d`, `the interval is ${intervalDaysMax} days`]
  },
}

/** Returns the flags with the values that are used, and a warning for each difference. */
export function adjustFlags(given: Flags): { readonly flags: Flags; readonly warnings: string[] } {
  const flags = new Map(given)
  const warnings: string[] = []
  for (const [name, rule] of Object.entries(rules)) {
    const adjusted = given.has(name) && rule(given.get(name) ?? '', given)
    if (adjusted === false) continue
    flags.set(name, adjusted[0])
    warnings.push(`--${name} ${given.get(name)}: ${adjusted[1]}`)
  }
  return { flags, warnings }
}
