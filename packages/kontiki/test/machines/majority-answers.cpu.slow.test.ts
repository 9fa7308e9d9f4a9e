/** No caller gets a result that the majority does not share, in simulated time. */
import { expect, test } from 'vitest'
import { Random } from '../../src/base/random.ts'
import { original } from '../../src/index.ts'
import { charging, type Program, type Shop, startShop } from './shop-cluster.ts'

const changed: Program = { order: charging(11) }

const deploys = ['a', 'b', 'c', 'ab', 'bc', 'ca', 'abc', 'cba'].flatMap((order) => {
  return (['close', 'kill'] as const).flatMap((how) =>
    [true, false].map((busy) => ({ order, how, busy })),
  )
})

// Without load during the deploy, no replay shows the change, and it can reach a majority.
test.each(deploys)(
  'a deploy without a version to $order ($how, busy: $busy) acknowledges only final results',
  async ({ order, how, busy }) => {
    const { cluster, stopped, deploy, call, prices } = await startShop()
    const random = new Random(`${order} ${how}`)
    const acknowledged = new Map<number, unknown>()
    let [lastId, isOver] = [0, false]
    const load = async () => {
      for (; !isOver; await cluster.sleep(random.pick([0, 0, 5, 50]))) {
        const id = ++lastId
        // Each member answers its own calls, also as a follower.
        const via = random.pick([...cluster.running.values()].filter((one) => !stopped.has(one.id)))
        const note = (reply: unknown) => acknowledged.set(id, Object(reply).value)
        // The calls of a killed member never end.
        await Promise.race([
          via.propose(['order', id] as never).then(note, () => {}),
          cluster.sleep(500),
        ])
      }
    }
    const loads = busy ? [load(), load(), load()] : []
    for (const id of order) {
      await cluster.sleep(random.between(20, 1200))
      if (stopped.size === 0) await deploy(id, changed, how)
    }
    loads.push(load())
    await cluster.sleep(3000)
    isOver = true
    await Promise.all(loads)

    const isMajority = !busy && order.length > 1
    expect(stopped.size).toBe(isMajority && order.length === 3 ? 0 : 1)
    for (const [id, { code }] of [...stopped]) {
      expect(code).toMatch(/^(DIVERGED|REPLAY_CHANGED)$/)
      await deploy(id, isMajority ? changed : {})
    }
    expect(await call('order', 0)).toBe(isMajority ? 11 : 10)
    await cluster.sleep(3000)
    expect([stopped.size, acknowledged.size > 20]).toEqual([0, true])
    for (const server of cluster.running.values()) {
      const final = await prices(server, { consistency: 'stale' })
      expect([...acknowledged].filter(([id, price]) => final.get(id) !== price)).toEqual([])
    }
  },
)

test.each([...'abc'])('the leader %s stops instead of giving its own result', async (id) => {
  const quoting = (price: number): Program => ({ order: () => price })
  const { cluster, stopped, call } = await startShop((one) => quoting(one === id ? 11 : 10))
  await cluster.admin().transferLeadership(id)
  expect(await call('order', 1)).toBe(10)
  expect([...stopped.keys()]).toEqual([id])
  expect(stopped.get(id)?.message).toMatch(/start this member with the program that [abc] runs/)
})

test('a member that differs answers no query while the third is down', async () => {
  const silent = (price: number): Program => ({ order: (...all) => void charging(price)(...all) })
  const { cluster, stopped, open, call, prices } = await startShop((id) =>
    silent(id === 'a' ? 11 : 10),
  )
  await cluster.close('c')
  const [a, b] = [cluster.running.get('a'), cluster.running.get('b')]
  const ordered = call('order', 1).catch((error) => error)
  await cluster.sleep(500)
  await expect(prices(a)).rejects.toMatchObject({ code: 'DIVERGED' })
  expect(await ordered).toMatchObject({ code: 'DIVERGED', outcome: 'unknown' })
  await cluster.waitFor('both report it', () => a?.status().dispute && b?.status().dispute)
  await open('c', silent(10))
  await cluster.waitFor('the stop', () => stopped.has('a'))
  expect([await prices(), b?.status().dispute]).toEqual([new Map([[1, 10]]), undefined])
})

