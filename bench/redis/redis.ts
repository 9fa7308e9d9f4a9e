/** The benchmark `redis`: the same calls of a Node program, of Kontiki and of Valkey or Redis. */
import { fileURLToPath } from 'node:url'
import { Group } from '../load/group.mjs'
import type { Measured } from '../load/loops.mjs'
import { columns, figure, median } from '../load/table.mjs'
import { findServer, withValkey } from './valkey.ts'
import { fill, type Load, measure, workloads } from './workloads.ts'

export const about =
  'openStore in a member that does not lead, and ioredis with two replicas, appendfsync always ' +
  'and WAIT 1 after each write; one host, real disk'

export const measureMs = 1500

export const kindNames = Object.keys(workloads)

const program = fileURLToPath(new URL('./redis-member.js', import.meta.url))
const levels = [1, 64]

interface Settings {
  readonly kinds?: readonly string[]
  readonly warmUpMs: number
  readonly measureMs: number
}

interface Row {
  /** The system, a space, and the workload. */
  readonly what: string
  readonly value: number
  readonly failed?: number
}

let rounds = 0

export async function run({ kinds = kindNames, ...times }: Settings): Promise<Row[]> {
  const { version } = findServer()
  if (rounds === 0) console.log(`Kontiki on Node ${process.version}; ${version}`)
  const rows: Row[] = []
  const measureAll = async (system: string, one: (load: Load) => Promise<Measured>) => {
    for (const kind of kinds) {
      // Many calls at once come first, because Node compiles the code sooner then.
      for (const inFlight of levels.toReversed()) {
        const { warmUpMs, measureMs } = times
        const { perSecond: value, failed } = await one({ kind, inFlight, warmUpMs, measureMs })
        const row = { what: `${system} ${kind}-${inFlight}`, unit: '/s', isPrinted: true }
        rows.push({ ...row, value, failed })
      }
    }
  }
  const kontiki = async (): Promise<void> => {
    const group = await Group.start(program, {})
    try {
      await group.ask(0, 'fill')
      await measureAll('store', async (load) => {
        return group.ask(await group.find('follows'), 'measure', load)
      })
    } finally {
      await group.stop()
    }
  }
  const valkey = (): Promise<void> => {
    return withValkey(async (calls) => {
      await fill(calls)
      await measureAll('redis', (load) => measure(calls, load))
    })
  }
  // The second system can suffer from the writes of the first, so they take turns.
  for (const system of rounds++ % 2 ? [valkey, kontiki] : [kontiki, valkey]) await system()
  return rows
}

/** Returns the table of the medians of all rounds. The summary leaves out the stale reads. */
export function report(figures: readonly Row[]): string {
  const rateOf = (what: string) => figures.find((row) => row.what === what)?.value ?? Number.NaN
  const lines = kindNames
    .flatMap((kind) => levels.map((inFlight) => `${kind}-${inFlight}`))
    .map((name) => ({ name, ours: rateOf(`store ${name}`), theirs: rateOf(`redis ${name}`) }))
    .filter(({ ours }) => !Number.isNaN(ours))
  if (lines.length === 0) return ''
  const counted = lines.filter(({ name }) => !name.startsWith('stale'))
  const ratios = counted.map(({ ours, theirs }) => ours / theirs)
  const mean = ratios.reduce((product, ratio) => product * ratio ** (1 / ratios.length), 1)
  const table = columns(
    ['workload', 'Kontiki /s', 'Redis /s', 'ratio'],
    [
      ...lines.map(({ name, ours, theirs }) => [
        name,
        ...[ours, theirs, ours / theirs].map(figure),
      ]),
      ['geometric mean, without stale', '', '', figure(ratios.length > 0 ? mean : null)],
      ['median, without stale', '', '', figure(median(ratios))],
    ],
  )
  const failures = figures.filter(({ what, failed }) => /^(store|redis) /.test(what) && failed)
  const notes = failures.map(({ what, failed }) => `${what}: ${failed} calls failed\n`)
  return `\n${table}${notes.join('')}`
}
