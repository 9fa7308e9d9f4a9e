/**
 * Runs every feature under a condition. A cell is one feature, called by one member or client.
 * Its call succeeds, or fails as the manual states. The reports agree with the calls, and
 * everything works again when the condition has ended.
 */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { sampleOf } from '../../../../test/harness/sample.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import type { MemberRow } from '../../../server/src/console/messages.ts'
import { problemsOf } from '../../../server/src/console/problems.ts'
import { viewOf } from '../../../server/src/diagnosis/cluster-view.ts'
import { findings } from '../../../server/src/diagnosis/findings.ts'
import type { Condition } from './conditions.ts'
import { type Feature, features, knownKey, type Use } from './features.ts'
import type { Caller, Service } from './service.ts'

/** Whether the condition begins before the first use of the features, or after it. */
type Moment = 'before' | 'after'

class Cell {
  /** `ok`, `waits`, or the code and the message of the last use's error. */
  outcome = 'ok'
  readonly caller: string
  readonly name: string
  readonly feature: Feature
  readonly #reported = new Set<unknown>()
  /** The loop of each store, because a restarted member must start its own. */
  readonly #loops = new Map<Caller, Promise<never>>()
  #uses = 0

  constructor(caller: string, name: string, feature: Feature) {
    this.caller = caller
    this.name = name
    this.feature = feature
  }

