/** The benchmark `service`: the mixed load of a web service, on Kontiki and on the usual servers. */
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import type { Row, Settings } from '../load/benchmark.js'
import type { Group } from '../load/group.mjs'
import { columns, figure } from '../load/table.mjs'
import { MissingPeer } from '../peers/line-process.mjs'
import { measureCapacity } from './capacity.ts'
import { Endurance, eventNames } from './endurance.ts'
import { withKontiki, withPeer } from './systems.ts'

export const about =
  'three instances with sessions, rate limits, SQL and jobs, under requests that arrive at ' +
  'random times; one host, real disk'

export const measureMs = 7000

export const roundsByDefault = 1

/** The instances load the code of `--baseline` themselves, so that a deploy can mix releases. */
export const loadsBaseline = true

export const kindNames = eventNames

const thisClone = resolve(import.meta.dirname, '../..')

const otherSystems = ['baseline', 'peer', 'waiting peer']

let rounds = 0

export async function run(settings: Settings): Promise<Row[]> {
  if (!existsSync(`/proc/self/task/${process.pid}/children`)) {
    throw new MissingPeer('it needs Linux, to find the memory of all processes')
  }
  const { minutes, rate } = settings
  if (minutes === undefined || rate === undefined) return compareSystems(settings)
  const { baseline, delayed, kinds: events = eventNames } = settings
  const deploys = baseline === undefined ? [thisClone] : [thisClone, baseline]
  await withKontiki(baseline ?? thisClone, delayed, async (group) => {
    const endurance = new Endurance(group, { durationMs: 60_000 * minutes, rate, events, deploys })
    if (!(await endurance.run())) process.exitCode = 1
  })
  return []
}

async function compareSystems(settings: Settings): Promise<Row[]> {
  const { baseline, delayed, hasRedis, hasPostgres } = settings
  const rows: Row[] = []
  const measure = (system: string) => async (group: Group) => {
    for (const [name, value] of Object.entries(await measureCapacity(group, settings))) {
      const unit = name.slice(name.lastIndexOf(' ') + 1)
      rows.push({ what: `service on ${system}: ${name}`, value, unit, isPrinted: true })
    }
  }
  const systems: (() => Promise<void>)[] = []
  if (settings.systems.includes('kontiki')) {
    systems.push(() => withKontiki(thisClone, delayed, measure('Kontiki')))
  }
  if (baseline !== undefined) {
    systems.push(() => withKontiki(baseline, delayed, measure('baseline')))
  }
  if (hasRedis || hasPostgres) {
    systems.push(() => withPeer(delayed, false, measure('peer')).catch(leaveOutPeer))
    systems.push(() => withPeer(delayed, true, measure('waiting peer')).catch(leaveOutPeer))
  }
  // A system can suffer from the writes of the one before it, so the order changes.
  if (rounds++ % 2 === 1) systems.reverse()
  for (const system of systems) await system()
  return rows
}

function leaveOutPeer(error: unknown): void {
  if (!(error instanceof MissingPeer)) throw error
  console.log(`the peer is left out: ${error.message}`)
}

/** Returns the table of the medians of all rounds. */
export function report(figures: readonly Row[]): string {
  const names = new Set(figures.flatMap(({ what }) => what.split(/^service on [\w ]+: /)[1] ?? []))
  const rows = [...names].map((name) => {
    const [ours, ...others] = ['Kontiki', ...otherSystems].map(
      (system) => figures.find(({ what }) => what === `service on ${system}: ${name}`)?.value,
    )
    const ratios = others.map((other) => (ours !== undefined && other ? ours / other : null))
    return [name, ...[ours, ...others, ...ratios].map(figure)]
  })
  const head = [
    'figure',
    'Kontiki',
    ...otherSystems,
    ...otherSystems.map((name) => `ratio to ${name}`),
  ]
  return rows.length === 0 ? '' : `\n${columns(head, rows)}`
}
