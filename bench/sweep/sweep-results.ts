/** The times of the sweep, as tables and as rows for `--json`. */
import type { Row } from '../load/benchmark.js'
import { columns, figure, median } from '../load/table.mjs'
import type { SweepGroup } from './sweep-group.ts'
import type { SideTimes } from './sweep-side.ts'
import type { Time } from './trial.ts'

export type Side = 'kontiki' | 'baseline' | 'peer'

/** The figures of one row, with one number for each round. A row that has failed has NaN. */
interface Figures {
  readonly group: string
  readonly name: string
  readonly ms: Readonly<Record<Side, readonly number[]>>
  readonly cpuMs: readonly number[]
  /** Kontiki's CPU time, divided by that at a tenth of the size. */
  readonly growth: readonly number[]
  /** Kontiki's time, divided by the peer's. */
  readonly ratio: readonly number[]
  /** The baseline's time, divided by Kontiki's. */
  readonly gain: readonly number[]
  readonly cpuGain: readonly number[]
}

const worstCount = 20

/** The titles of the columns, and their numbers. */
const columnsByTitle: Readonly<Record<string, (row: Figures) => readonly number[]>> = {
  ms: (row) => row.ms.kontiki,
  'CPU ms': (row) => row.cpuMs,
  growth: (row) => row.growth,
  'peer ms': (row) => row.ms.peer,
  ratio: (row) => row.ratio,
  'baseline ms': (row) => row.ms.baseline,
  gain: (row) => row.gain,
  'CPU gain': (row) => row.cpuGain,
}

const titlesWithRange = ['ratio', 'gain']

export class GroupResults {
  readonly #group: SweepGroup
  readonly #size: number
  readonly #hasTenth: boolean
  readonly #rounds: Record<Side, SideTimes[]> = { kontiki: [], baseline: [], peer: [] }
  readonly #problems = new Set<string>()

  constructor(group: SweepGroup, size: number, smallSize: number) {
    this.#group = group
    this.#size = size
    this.#hasTenth = size === 10 * smallSize
  }

  add(side: Side, times: SideTimes): void {
    this.#rounds[side].push(times)
    for (const problem of times.problems) {
      this.#problems.add(`FAILED ${this.#group.name}, ${side}, ${problem}\n`)
    }
  }

  get hasFailed(): boolean {
    return this.#problems.size > 0
  }

  get problems(): string {
    return [...this.#problems].join('')
  }

  figures(): Figures[] {
    const all = Object.values(this.#rounds).flat()
    const names = new Set(all.flatMap(({ full }) => Object.keys(full)))
    return [...names].map((name) => this.#figuresOf(name))
  }

  #figuresOf(name: string): Figures {
    const numbers = (side: Side, kind: keyof Time, size: 'small' | 'full' = 'full'): number[] =>
      this.#rounds[side].map((times) => times[size][name]?.[kind] ?? Number.NaN)
    const ms = {
      kontiki: numbers('kontiki', 'ms'),
      baseline: numbers('baseline', 'ms'),
      peer: numbers('peer', 'ms'),
    }
    const cpuMs = numbers('kontiki', 'cpuMs')
    return {
      group: this.#group.name,
      name,
      ms,
      cpuMs,
      growth: this.#hasTenth ? divide(cpuMs, numbers('kontiki', 'cpuMs', 'small')) : [],
      ratio: divide(ms.kontiki, ms.peer),
      gain: divide(ms.baseline, ms.kontiki),
      cpuGain: divide(numbers('baseline', 'cpuMs'), cpuMs),
    }
  }

  table(): string {
    const { name, peer } = this.#group
    const beside = this.#rounds.peer.length > 0 ? `, beside ${peer?.name}` : ''
    const title = `${name}, n = ${figure(this.#size)}${beside}`
    return tableOf(title, this.figures(), (row) => row.name) + this.problems
  }

  rows(): Row[] {
    return this.figures().flatMap(({ group, name, ms }) =>
      Object.entries(ms).flatMap(([side, values]) => {
        const what = `${side} ${group}: ${name}`
        return values.map((value) => ({ what, value, unit: 'ms', isPrinted: true }))
      }),
    )
  }
}

/** Returns the rows with the smallest gains, those with the highest ratios, and all failures. */
export function summaryOf(results: readonly GroupResults[]): string {
  const all = results.flatMap((one) => one.figures())
  const ascending = (kind: 'gain' | 'ratio'): Figures[] =>
    all
      .filter((row) => median(row[kind]) !== null)
      .sort((a, b) => Number(median(a[kind])) - Number(median(b[kind])))
  const fullName = ({ group, name }: Figures): string => `${group}: ${name}`
  return [
    tableOf('the smallest gains', ascending('gain').slice(0, worstCount), fullName),
    tableOf('the worst rows', ascending('ratio').reverse().slice(0, worstCount), fullName),
    ...results.map(({ problems }) => problems),
  ].join('')
}

/** Formats the columns that have a number. */
function tableOf(title: string, rows: Figures[], nameOf: (row: Figures) => string): string {
  if (rows.length === 0) return ''
  const shown = Object.entries(columnsByTitle).filter(([, numbersOf]) =>
    rows.some((row) => median(numbersOf(row)) !== null),
  )
  const lines = rows.map((row) => [
    nameOf(row),
    ...shown.map(([head, numbersOf]) => cellOf(numbersOf(row), titlesWithRange.includes(head))),
  ])
  return `\n${columns([title, ...shown.map(([head]) => head)], lines)}`
}

function cellOf(numbers: readonly number[], hasRange: boolean): string {
  const known = numbers.filter(Number.isFinite)
  const middle = figure(median(known))
  if (!hasRange || known.length < 2) return middle
  return `${middle} (${figure(Math.min(...known))} to ${figure(Math.max(...known))})`
}

function divide(dividends: readonly number[], divisors: readonly number[]): number[] {
  return dividends.map((dividend, round) => dividend / (divisors[round] ?? Number.NaN))
}
