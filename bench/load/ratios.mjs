/** The ratio of our results to those of another system, by operations in flight. */
import { columns, figure } from './table.mjs'

/** Our benchmark, and the one to compare it with. */
const pairs = [
  ['propose', 'hashicorp'],
  ['sqlite insert, follower', 'postgres insert'],
  ['sqlite insert, leader', 'postgres insert'],
  ['sqlite transaction, follower', 'postgres transaction'],
  ['sqlite transaction, leader', 'postgres transaction'],
  ['sqlite stale read', 'sqlite alone read'],
  ['failover etcd, SIGKILL', 'failover store, SIGKILL'],
  ['failover etcd, SIGKILL', 'failover kontiki-etcd, SIGKILL'],
]

/** Returns the table of ratios, or '' if the results contain no such pair. */
export function ratios(figures) {
  const rows = []
  for (const [ours, theirs] of pairs) {
    for (const mine of figures.filter(({ what }) => what === ours)) {
      const other = figures.find(
        ({ what, inFlight }) => what === theirs && inFlight === mine.inFlight,
      )
      if (other === undefined || !(other.value > 0)) continue
      const ratio = figure(mine.value / other.value)
      rows.push([`${ours} / ${theirs}`, String(mine.inFlight ?? ''), ratio])
    }
  }
  return rows.length === 0 ? '' : `\n${columns(['ratio', 'in flight', 'median'], rows)}`
}
