/** Compares a run with an earlier one: the results, and the latencies that both runs have. */
import { columns, figure } from './table.mjs'

export function compare(before, now) {
  const rows = []
  for (const row of now) {
    const old = before.find((other) => other.key === row.key)
    rows.push(compared(row.key, old?.value, row.value, row.unit))
    for (const name of ['p50', 'p99']) {
      const times = [old?.[`${name}Ms`], row[`${name}Ms`]]
      // Some results are such a percentile themselves.
      if (row.unit === 'ms' && row.value === times[1]) continue
      if (times.every(Number.isFinite)) rows.push(compared(`${row.key} ${name}`, ...times, 'ms'))
    }
  }
  const gone = before.filter(({ key }) => !now.some((other) => other.key === key))
  for (const { key, value, unit } of gone) rows.push([key, figure(value), '-', unit, 'not run'])
  return `\n${columns(['compared', 'before', 'now', 'unit', 'change'], rows)}`
}

function compared(key, old, value, unit) {
  const withoutRatio = old === 0 ? '' : 'new'
  const change = old > 0 ? changeOf(value / old, unit) : withoutRatio
  return [key, figure(old), figure(value), unit, change]
}

/** Formats a change. Lower is better for times and memory, higher for rates. Counts are neither. */
function changeOf(ratio, unit = '') {
  const percent = `${((ratio - 1) * 100).toFixed(1)} %`
  const isRate = unit.endsWith('/s') || unit.endsWith('/CPU s')
  const isCost = /^(us|ms|CPU ms|MiB|bytes)(\/|$)/.test(unit)
  if (!(isRate || isCost) || ratio === 1) return percent
  return `${percent} ${ratio > 1 === isRate ? 'better' : 'worse'}`
}
