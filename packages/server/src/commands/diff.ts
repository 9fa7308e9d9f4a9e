/**
 * `kontiki diff`: finds the first difference between the logs of two data directories. Read-only.
 */

import { Command } from 'commander'
import { type Entry, isSameEntry, type LogIndex } from 'kontiki/internal/consensus/raft/index.js'
import type { InspectedLog, Inspection } from 'kontiki/internal/consensus/storage/index.js'
import { printLines } from '../cli/output.ts'
import { entryJson, inspect, noEntriesText, problemsOf } from './inspect.ts'

interface DiffFlags {
  readonly json?: true
  readonly live?: true
}

export function diffCommand(): Command {
  return new Command('diff')
    .description(
      'Compares the logs of two data directories, and shows the first entries that differ. ' +
        'Changes nothing. Exit status: 0 if all entries that both have are equal, 1 if some ' +
        'differ, or a directory is damaged or cannot be read.',
    )
    .argument('<dir>', 'the data directory of a server')
    .argument('<dir>', 'the data directory of another server')
    .option('--json', 'print one JSON object')
    .option('--live', 'also read directories in use; the last writes may look unfinished')
    .action(async (one: string, other: string, given: DiffFlags) => {
      const inUse = given.live ? 'show' : 'hint at --live'
      const [mine, theirs] = [await inspect(one, inUse), await inspect(other, inUse)]
      const logs = [logOf(one, mine), logOf(other, theirs)] as const
      const comparison = compareLogs(...logs)
      const lines = given.json
        ? [JSON.stringify(comparisonJson(comparison, logs))]
        : comparisonLines(comparison, [one, other], logs)
      printLines(lines)
      process.exitCode = comparison.kind === 'different' ? 1 : 0
    })
}

/**
 * Returns the log of an inspected directory. Throws if the directory is damaged or holds no log.
 */
function logOf(path: string, inspection: Inspection): InspectedLog {
  const [problem] = problemsOf(inspection)
  if (problem !== undefined) throw new Error(problem)
  if (inspection.log.value !== null) return inspection.log.value
  throw new Error(`${path} holds no log`)
}

type Pair<T> = readonly [T, T]

function comparisonLines(
  comparison: LogComparison,
  paths: Pair<string>,
  logs: Pair<InspectedLog>,
): string[] {
  const ends = paths.map((path, i) => `${path}: ${rangeText(logs[i] as InspectedLog)}`)
  switch (comparison.kind) {
    case 'same':
      return [
        `entries ${comparison.from} to ${comparison.to} are equal; no others are in both logs`,
        ...ends,
      ]
    case 'apart':
      return ['the logs have no index in common, so there is nothing to compare', ...ends]
    case 'different': {
      const { index, one, other, breaksMatching } = comparison
      return [
        `the logs differ from entry ${index} on`,
        `${paths[0]}: ${JSON.stringify(entryJson(one))}`,
        `${paths[1]}: ${JSON.stringify(entryJson(other))}`,
        ...ends,
        breaksMatching
          ? 'entries with the same index and term differ, or follow different ones: this cannot ' +
            'happen between correct servers of one cluster'
          : 'the terms differ, so one of the logs has only uncommitted entries from there on',
      ]
    }
  }
}

function rangeText(log: InspectedLog): string {
  const { entries, lastIndex, lastTerm, currentTerm } = log
  const range =
    entries[0] === undefined
      ? noEntriesText(log)
      : `entries ${entries[0].index} to ${lastIndex}, the last of term ${lastTerm}`
  return `${range}; in term ${currentTerm}`
}

function comparisonJson(comparison: LogComparison, logs: Pair<InspectedLog>): object {
  const ranges = logs.map(({ entries, lastIndex, lastTerm, currentTerm }) => {
    return { firstIndex: entries[0]?.index ?? null, lastIndex, lastTerm, currentTerm }
  })
  if (comparison.kind !== 'different') return { ...comparison, logs: ranges }
  const { one, other, ...rest } = comparison
  return { ...rest, entries: [entryJson(one), entryJson(other)], logs: ranges }
}

/*
 * The comparison. By Log Matching (§3.5), two logs that have an entry of the same index and term
 * are identical up to that entry. So from the first difference on, the terms differ, and at least
 * one of the two suffixes was never committed. Any other difference is damage or a bug.
 */

/** The part of a log that is compared. */
type ComparedLog = Pick<InspectedLog, 'entries' | 'lastIndex' | 'lastTerm'>

type LogComparison =
  /**
   * All entries that both logs have are the same. The logs may begin or end at different indexes.
   */
  | {
      readonly kind: 'same'
      readonly from: LogIndex
      readonly to: LogIndex
    }
  /** The logs have no index in common: one ends before the first entry of the other. */
  | { readonly kind: 'apart' }
  /** The logs differ from this index on. `breaksMatching`: the difference violates Log Matching. */
  | {
      readonly kind: 'different'
      readonly index: LogIndex
      readonly one: Entry
      readonly other: Entry
      readonly breaksMatching: boolean
    }

export function compareLogs(one: ComparedLog, other: ComparedLog): LogComparison {
  const from = Math.max(firstIndexOf(one), firstIndexOf(other))
  const to = Math.min(one.lastIndex, other.lastIndex)
  if (from > to) return { kind: 'apart' }
  const common = one.entries.filter(({ index }) => index >= from && index <= to)
  const first = common.find((entry) => !isSameEntry(entry, entryAt(other, entry.index)))
  if (first === undefined) return { kind: 'same', from, to }
  const { index } = first
  const rest = common.slice(index - from)
  const breaksMatching = rest.some((entry) => entry.term === entryAt(other, entry.index).term)
  return { kind: 'different', index, one: first, other: entryAt(other, index), breaksMatching }
}

function firstIndexOf({ entries, lastIndex }: ComparedLog): LogIndex {
  return entries[0]?.index ?? lastIndex + 1
}

function entryAt({ entries }: ComparedLog, index: LogIndex): Entry {
  return entries[index - (entries[0]?.index ?? 0)] as Entry
}
