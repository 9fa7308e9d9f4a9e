/** Counts the round trips of a member's calls, in simulated time, with a delay between members. */
import { readBarrier } from 'kontiki/internal/consensus/replica/index.js'
import { clientQueryRequest } from 'kontiki/internal/consensus/wire/index.js'
import { expect, test } from 'vitest'
import { delayMs, openMembers } from '../../../../test/harness/distant-members.ts'

test.each(['leader', 'follower'] as const)(
  'each call takes one round trip at the %s, and a command of a machine two',
  async (role) => {
    const { cluster, finish, [role]: store } = await openMembers()
    const now = () => cluster.nowMs
    const calls: Record<string, () => Promise<number>> = {
      put: () => store.put('stock', 1).then(now),
      'put without a session': () => store.put('stock', 2, { session: false }).then(now),
      increment: () => store.increment('n').then(now),
      get: () => store.get('stock').then(now),
      entries: () => store.entries({ prefix: 'stock' }).next().then(now),
      update: () => store.update('stock', (n = 0) => n + 1).then(now),
      'update that throws': () => store.update('stock', () => expect.fail()).then(now, now),
      'lock with a new lease': () => store.lock('l', now),
      'lock with a renewed lease': () => store.lock('l', now),
      'command of a machine': () => store.machines.tally.commands.add().then(now),
      'query of a machine': () => store.machines.tally.queries.count().then(now),
    }
    for (const [name, call] of Object.entries(calls)) {
      await cluster.run(1500)
      const beganAt = now()
      const trips = Math.round(((await finish(call())) - beganAt) / (2 * delayMs))
      // The members agree on the result of a command before anyone sees it.
      expect.soft(trips, name).toBe(name === 'command of a machine' ? 2 : 1)
    }
  },
)

test('every member reads a write as soon as a follower has answered it', async () => {
  const { finish, leader, follower, other } = await openMembers()
  const read = () =>
    Promise.all([leader, follower, other].map(async (store) => (await store.get('stock'))?.value))
  for (const value of [1, 2, 3]) {
    expect(await finish(follower.put('stock', value).then(read))).toEqual([value, value, value])
  }
})

test.each(['a value', 'an error'])('%s from an old copy does not end an update', async (kind) => {
  const { cluster, finish, leader, follower, other } = await openMembers()
  await finish(follower.put('stock', 1))
  cluster.partition([leader.id, other.id], [follower.id])
  await finish(leader.put('stock', 10))
  const seen: unknown[] = []
  const updated = follower.update('stock', (n = 0) => {
    seen.push(n)
    if (n === 1 && kind === 'an error') throw new Error('too little')
    return n + 1
  })
  await cluster.run(1)
  cluster.heal()
  expect([await finish(updated), seen]).toEqual([11, [1, 10]])
})

test('an update has the same result on each old copy as on a current one', async () => {
  const { cluster, finish, leader, follower, other } = await openMembers()
  const changes = [
    (n = 0) => n + 1,
    (n?: number) => n,
    (n?: number) => (n === undefined ? undefined : n + 1),
    (n?: number) => (n === 1 ? undefined : 5),
    (n?: number) => n ?? expect.fail(),
  ]
  const histories = [
    [undefined, 10],
    [1, undefined],
    [1, 10],
  ]
  for (const [at, change] of changes.entries()) {
    for (const [old, current] of histories) {
      const [key, reference] = [`${at} ${old} ${current}`, `reference ${at} ${old} ${current}`]
      const set = (store: typeof leader, value?: number) => {
        const write = (name: string) => (value ? store.put(name, value) : store.delete(name))
        return finish(Promise.all([key, reference].map(write)))
      }
      const update = async (store: typeof leader, name: string) => {
        const result = await store.update(name, change as () => number).catch(() => 'error')
        return [result, (await store.get(name))?.value]
      }
      await set(follower, old)
      await cluster.run(4 * delayMs)
      cluster.partition([leader.id, other.id], [follower.id])
      await set(leader, current)
      const updated = update(follower, key)
      await cluster.run(1)
      cluster.heal()
      expect(await finish(updated), key).toEqual(await finish(update(leader, reference)))
    }
  }
})

test('a lock that is aborted at any moment does not hold up the next holder', async () => {
  const { cluster, finish, follower, other } = await openMembers()
  for (let afterMs = 1; afterMs < 4 * delayMs; afterMs += delayMs / 2) {
    const abort = new AbortController()
    // A time to live that no earlier lock had needs a new lease.
    const settings = { ttl: 60 + afterMs, signal: abort.signal }
    const ended = Promise.allSettled([follower.lock('l', () => {}, settings)])
    await cluster.run(afterMs)
    abort.abort()
    await finish(ended)
    await cluster.run(4 * delayMs)
    const next = other.lock('l', () => 'acquired', { wait: '2s' })
    expect(await finish(next), `after ${afterMs} ms`).toBe('acquired')
  }
})

test('only a connected member spares the leader its round of heartbeats', async () => {
  const { cluster, leader, follower, other } = await openMembers()
  const term = cluster.status(leader.id)?.term
  const answersTo = async (origin: string): Promise<string[]> => {
    const statuses: string[] = []
    const request = clientQueryRequest(1, 'linearizable', readBarrier, origin, term)
    leader.member.handleClient(request, ({ status }) => statuses.push(status))
    await cluster.run(delayMs)
    return [...statuses]
  }
  expect(await answersTo(follower.id)).toEqual(['ok'])
  cluster.crash(follower.id, 'kill')
  await cluster.run(4 * delayMs)
  expect([await answersTo(follower.id), await answersTo(other.id)]).toEqual([[], ['ok']])
})
