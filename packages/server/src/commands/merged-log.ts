/**
 * Assembles one log from the intact entries of damaged logs. An index and a term identify an entry
 * and all entries before it (§3.5). The merge starts at the most up-to-date entry (§3.6.1), and
 * works backwards from there.
 */
import type { Entry, LogIndex, Term } from 'kontiki/internal/consensus/raft/index.js'
import type { SalvagedEntry, SalvagedLog } from 'kontiki/internal/consensus/storage/index.js'

type Range = [from: LogIndex, through: LogIndex]

interface EntryCopy extends SalvagedEntry {
  readonly path: string
}

export interface MergedLog {
  /** The entries after the snapshot, up to the first lost one. */
  readonly entries: readonly Entry[]
  /** The directory that each range of `entries` comes from. */
  readonly sources: readonly { readonly path: string; readonly range: Range }[]
  /** The entries of which no directory has an intact copy. */
  readonly lost: readonly Range[]
  /** Indexes of kept entries that are the only copy, but may not belong before the next entry. */
  readonly assumed: readonly LogIndex[]
}

/** Merges the logs, which are keyed by directory. `base` is the last entry of the snapshot. */
export function mergeLogs(
  logs: ReadonlyMap<string, Pick<SalvagedLog, 'entries' | 'commitIndex'>>,
  base: { readonly lastIndex: LogIndex; readonly lastTerm: Term },
): MergedLog {
  const byIndex = new Map<LogIndex, Map<Term, EntryCopy>>()
  for (const [path, { entries }] of logs) {
    for (const { entry, previousTerm } of entries) {
      if (entry.index <= base.lastIndex || entry.term < base.lastTerm) continue
      const byTerm = byIndex.get(entry.index) ?? new Map<Term, EntryCopy>()
      const known = byTerm.get(entry.term) ?? { entry, previousTerm, path }
      byTerm.set(entry.term, { ...known, previousTerm: known.previousTerm ?? previousTerm })
      byIndex.set(entry.index, byTerm)
    }
  }
  const chain = latestEntryChain(byIndex)
  // Drop the entries if they do not follow the snapshot's last entry: they were never committed.
  const [first] = chain
  const previousTerm = first?.entry.index === base.lastIndex + 1 ? first.previousTerm : null
  if (previousTerm !== null && previousTerm !== base.lastTerm) chain.length = 0
  const commitIndex = Math.max(...[...logs.values()].map((log) => log.commitIndex))
  const indexes = [base.lastIndex, ...chain.map(({ entry }) => entry.index)]
  const gaps = indexes.map(
    (index, at): Range => [index + 1, (indexes[at + 1] ?? commitIndex + 1) - 1],
  )
  const kept = chain.filter(({ entry }, at) => entry.index === base.lastIndex + 1 + at)
  const assumed = kept.filter(({ entry }, at) => {
    const next = kept[at + 1]
    return next?.previousTerm === null && next.entry.term !== entry.term
  })
  return {
    entries: kept.map(({ entry }) => entry),
    sources: sourcesOf(kept),
    lost: gaps.filter(([from, through]) => from <= through),
    assumed: assumed.map(({ entry }) => entry.index),
  }
}

/** Returns the latest entry and its predecessors, oldest first, with gaps for the lost ones. */
function latestEntryChain(
  byIndex: ReadonlyMap<LogIndex, ReadonlyMap<Term, EntryCopy>>,
): EntryCopy[] {
  const before = ({ entry, previousTerm }: EntryCopy): EntryCopy | undefined => {
    const copies = byIndex.get(entry.index - 1)
    // Each term begins with a no-op, so every other entry follows an entry of the same term.
    if (previousTerm !== null || entry.kind !== 'noop')
      return copies?.get(previousTerm ?? entry.term)
    const earlier = [...(copies?.values() ?? [])].filter((one) => one.entry.term < entry.term)
    return earlier.length === 1 ? earlier[0] : undefined
  }
  const all = [...byIndex.values()].flatMap((copies) => [...copies.values()])
  all.sort(({ entry: one }, { entry: other }) => other.term - one.term || other.index - one.index)
  const chain: EntryCopy[] = []
  for (const end of all) {
    const next = chain.at(-1)?.entry
    if (next !== undefined && (end.entry.index >= next.index - 1 || end.entry.term > next.term))
      continue
    for (let copy: EntryCopy | undefined = end; copy !== undefined; copy = before(copy))
      chain.push(copy)
  }
  return chain.reverse()
}

function sourcesOf(copies: readonly EntryCopy[]): MergedLog['sources'] {
  const sources: { path: string; range: Range }[] = []
  for (const { path, entry } of copies) {
    const last = sources.at(-1)
    if (last?.path === path) last.range[1] = entry.index
    else sources.push({ path, range: [entry.index, entry.index] })
  }
  return sources
}

export function describeRange([from, through]: Range): string {
  return from === through ? `entry ${from}` : `entries ${from} to ${through}`
}