  async use(service: Service, store: Caller): Promise<void> {
    const name = `${this.caller}-${this.name.replace(/\W/g, '-')}`
    const loop: Use['loop'] = (start) => {
      const begin = () => start((value) => void this.#reported.add(value))
      const ended = this.#loops.get(store) ?? begin().then(() => expect.fail('the loop has ended'))
      ended.catch(() => {})
      this.#loops.set(store, ended)
      const reports = async (value: unknown) => {
        while (!this.#reported.has(value)) await Promise.race([ended, service.sleep(200)])
      }
      return { reports }
    }
    this.#reported.clear()
    this.outcome = 'waits'
    const use = { service, store, db: store.machines.db, name, key: name + ++this.#uses, loop }
    this.outcome = await this.feature.use(use).then(() => 'ok', describeError)
  }

  toString(): string {
    return `${this.name} on ${this.caller}: ${this.outcome}`
  }
}

/** An ORM and `addAll` wrap the error in their own. */
function describeError(error: Error & { code?: string }): string {
  const isWrapper = error.code === undefined || error.code === 'PARTLY_ADDED'
  if (isWrapper && error.cause instanceof Error) return describeError(error.cause)
  return `${error.code ?? error.name}: ${error.message}`
}

/** Defines a test for each condition and moment, and prints the table's summary after them. */
export function testTable<Kind extends Service>(
  create: () => Promise<Kind>,
  conditions: Readonly<Record<string, Condition<Kind>>>,
  momentsOf: (title: string) => readonly Moment[] = () => ['before', 'after'],
): void {
  const total = { cells: 0, failed: 0, lines: [] as string[] }
  beforeAll(async () => void (await provideDriver()), 900_000)
  const rows = Object.entries(conditions).flatMap(([title, condition]) =>
    momentsOf(title).map((moment) => ({ title, condition, moment })),
  )
  for (const { title, condition, moment } of sampleOf('degraded conditions', rows)) {
    test(`${title}, ${moment} the first use`, async () => {
      const { cells, failures } = await runRow(await create(), condition, moment)
      total.cells += cells
      if (condition.excuses?.some(({ lacks }) => lacks === 'leader')) return
      for (const [reason, names] of failures) {
        total.failed += names.length
        total.lines.push(`${title}, ${moment} the first use: ${reason}: ${names.join(', ')}`)
      }
    })
  }
  afterAll(() => {
    const summary = `${total.cells} cells; ${total.failed} fail or wait although a majority is up`
    process.stdout.write(`${[summary, ...total.lines].join('\n  ')}\n`)
  })
}

export async function runRow<Kind extends Service>(
  service: Kind,
  condition: Condition<Kind>,
  moment: Moment,
) {
  await (condition.create?.(service) ?? service.start('abc'))
  await service.ready()
  await service.member('a').put(knownKey, 1)
  const client = service.connect()
  await client.ready()
  const cells = [...(condition.callers ?? 'ab'), 'client'].flatMap((caller) => {
    return Object.entries(features)
      .filter(([, { isFor }]) => isFor?.(service.members.get(caller) ?? client) ?? true)
      .map(([name, feature]) => new Cell(caller, name, feature))
  })
  const useAll = async (): Promise<Cell[]> => {
    const uses = cells.map((cell) => cell.use(service, service.members.get(cell.caller) ?? client))
    await Promise.race([Promise.all(uses), service.sleep(service.patienceMs)])
    return cells.filter(({ outcome }) => outcome !== 'ok')
  }
  if (moment === 'after') expect((await useAll()).map(String), 'at first').toEqual([])

  await condition.begin(service)
  const failed = await useAll()
  const { reasons: failures, unexcused } = reasonsOf(failed, condition)
  expect.soft(unexcused, 'under the condition').toEqual([])
  const waiting = failed.filter(({ outcome }) => outcome === 'waits')
  await service.eventually(() => expectReports(service, condition))
  for (const id of condition.unhealthy ?? '') {
    expect(
      failed.map(({ caller }) => caller),
      'an unhealthy member fails calls',
    ).toContain(id)
  }

  await condition.end(service)
  await service.eventually(() => expectReports(service, { line: /^$/ }))
  await service.eventually(() => {
    expect(waiting.filter(({ outcome }) => outcome === 'waits').map(String)).toEqual([])
  })
  expect((await useAll()).map(String), 'afterwards').toEqual([])
  return { cells: cells.length, failures }
}

/** Groups the failed cells by their reason, and lists those for which the manual states none. */
function reasonsOf(failed: readonly Cell[], { excuses = [] }: Pick<Condition, 'excuses'>) {
  const reasons = new Map<string, string[]>()
  const unexcused: string[] = []
  for (const cell of failed) {
    const excuse = excuses.find(({ lacks, caller = cell.caller, outcome }) => {
      return (
        cell.feature.needs.includes(lacks) && caller === cell.caller && outcome.test(cell.outcome)
      )
    })
    const reason = `${excuse?.reason} (${cell.outcome.split(':')[0]})`
    if (excuse === undefined) unexcused.push(String(cell))
    else reasons.set(reason, [...(reasons.get(reason) ?? []), `${cell.name} on ${cell.caller}`])
  }
  return { reasons, unexcused }
}

/** Checks `health()`, its metric, the warnings, `explain`, and the console's health line. */
function expectReports(
  service: Service,
  { unhealthy = '', warning, line }: Pick<Condition, 'unhealthy' | 'warning' | 'line'>,
): void {
  const running = new Map([...service.members].filter(([id]) => id !== service.frozen))
  const failing = [...running].filter(([, member]) => !member.health().ok).map(([id]) => id)
  expect(failing.sort().join(''), 'the unhealthy members').toBe(unhealthy)
  for (const id of running.keys()) {
    const canServe = service.metric(id, 'kontiki.server.can_serve')
    expect(canServe, `the metric of ${id}`).toBe(unhealthy.includes(id) ? 0 : 1)
  }
  if (warning !== undefined) expect([...service.warnings]).toContain(warning)
  const { addresses } = service.member('a').server.status()
  const reports = Object.entries(addresses).map(([id, address]) => {
    return { id, address, status: running.get(id)?.server.status() ?? null, error: null }
  })
  const view = viewOf(reports as Parameters<typeof viewOf>[0])
  const found = findings(view)
  const rows = reports.map(({ id, status }) => {
    return { id, unreachableSince: status ? null : 0, figures: { disk: status?.disk } } as MemberRow
  })
  const shown = problemsOf(view, rows, found, []).map(({ text }) => text)
  const faults = found.filter(({ weight }) => weight === 'fault')
  expect(shown.join(' · '), JSON.stringify(faults)).toMatch(line)
  const isNoted = found.some(({ text }) => text.includes('at its limit for new jobs'))
  expect(faults.length > 0 || isNoted, 'explain finds the problem').toBe(shown.length > 0)
}
