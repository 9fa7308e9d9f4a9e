/** The kinds of calls that compete, and how they arrive. A new kind needs one entry in `calls`. */
import { expect } from 'vitest'
import type { Instance, Service } from './service.ts'

type Call = (instance: Instance, service: Service) => Promise<unknown>

const insert = 'INSERT INTO visits (page) VALUES (?)'
const instancesWithWorker = new WeakSet<Instance>()

const calls = {
  inserts: ({ machines: { db } }) => db.run(insert, ['/']),
  'urgent inserts': ({ machines: { db } }) => db.run(insert, ['/'], { timeoutMs: 100 }),
  'writes with a trial': ({ machines: { db } }) =>
    db.run(
      `UPDATE products SET views = views + 1
        WHERE id IN (SELECT id FROM products WHERE name LIKE 'r%')`,
    ),
  async transactions({ machines: { db } }) {
    // Unlike `transaction`, `begin` reports a conflict, which any concurrent write causes here.
    await using tx = await db.begin()
    const product = await tx.get<{ stock: number }>('SELECT * FROM products WHERE id = 1')
    const stock = Number(product?.stock) - 1
    await tx.run('UPDATE products SET stock = ? WHERE id = 1', [stock])
    const order = await tx.run('INSERT INTO orders (stock) VALUES (?)', [stock])
    await tx.get(`${insert} RETURNING id`, ['/checkout'])
    await tx.get('SELECT * FROM orders WHERE id = ?', [order.lastInsertRowid])
    await tx.commit()
  },
  'transactions of 100 ms': ({ machines: { db } }, { sleep }) =>
    db.transaction((tx) => tx.exec(insert, ['/slow']).then(() => sleep(100))),
  async 'ordered inserts and transactions'({ machines: { db } }) {
    const results = await Promise.all([
      db.run(insert, ['first']),
      db.run(insert, ['second']),
      db.transaction((tx) => tx.run(insert, ['third'])),
    ])
    const ids = results.map(({ lastInsertRowid }) => Number(lastInsertRowid))
    expect(ids).toEqual(ids.toSorted((a, b) => a - b))
  },
  queries: ({ machines: { db } }) => db.get('SELECT * FROM products WHERE id = 1'),
  puts: (store) => store.put('session', 1),
  gets: (store) => store.get('session'),
  increments: (store) => store.increment('requests'),
  updates: (store, { random }) => store.update(`cart/${random.integer(1, 50)}`, (n = 0) => n + 1),
  commands: ({ machines: { tally } }) => tally.commands.add(),
  async jobs(store) {
    const queue = store.queue('mail')
    if (!instancesWithWorker.has(store)) void queue.work(() => {}, { concurrency: 8 })
    instancesWithWorker.add(store)
    const { id } = await queue.add(1)
    expect(await queue.get(id, { wait: '10s' })).toMatchObject({ state: 'done' })
  },
  async messages(store, { random }) {
    const channel = store.channel(`user/${random.integer(1, 50)}`)
    const subscription = channel.subscribe()
    const { id } = await channel.publish('hello')
    for await (const received of subscription) if (received.id === id) break
  },
  'bursts of messages'(store) {
    const channel = store.channel('broadcasts')
    return Promise.all(Array.from({ length: 20 }, () => channel.publish('x'.repeat(1000))))
  },
  locks: (store) => store.lock('report', () => {}),
} satisfies Record<string, Call>

export type Kind = keyof typeof calls

export const kinds = Object.keys(calls) as Kind[]

/**
 * Calls per second, which arrive at random times and instances, whether or not earlier ones have
 * ended. With `loop`, each instance makes its next call when its previous call has ended.
 */
export type Arrivals = number | 'loop'

export interface Figures {
  readonly perSecond: number
  readonly medianMs: number
  readonly p99Ms: number
}

/** Makes the first call on each instance, which opens its session and activates features. */
export async function warmUp(service: Service, kind: Kind): Promise<void> {
  for (const instance of service.instances) await calls[kind](instance, service)
}

/** Runs a load, and waits for all of its calls. Rejects if one of them fails. */
export async function measure(...load: Parameters<typeof runLoad>): Promise<Figures> {
  const { failures, ...figures } = await runLoad(...load)
  expect(failures, `the failures of ${load[1]}`).toEqual([])
  return figures
}

/** Like `measure`, but returns the errors of the failed calls. */
export async function runLoad(
  service: Service,
  kind: Kind,
  arrivals: Arrivals,
  forMs: number,
): Promise<Figures & { readonly failures: readonly unknown[] }> {
  const { instances, now } = service
  const endsAt = now() + forMs
  const latenciesMs: number[] = []
  const failures: unknown[] = []
  let endedInTime = 0
  const call = async (instance: Instance): Promise<void> => {
    const calledAt = now()
    await calls[kind](instance, service).catch((error) => failures.push(error))
    latenciesMs.push(now() - calledAt)
    if (now() <= endsAt) endedInTime += 1
  }
  const loop = async (instance: Instance): Promise<void> => {
    while (now() < endsAt && failures.length === 0) await call(instance)
  }
  const running: Promise<void>[] = []
  if (arrivals === 'loop') running.push(...instances.map(loop))
  else {
    const random = service.random.fork(kind)
    while (now() < endsAt) {
      running.push(call(random.pick(instances)))
      await service.sleep((-Math.log(1 - random.float()) * 1000) / arrivals)
    }
  }
  await Promise.all(running)
  latenciesMs.sort((a, b) => a - b)
  const p99Ms = latenciesMs[Math.floor(0.99 * latenciesMs.length)] ?? Infinity
  const medianMs = latenciesMs[latenciesMs.length >> 1] ?? Infinity
  return { perSecond: (1000 * endedInTime) / forMs, medianMs, p99Ms, failures }
}
