/**
 * No kind of call starves another. Each row runs some loads together, in simulated time, in which
 * computing takes no time. `--reporter=verbose` shows the measurements, and `SEED=2` varies them.
 */
import { beforeAll, expect, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { type Arrivals, type Kind, measure, warmUp } from './loads.ts'
import { openService } from './service.ts'

interface Load {
  readonly kind: Kind
  readonly arrivals: Arrivals
  /** The share of its rate alone that the load must keep beside the others. */
  readonly shareMin?: number
  readonly p99MsMax?: number
}

type Row = readonly [instances: number, ...loads: Load[]]

/** Loops are regular, so a short run measures them. Random arrivals need a longer one. */
const loopsMs = 400
const randomArrivalsMs = 1500

function loop(kind: Kind, bounds: Pick<Load, 'shareMin' | 'p99MsMax'>): Load {
  return { kind, arrivals: 'loop', ...bounds }
}

function perSecond(arrivals: number, kind: Kind, p99MsMax: number): Load {
  return { kind, arrivals, p99MsMax }
}

const rows: readonly Row[] = [
  // These loads compete for the write lock.
  [3, loop('transactions', { shareMin: 0.6 }), perSecond(200, 'inserts', 100)],
  [7, loop('transactions', { shareMin: 0.6 }), perSecond(200, 'inserts', 150)],
  [3, loop('transactions', { shareMin: 0.3 }), perSecond(200, 'urgent inserts', 50)],
  [3, loop('transactions', { shareMin: 0.6 }), loop('inserts', { p99MsMax: 100 })],
  [3, perSecond(50, 'transactions', 150), perSecond(300, 'inserts', 100)],
  [3, loop('transactions', { shareMin: 0.4 }), loop('writes with a trial', { p99MsMax: 150 })],
  [
    3,
    loop('transactions of 100 ms', { p99MsMax: 1000 }),
    perSecond(60, 'writes with a trial', 500),
  ],
  [3, perSecond(50, 'writes with a trial', 100), perSecond(200, 'inserts', 100)],
  [
    3,
    perSecond(40, 'ordered inserts and transactions', 250),
    loop('transactions', { p99MsMax: 250 }),
  ],
  [3, perSecond(40, 'ordered inserts and transactions', 250), perSecond(200, 'inserts', 100)],
  // The SQL writes of a service with 1,000 requests a second.
  [
    3,
    perSecond(150, 'inserts', 250),
    perSecond(50, 'writes with a trial', 250),
    perSecond(50, 'transactions', 250),
  ],
  // These loads share only the log and the connections.
  [3, loop('queries', { shareMin: 0.6 }), loop('transactions', { shareMin: 0.6 })],
  [3, loop('puts', { shareMin: 0.6 }), loop('transactions', { shareMin: 0.6 })],
  [3, loop('gets', { shareMin: 0.6 }), loop('puts', { shareMin: 0.6 })],
  [3, loop('updates', { shareMin: 0.6 }), loop('increments', { shareMin: 0.6 })],
  [3, loop('commands', { shareMin: 0.6 }), loop('inserts', { shareMin: 0.6 })],
  [3, loop('jobs', { shareMin: 0.6 }), loop('writes with a trial', { shareMin: 0.6 })],
  [3, loop('locks', { shareMin: 0.6 }), loop('jobs', { shareMin: 0.6 })],
  [3, loop('messages', { shareMin: 0.6 }), loop('transactions', { shareMin: 0.6 })],
  [3, loop('bursts of messages', { shareMin: 0.6 }), loop('jobs', { shareMin: 0.6 })],
  [3, loop('bursts of messages', { shareMin: 0.6 }), loop('locks', { shareMin: 0.6 })],
  // These loads also share the rounds of their senders.
  [3, loop('bursts of messages', { p99MsMax: 50 }), loop('messages', { p99MsMax: 50 })],
]

function nameOf({ kind, arrivals }: Load): string {
  return arrivals === 'loop' ? `a loop of ${kind}` : `${arrivals} ${kind} a second`
}

beforeAll(provideDriver, 900_000)

for (const [size, ...loads] of rows) {
  test(`${size} instances: ${loads.map(nameOf).join(', beside ')}`, async ({ annotate }) => {
    const service = await openService(size)
    const ratesAlone = new Map<Kind, number>()
    for (const { kind, arrivals, shareMin } of loads) {
      await warmUp(service, kind)
      if (shareMin === undefined) continue
      ratesAlone.set(kind, (await measure(service, kind, arrivals, loopsMs)).perSecond)
    }
    const togetherMs = loads.every(({ arrivals }) => arrivals === 'loop')
      ? loopsMs
      : randomArrivalsMs
    const report: string[] = []
    const check = async ({ kind, arrivals, shareMin, p99MsMax }: Load): Promise<void> => {
      const figures = await measure(service, kind, arrivals, togetherMs)
      const alone = ratesAlone.get(kind)
      report.push(`${kind}: ${JSON.stringify({ alone, ...figures })}`)
      if (p99MsMax) expect.soft(figures.p99Ms, `p99 of ${kind}`).toBeLessThan(p99MsMax)
      if (shareMin === undefined) return
      expect(alone).toBeGreaterThan(0)
      expect
        .soft(figures.perSecond / Number(alone), `share of ${kind}`)
        .toBeGreaterThanOrEqual(shareMin)
    }
    await Promise.all(loads.map(check))
    await annotate(report.join('\n'))
  }, 180_000)
}
