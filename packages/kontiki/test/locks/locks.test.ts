/** The names, waits and leases of locks, and locks among data, in simulated time. */

import type { SimulatedStore } from '@kontiki/testing'
import { LockBusyError } from 'kontiki'
import { decodeHolder } from 'kontiki/internal/store/locks/index.js'
import { RemoteConnection } from 'kontiki/internal/store/open-store/index.js'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { collectWarnings } from '../../../../test/harness/warnings.ts'
import { hold, open } from './lock-holders.ts'

test('an action can replace the signal of its handle', async () => {
  const { signal } = new AbortController()
  const copy = await open().ada.lock('job', (lock) => ({ ...Object.assign(lock, { signal }) }))
  expect(copy.signal).toBe(signal)
})

test.each([[undefined], [null], [{ id: 7 }], [Number.NaN], [[]], [['a', undefined]], [[['a']]]])(
  'the name %j is refused',
  async (name) => {
    const { ada } = open()
    const action = vi.fn()
    await expect(ada.lock(name as never, action)).rejects.toMatchObject({ name: 'OptionError' })
    expect(() => ada.election(name as never)).toThrow('the name of an election must be a string')
    expect(action).not.toHaveBeenCalled()
  },
)

test.each([17, 17n, { toString: () => '17' }])(
  'an id names the lock of its text (%#)',
  async (id) => {
    const { ada, bob } = open()
    const call = ada.lock(id as never, () => bob.lock('17', () => {}, { wait: false }))
    await expect(call).rejects.toMatchObject({ code: 'LOCK_BUSY' })
  },
)

describe('a wait for the same program', () => {
  test('warns if one action keeps it waiting', async () => {
    const warnings = collectWarnings()
    const { cluster, ada } = open()
    ada.lock('outer', () => ada.lock(['other', 'outer'], () => {})).catch(() => {})
    const election = ada.election('boss')
    election.run(() => election.campaign()).catch(() => {})
    await cluster.run(12_000)
    expect(warnings.map((text) => /'(\w+)' has waited 10 s/.exec(text)?.[1]).sort()).toEqual([
      'boss',
      'outer',
    ])
  })

  test('does not warn of many short actions, or of another program', async () => {
    const warnings = collectWarnings()
    const { ada, bob } = open()
    const short = Array.from({ length: 12 }, () => ada.lock('busy', () => ada.sleep(2000)))
    const long = [ada, bob].map((store) => store.lock('long', () => store.sleep(25_000)))
    await Promise.all([...short, ...long])
    expect(warnings).toEqual([])
  })
})

describe('other keys below the name', () => {
  async function amongData() {
    const opened = open()
    const lease = await opened.eve.lease('1m')
    await opened.eve.put('cart/item', 1)
    await opened.eve.put('cart/abc', 2, { lease })
    await opened.eve.election('cart/7').campaign()
    return { ...opened, lease }
  }

  test.each([true, false, '1ms'])('do not block a lock with wait: %s', async (wait) => {
    const warnings = collectWarnings()
    const { ada, bob } = await amongData()
    const inner = () => bob.lock('cart', () => 'ran', { wait: false }).catch(({ code }) => code)
    expect(await ada.lock('cart', inner, { wait })).toBe('LOCK_BUSY')
    expect(warnings).toEqual([])
  })

  test('do not hide a holder from a waiter, even on a later page', async () => {
    const { cluster, ada, bob, eve } = await amongData()
    const first = hold(ada, 'cart')
    await cluster.until(() => first.lock !== null)
    for (let page = 0; page < 11; page++) {
      const puts = Array.from({ length: 100 }, (_, at) => ({
        put: `cart/-${page}.${at}`,
        value: 1,
      }))
      await eve.transaction({ do: puts })
    }
    const second = hold(bob, 'cart')
    await cluster.run(2000)
    expect(second.lock).toBeNull()
    first.release()
    await cluster.until(() => second.lock !== null)
  })

  test("do not hide a holder of etcd's package concurrency", async () => {
    const { cluster, ada, eve, lease } = await amongData()
    await eve.put(`cart/${lease.id.toString(16)}`, '', { lease })
    const waiter = hold(ada, 'cart')
    await cluster.run(2000)
    expect(waiter.lock).toBeNull()
    await lease.close()
    await cluster.until(() => waiter.lock !== null)
  })

  test('are not taken for the leader of an election', async () => {
    const { ada, bob } = await amongData()
    const leaders = bob.election('cart').observe()
    expect((await leaders.next()).value).toBeNull()
    const { fencingToken } = await ada.election('cart').campaign()
    expect((await leaders.next()).value).toEqual({ candidate: 'ada', fencingToken })
  })
})

