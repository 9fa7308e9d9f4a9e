/** The cases for locks, leases, elections and tasks, and for the store as a whole. */
import { AsyncResource } from 'node:async_hooks'
import { once } from 'node:events'
import type { MemberStore, Slot, Store } from 'kontiki'
import { aborted, fail, inTurn, outcome, request, take, together, tracked } from './observation.ts'
import type { Cases } from './placements.ts'

/** No pause of a busy machine ends such a lease. */
const long = { ttl: '10m' }

export const lockCases: Cases<Store> = {
  lock: (store, key) =>
    inTurn(
      () => store.lock(key, () => 'result', long),
      () => store.lock(key, fail, long),
      () => store.lock(key, fail, aborted),
      () => store.lock(key, fail, { ttl: -1 }),
      () => store.lock(key, () => store.lock(key, fail, { ...long, wait: false }), long),
    ),
  'concurrent locks'(store, key) {
    const tokens: number[] = []
    return together(() =>
      store.lock(
        key,
        async (held) => {
          const { fencingToken, signal } = tracked('LockHandle', held)
          const isHighest = tokens.every((token) => token < fencingToken)
          const count = tokens.push(fencingToken)
          await store.put(`data of ${key}`, 1)
          return [request.getStore(), signal.aborted, isHighest, count === tokens.length]
        },
        long,
      ),
    )
  },
  async 'a lock of several names'(store, key) {
    const tryOne = () => store.lock(`${key}b`, () => 'free', { ...long, wait: false })
    return inTurn(() => store.lock([`${key}a`, `${key}b`], tryOne, long), tryOne)
  },
  'isHeld of a lock': (store, key) =>
    store.lock(key, (held) => tracked('LockHandle', held).isHeld(), long),
  'a lock named by an object with toString': (store, key) =>
    outcome(() => store.lock({ toString: () => key } as string, () => 'held', long)),
  'a lock named by a number': (store) => outcome(() => store.lock(17 as never, () => 'held', long)),
  'an assignment to the signal of a lock': (store, key) =>
    outcome(() => store.lock(key, (held) => Object.assign(held, aborted).signal.aborted, long)),
  'a copy of a lock has its signal': (store, key) =>
    store.lock(key, (held) => ({ ...held }).signal instanceof AbortSignal, long),
  'the key of a lock in entries': (store, key) =>
    store.lock(
      key,
      () =>
        inTurn(
          async () => (await take(store.entries({ prefix: key }))).length,
          async () => (await take(store.entries({ prefix: key }, { internal: true }))).length,
        ),
      long,
    ),
  'a lock is released from outside'(store, key) {
    const release = AsyncResource.bind(async () => {
      for await (const lock of store.entries({ prefix: key }, { internal: true })) {
        await store.delete(lock.key)
      }
    })
    return outcome(() =>
      store.lock(
        key,
        async ({ signal }) => {
          await Promise.all([once(signal, 'abort'), release()])
          return 'late'
        },
        long,
      ),
    )
  },
  async 'retry of an action that deletes the prefix of its lock'(store, key) {
    let runs = 0
    const action = () => (++runs === 3 ? fail() : store.delete({ prefix: key }).then(() => 'ends'))
    const result = await outcome(() => store.retry(() => store.lock(key, action, long)))
    return { result, runs }
  },
  async lease(store, key) {
    const given = await store.lease(long.ttl)
    const lease = tracked('Lease', given)
    await store.put(key, 1, { lease: given })
    await store.update(key, () => 2)
    return inTurn(
      async () => [(await store.get(key))?.leaseId === lease.id, lease.isValid],
      () => lease.close(),
      async () => [await store.get(key), lease.isValid, lease.signal.aborted],
      () => store.put(key, 1, { lease: given }),
      () => store.lease(0),
    )
  },
  async election(store, key) {
    const election = tracked('Election', store.election(key))
    const first = tracked('Leadership', await election.campaign({ ...long, candidate: 'ada' }))
    const second = election.run(() => election.leader(), { ...long, candidate: 'bob' })
    return inTurn(
      async () => (await election.leader())?.fencingToken === first.fencingToken,
      () => take(election.observe(), 1),
      () => first.resign(),
      () => first.signal.aborted,
      () => second,
      () => election.leader(),
      () => election.run(fail, long),
      () => election.campaign(aborted),
      () => together(() => election.run(() => request.getStore(), long)),
    )
  },
  async 'isHeld of a leadership'(store, key) {
    const { isHeld, resign } = tracked('Leadership', await store.election(key).campaign(long))
    return inTurn(isHeld, resign, isHeld)
  },
}

/** Runs a task once, and settles like that run. */
async function firstRun(store: Store, key: string, task: (slot: Slot) => unknown) {
  const stop = new AbortController()
  let ended: Promise<void> | undefined
  try {
    return await new Promise((resolve, onError) => {
      const run = (slot: Slot) => resolve(task(tracked('Slot', slot)))
      ended = store.every(key, '1d', run, { signal: stop.signal, onError })
    })
  } finally {
    stop.abort()
    await ended
  }
}

/** The last case closes the store. */
export const storeCases: Cases<MemberStore> = {
  'concurrent tasks': (store, key) =>
    together((user) =>
      firstRun(store, key + user, ({ time, signal, fencingToken }) => {
        return [request.getStore(), time.getUTCHours(), signal.aborted, { fencingToken }]
      }),
    ),
  'isHeld of a task': (store, key) => firstRun(store, key, (slot) => slot.isHeld()),
  async 'a task fails'(store, key) {
    const stop = new AbortController()
    const onError = (error: unknown) => stop.abort([error, request.getStore()])
    await request.run('ada', () => store.every(key, '1d', fail, { signal: stop.signal, onError }))
    return stop.signal.reason
  },
  schedules: (store, key) =>
    inTurn(
      ...['30 2 * * *', 5, 0, 'often'].map((one) => () => store.every(key, one, fail, aborted)),
    ),
  async queue(store, key) {
    const queue = store.queue<number, number>(key)
    const stop = new AbortController()
    const worked = queue.work((n) => 2 * n, { ...long, signal: stop.signal })
    const added = await inTurn(...[1, 2].map((n) => () => queue.add(n, { id: 'a' })))
    const job = await queue.get('a', { wait: '1m' })
    stop.abort()
    return [added, job?.state, job?.result, await worked, await queue.counts()]
  },
  retry(store, _, { KontikiError }) {
    let runs = 0
    const timeOutOnce = async () => {
      if (++runs === 1) throw new KontikiError('TIMEOUT', 'unknown', 'no answer')
      return runs
    }
    return inTurn(
      () => store.retry(timeOutOnce),
      () => store.retry(fail),
      () => store.retry(fail, aborted),
      () => together(() => store.retry(async () => request.getStore())),
    )
  },
  ready: (store) =>
    inTurn(
      () => store.ready(),
      () => store.ready(aborted),
    ),
  health: (store) => 'server' in store && store.health(),
  'the server of a store': (store) => 'server' in store && store.server.status().id,
  async close(store, key) {
    const lease = await store.lease(long.ttl)
    const watching = outcome(() => take(store.watch(key)))
    return inTurn(
      () => store.close(),
      () => watching,
      () => lease.signal.aborted,
      () => store.get(key),
      () => store.put(key, 1),
      () => store.update(key, fail),
      () => store.lock(key, fail),
      () => store.close(),
    )
  },
}
