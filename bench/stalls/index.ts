/**
 * Benchmark of large requests: whether they pause the servers, and how their costs grow. It makes
 * each request of kinds.ts with 100,000 keys of 100 bytes, and with a million. The columns are:
 *
 * - ms: until the response is complete and all servers have applied the request.
 * - peak MiB, added MiB: the highest resident memory of a server, and the most that one has added
 *   during the request.
 * - ratio: the figure to its left, divided by that of the smaller size.
 * - pause ms: the longest time between two runs of a timer of 1 ms on any server.
 * - own ms, its CPU ms: the same without waits for a core, and in CPU time. Use them on a busy
 *   host.
 * - other call ms: the longest read of one key on the same connection meanwhile.
 * - new terms: the elections that the request has caused.
 */

import type { Row } from '../load/benchmark.js'
import { columns, figure } from '../load/table.mjs'
import { Cluster, type Result } from './cluster.ts'
import { type Kind, kinds } from './kinds.ts'
import type { Content } from './server.ts'

const keys = Number(process.env.KONTIKI_BENCH_KEYS ?? 1_000_000)

export const about = `large requests to three servers, with ${keys / 10} and with ${keys} keys`

export const roundsMax = 1

export const kindNames: readonly string[] = Object.keys(kinds)

/** The results by the names of their kinds. A request that has failed has none. */
type Results = ReadonlyMap<string, Result>

const mebibyte = 1024 * 1024

/** Prints a table. If a request fails, the program ends with the status 1. */
export async function run(settings: { readonly kinds?: readonly string[] }): Promise<Row[]> {
  const names = kindNames.filter((name) => settings.kinds?.includes(name) ?? true)
  const usual = await measureAll(names, keys / 10)
  const tenfold = await measureAll(names, keys)
  const lines = names.flatMap((name) => {
    const [small, large] = [usual.get(name), tenfold.get(name)]
    return [lineOf(name, keys / 10, small), lineOf(name, keys, large, small)]
  })
  const head = ['kind', 'size', 'ms', 'ratio', 'peak MiB', 'ratio', 'added MiB']
  const pauses = ['pause ms', 'own ms', 'its CPU ms', 'other call ms', 'new terms']
  process.stdout.write(`\n${columns([...head, ...pauses], lines)}`)
  return [...rowsOf(usual, keys / 10), ...rowsOf(tenfold, keys)]
}

/** A large value takes the place of a thousand keys. */
function sizeOf(content: Content, count: number): number {
  return Math.ceil(content === 'large values' ? count / 1000 : count)
}

/** Consecutive kinds with the same content share their servers. */
async function measureAll(names: readonly string[], count: number): Promise<Results> {
  const results = new Map<string, Result>()
  let cluster: Cluster | null = null
  for (const [at, name] of names.entries()) {
    const kind = kinds[name] as Kind
    const size = sizeOf(kind.content, count)
    process.stderr.write(`  ${name}, ${size}\n`)
    try {
      cluster ??= await Cluster.start(kind.content, size)
      results.set(name, await cluster.measure(kind))
    } catch (error) {
      process.stdout.write(`${name} has failed at the size ${size}: ${(error as Error).message}\n`)
      process.exitCode = 1
    }
    const isNeeded = kinds[names[at + 1] ?? '']?.content === kind.content
    if (isNeeded && results.has(name) && !kind.changesContent) continue
    await cluster?.stop()
    cluster = null
  }
  return results
}

function lineOf(name: string, count: number, result?: Result, usual?: Result): string[] {
  const start = [name, figure(sizeOf((kinds[name] as Kind).content, count))]
  if (result === undefined) return [...start, 'failed', ...Array<string>(9).fill('')]
  const { timeMs, peakBytes, addedBytes, pauseMs, pauseCpuMs, otherCallMs, newTerms } = result
  const costs = [
    ...[timeMs, usual && timeMs / usual.timeMs],
    ...[peakBytes / mebibyte, usual && peakBytes / usual.peakBytes, addedBytes / mebibyte],
  ]
  const figures = [...costs, pauseMs, result.ownPauseMs, pauseCpuMs, otherCallMs, newTerms]
  return [...start, ...figures.map((one) => (Number.isFinite(one) ? figure(one) : ''))]
}

function rowsOf(results: Results, count: number): Row[] {
  return [...results].flatMap(([name, result]) => {
    const row = (what: string, unit: string, value: number): Row => {
      return { what: `stalls: ${name}, ${count}: ${what}`, unit, value, isPrinted: true }
    }
    return [
      row('time', 'ms', result.timeMs),
      row('peak memory', 'MiB', result.peakBytes / mebibyte),
      row('longest pause', 'ms', result.pauseMs),
      row('new terms', 'terms', result.newTerms),
    ]
  })
}
