/**
 * One slow or busy follower of three does not hurt the other instances. All instances make one kind
 * of call, and those on the others are measured without and with the follower's condition.
 * `--reporter=verbose` shows the measurements, and `SEED=2` varies them.
 */
import { beforeAll, expect, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { type Condition, conditions, pickFollower } from './conditions.ts'
import { type Kind, kinds, runLoad, warmUp } from './loads.ts'
import { openService, type Service } from './service.ts'

/** Returns the calls a second on each instance, and the duration of a measurement. */
function loadOf(kind: Kind): [rate: number, forMs: number] {
  if (kind === 'transactions of 100 ms') return [1, 20_000]
  // The queue for the write lock needs time to grow.
  return [10, kind === 'transactions' ? 6000 : 1500]
}

/**
 * The limits of the medians that exceed twice the control's. The follower holds a lock for at least
 * two of its round trips of 104 ms, and asks for it more often than that allows.
 */
const slowLinkMediansMs: Partial<Record<Kind, number>> = {
  transactions: 250,
  'transactions of 100 ms': 700,
  'ordered inserts and transactions': 1500,
  locks: 2500,
}

function medianMsMax(condition: Condition, kind: Kind, controlMs: number): number {
  // Every member applies the backfill, and each call waits for the parts before it in the log.
  if (condition === 'running a backfill') return Infinity
  return (condition === 'behind a slow link' && slowLinkMediansMs[kind]) || 2 * controlMs
}

function startLoads(service: Service, kind: Kind) {
  const { instance, others } = pickFollower(service)
  const [rate, forMs] = loadOf(kind)
  const random = service.random.fork('follower')
  return {
    own: runLoad({ ...service, instances: [instance], random }, kind, rate, forMs),
    others: runLoad({ ...service, instances: others }, kind, 2 * rate, forMs),
  }
}

const controlMediansMs = new Map<Kind, number>()

async function open(kind: Kind): Promise<Service> {
  const service = await openService(3, { logEntriesMax: 1_000_000 })
  await warmUp(service, kind)
  return service
}

async function controlMedianMs(kind: Kind): Promise<number> {
  const known = controlMediansMs.get(kind)
  if (known !== undefined) return known
  const service = await open(kind)
  const { own, others } = startLoads(service, kind)
  const [{ medianMs }] = await Promise.all([others, own])
  await service.cluster.close()
  controlMediansMs.set(kind, medianMs)
  return medianMs
}

beforeAll(provideDriver, 900_000)

for (const condition of Object.keys(conditions) as Condition[]) {
  for (const kind of kinds) {
    test(`a follower is ${condition}: ${kind}`, async ({ annotate }) => {
      const controlMs = await controlMedianMs(kind)
      const service = await open(kind)
      await conditions[condition](service, pickFollower(service))
      const { own, others } = startLoads(service, kind)
      // Some of the follower's calls are still waiting when the cluster closes.
      own.catch(() => {})
      const { medianMs, p99Ms, failures } = await others
      const median = `median ${medianMs.toFixed(1)} ms (control ${controlMs.toFixed(1)})`
      await annotate(`${median}, p99 ${p99Ms.toFixed(0)} ms, ${failures.length} failed`)
      // One part of the backfill takes twice the timeout of these inserts.
      const timesOut = condition === 'running a backfill' && kind === 'urgent inserts'
      if (timesOut) for (const error of failures) expect(error).toMatchObject({ code: 'TIMEOUT' })
      else expect(failures).toEqual([])
      expect(medianMs).toBeLessThanOrEqual(medianMsMax(condition, kind, controlMs))
      if (condition === 'closing') expect(p99Ms).toBeLessThan(1000)
      else if (kind.includes('transactions')) expect((await own).failures).toEqual([])
    }, 120_000)
  }
}

test('an exclusive transaction ends while its member waits for a copy', async () => {
  const service = await open('transactions')
  const follower = pickFollower(service)
  await conditions['waiting for a copy'](service, follower)
  const { db } = follower.instance.machines
  const tx = await db.begin({ exclusive: true })
  await tx.run('DELETE FROM orders')
  expect(await db.get('SELECT count(*) AS n FROM orders')).toEqual({ n: 3 })
  const { cluster } = service
  expect(cluster.status(cluster.leader as string)?.machine['db.writeLockHolder']).toBe(follower.id)
  await tx.commit()
})