describe('wait in an outage', () => {
  test.each([
    ['before the call', 0, 'TIMEOUT'],
    ['during the wait', 500, 'LOCK_BUSY'],
  ])('that begins %s is kept', async (_, afterMs, code) => {
    const { cluster, ada, bob } = open()
    const holder = hold(ada, 'job')
    await cluster.until(() => holder.lock !== null)
    const began = cluster.nowMs
    const call = bob.lock('job', () => {}, { wait: '2s', ttl: '30s' }).catch((error) => error)
    if (afterMs > 0) await cluster.run(afterMs)
    cluster.partition(['bob'])
    expect(await call).toMatchObject({ code, message: expect.stringContaining("lock 'job'") })
    expect(cluster.nowMs - began).toBeGreaterThanOrEqual(2000)
    expect(cluster.nowMs - began).toBeLessThan(2500)
  })

  test.each([
    ['5s', 5000],
    [false, 30_000],
  ])('of %s is kept if the lease of an earlier lock ends before it', async (wait, ms) => {
    const { cluster, ada } = open()
    await ada.ready()
    await ada.lock('job', () => {}, { ttl: '2s' })
    cluster.partition(['ada'])
    const began = cluster.nowMs
    const call = ada.lock('job', () => {}, { wait, ttl: '2s' })
    await expect(call).rejects.toMatchObject({ code: 'TIMEOUT' })
    expect(cluster.nowMs - began).toBeGreaterThanOrEqual(ms)
    expect(cluster.nowMs - began).toBeLessThan(ms + 500)
  })

  test('that outlasts the lease of an earlier lock ends with a new lease', async () => {
    const { cluster, ada } = open()
    await ada.ready()
    await ada.lock('job', () => {}, { ttl: '1s' })
    cluster.partition(['ada'])
    const call = ada.lock('job', ({ isHeld }) => isHeld(), { wait: '20s', ttl: '1s' })
    await cluster.run(3000)
    cluster.heal()
    expect(await call).toBe(true)
  })
})

test.each([1, 2000])('calls keep their order beside a lease of %d ms ago', async (idleMs) => {
  const { cluster, ada } = open()
  await ada.ready()
  await Promise.all(['a', 'b'].map((name) => ada.lock(name, () => {})))
  await cluster.run(idleMs)
  const order: number[] = []
  const ttls = [20, 10, 30, 10, 10]
  await Promise.all(ttls.map((ttl, at) => ada.lock('job', () => order.push(at), { ttl })))
  expect(order).toEqual([0, 1, 2, 3, 4])
})

test('calls keep their order if a call between them fails', async () => {
  const { ada } = open()
  await ada.ready()
  await ada.lock('other', () => {})
  const order: string[] = []
  const first = ada.lock('job', () => order.push('first'), { ttl: 20 })
  await expect(ada.lock('job', () => {}, { ttl: 'soon' })).rejects.toThrow(/ttl must be/)
  await Promise.all([first, ada.lock('job', () => order.push('last'))])
  expect(order).toEqual(['first', 'last'])
})

test('a copy or a proxy of a handle has the signal of the lock', async () => {
  const { ada } = open()
  const handles = await ada.lock('job', (lock) => [lock, { ...lock }, new Proxy(lock, {})] as const)
  expect(Reflect.ownKeys(handles[1]).sort()).toEqual(['fencingToken', 'isHeld', 'signal'])
  expect(handles[0].signal.aborted).toBe(true)
  for (const { signal } of handles) expect(signal).toBe(handles[0].signal)
})

test("a lock's key names its holder", async () => {
  const proposals = vi.spyOn(RemoteConnection.prototype, 'propose')
  onTestFinished(() => proposals.mockRestore())
  await open().ada.lock('job', () => {})
  const operations = proposals.mock.calls.flatMap(([one]) => ('success' in one ? one.success : []))
  const values = operations.flatMap((one) => (one.kind === 'put' && one.value ? [one.value] : []))
  expect(values.map(decodeHolder)).toEqual([{ host: 'ada', pid: 0 }])
})

describe('the lease of a released lock', () => {
  const commitIndexOf = (cluster: ReturnType<typeof open>['cluster']) => {
    return Math.max(...cluster.serverIds.map((id) => cluster.status(id)?.commitIndex ?? 0))
  }

  async function keyWhileHeld(store: SimulatedStore, name: string, ttl = '10s'): Promise<string> {
    const first = async () => {
      for await (const { key } of store.entries({ prefix: name }, { internal: true })) return key
      throw new Error('the lock has no key')
    }
    return (await store.lock(name, first, { ttl })).slice(name.length)
  }

  test('serves the next lock, which costs one command to take and one to release', async () => {
    const { cluster, ada } = open()
    await ada.lock('first', () => {})
    const before = commitIndexOf(cluster)
    for (let count = 0; count < 10; count++) await ada.lock(`job/${count}`, () => {})
    expect(commitIndexOf(cluster) - before).toBe(20)
  })

  test('serves only locks with its ttl, and only within its first ttl', async () => {
    const { ada } = open()
    const lease = await keyWhileHeld(ada, 'a')
    expect(await keyWhileHeld(ada, 'b', '20s')).not.toBe(lease)
    await ada.sleep(8000)
    expect(await keyWhileHeld(ada, 'c')).toBe(lease)
    await ada.sleep(2000)
    expect(await keyWhileHeld(ada, 'd')).not.toBe(lease)
  })

  test('is renewed if it is old, so that a holder survives a pause below its ttl', async () => {
    const { cluster, ada, bob } = open()
    await ada.lock('first', () => {})
    await ada.sleep(8000)
    const holder = hold(ada, 'job', '10s')
    await cluster.until(() => holder.lock !== null)
    ada.pause()
    await bob.sleep(8000)
    await expect(bob.lock('job', () => {}, { wait: false })).rejects.toThrow(LockBusyError)
    expect(holder.lock?.isHeld()).toBe(true)
  })

  test('does not keep the handle of the released lock alive', async () => {
    const { ada } = open()
    const old = await ada.lock('a', (lock) => lock)
    await ada.lock('a', (lock) => {
      expect([old.isHeld(), old.signal.aborted, lock.isHeld()]).toEqual([false, true, true])
      expect(lock.fencingToken).toBeGreaterThan(old.fencingToken)
    })
  })
})