test.each([...'ab'])('%s is told the remedy if a returning member outvotes it', async (wrong) => {
  const { cluster, stopped, open, call } = await startShop((id) => (id === wrong ? changed : {}))
  await cluster.close('c')
  await cluster.sleep(1500)
  await call('order', 1).catch(() => {})
  await cluster.sleep(1500)
  await open('c', {})
  await cluster.waitFor('the stop', () => stopped.has(wrong))
  expect(stopped.get(wrong)?.message).toContain('start this member with the program that')
})

test('a minority that is dead or slow delays no answer', async () => {
  const { cluster, call, prices } = await startShop(undefined, 'abcde')
  const leader = await cluster.leader()
  const [dead = '', slow = '', reader = ''] = [...'abcde'].filter((id) => id !== leader.id)
  await call('order', 0)
  cluster.kill(dead)
  cluster.diskOf(slow).isHung = true
  for (let id = 1; id <= 20; id++) {
    const startedAt = cluster.now
    await call('order', id)
    expect((await prices(cluster.running.get(reader))).size).toBe(id + 1)
    // A message takes at most 2 ms, and a heartbeat would take much longer.
    expect(cluster.now - startedAt).toBeLessThan(30)
  }
})

test('a rewritten command and a reworded refusal need no version', async () => {
  const { cluster, stopped, warnings, deploy, call } = await startShop()
  const rewritten: Program = {
    refusal: 'sorry',
    order(state, id) {
      state.orders = new Map([...state.orders, [id, { price: 10 }]])
      return 10
    },
  }
  await call('pad', 2000)
  for (const [at, id] of [...'abca'].entries()) {
    expect(await call('order', at)).toBe(10)
    await expect(call('refuse')).rejects.toMatchObject({ code: 'REFUSED' })
    await cluster.sleep(1500)
    await deploy(id, rewritten)
  }
  expect([stopped.size, warnings]).toEqual([0, []])
})

test.each(['a', 'abc'])('a changed replay of a large state stops a member of %s', async (ids) => {
  const silent = (price: number): Program => ({ order: (...all) => void charging(price)(...all) })
  const { stopped, deploy, call } = await startShop(() => silent(10), ids)
  await call('pad', 2000)
  await call('order', 1)
  await deploy('a', silent(11))
  expect(stopped.get('a')?.code).toBe('REPLAY_CHANGED')
})

test.each([0, 2000])('a change that bypasses the draft is found beside %i KB', async (size) => {
  const order = (price: number) => (state: Shop, id: number) =>
    void charging(price)(original(state), id)
  const { cluster, stopped, call } = await startShop((id) => ({
    order: order(id === 'b' ? 11 : 10),
  }))
  await call('pad', size)
  await call('order', 1)
  await cluster.waitFor('the stop', () => stopped.size > 0)
  expect([...stopped.keys()]).toEqual(['b'])
})

test('a migration that differs on one member gives no answer there, at any size', async () => {
  const { cluster, stopped, deploy, call, prices } = await startShop()
  for (let round = 0; round < 3; round++) await call('pad', 2000)
  await call('order', 1)
  for (const id of 'abc') {
    const migrate = { 2: (state: Shop) => void charging(id === 'b' ? 21 : 20)(state, 1) }
    await deploy(id, { version: 2, migrate })
  }
  const seen = new Set<unknown>()
  const b = cluster.running.get('b')
  while (stopped.size === 0) seen.add((await prices(b).catch(() => null))?.get(1))
  expect([[...stopped.keys()], seen.has(21), await prices()]).toEqual([
    ['b'],
    false,
    new Map([[1, 20]]),
  ])
})

test('large states with their own snapshots are compared at those', async () => {
  const own = (price: number): Program => ({
    order: (...all) => void charging(price)(...all),
    snapshot: ({ orders, padding }) => [Buffer.from(JSON.stringify([[...orders], padding]))],
    restore: () => expect.fail('no member restarts'),
  })
  const { cluster, stopped, warnings, call } = await startShop((id) => own(id === 'b' ? 11 : 10))
  await call('pad', 2000)
  await cluster.sleep(5000)
  for (let id = 0; id < 150 && warnings.length === 0; id++) {
    await call('order', id)
    await cluster.sleep(1000)
  }
  expect(warnings).toContainEqual(expect.stringMatching(/on b and [ac] differ .* snapshots$/))
  expect(stopped.size).toBe(0)
})
