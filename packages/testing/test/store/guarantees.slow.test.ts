/** What the guide promises of locks, leases and periodic tasks, in simulated time. */
import { bytesCodec, type HeldLock, MissedRunsError, StoreError } from 'kontiki'
import { RemoteConnection } from 'kontiki/internal/store/open-store/index.js'
import { ConnectionWatches } from 'kontiki/internal/store/watches/index.js'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { collectWarnings } from '../../../../test/harness/warnings.ts'
import { openCluster, type SimulatedStore, type StoreClusterSettings } from '../../src/index.ts'

function open(settings: Partial<StoreClusterSettings> = {}) {
  const cluster = openCluster(3, { ...settings, store: true })
  onTestFinished(() => cluster.close())
  const [ada, bob, eve] = [cluster.connect('ada'), cluster.connect('bob'), cluster.connect('eve')]
  const operator = cluster.connect('operator', bytesCodec)
  const keysOf = async (prefix: string) => {
    const found = []
    for await (const entry of operator.entries({ prefix }, { internal: true })) found.push(entry)
    return found.sort((a, b) => a.createRevision - b.createRevision)
  }
  return { cluster, ada, bob, eve, operator, keysOf }
}

/** Asks for the lock `job`, and keeps it until `release` or its loss. */
function hold(store: SimulatedStore, ttl = '1m') {
  const holder = { lock: null as HeldLock | null, release: () => {} }
  const action = (lock: HeldLock) => {
    holder.lock = lock
    return new Promise<void>((resolve) => {
      holder.release = resolve
      lock.signal.addEventListener('abort', () => resolve())
    })
  }
  store.lock('job', action, { ttl }).catch(() => {})
  return holder
}

describe('a lock', () => {
  test('is lost at once with its key, and the next holder has a higher token', async () => {
    const { cluster, ada, bob, operator, keysOf } = open()
    const first = hold(ada)
    await cluster.until(() => first.lock !== null)
    const second = hold(bob)
    await cluster.run(500)
    await operator.delete((await keysOf('job/'))[0]?.key as string)
    await cluster.run(500)
    expect(first.lock?.signal.reason).toMatchObject({ code: 'leaseNotFound' })
    expect(second.lock?.signal.aborted).toBe(false)
    expect(second.lock?.fencingToken).toBeGreaterThan(first.lock?.fencingToken as number)
  })

  test('puts a waiter whose key was deleted behind the others', async () => {
    const { cluster, ada, bob, eve, operator, keysOf } = open()
    const holders = []
    for (const store of [ada, bob, eve]) {
      holders.push(hold(store))
      await cluster.run(1000)
    }
    await operator.delete((await keysOf('job/'))[1]?.key as string)
    await cluster.run(500)
    const order = []
    for (const at of [0, 2, 1]) {
      order.push(holders.map(({ lock }) => lock?.signal.aborted === false))
      holders[at]?.release()
      await cluster.run(500)
    }
    expect(order.map((held) => held.map(Number).join(''))).toEqual(['100', '001', '010'])
  })

  test('has one holder after all its keys were deleted', async () => {
    const { cluster, ada, bob, eve, operator } = open()
    const holders = [ada, bob, eve].map((store) => hold(store))
    await cluster.run(1000)
    await operator.delete({ prefix: 'job/' }, { internal: true })
    await cluster.run(1000)
    expect(holders.filter(({ lock }) => lock?.signal.aborted === false)).toHaveLength(1)
  })

  test('is lost at the next renewal if the server of its watch is behind', async () => {
    const watches = vi.spyOn(ConnectionWatches.prototype, 'changed')
    onTestFinished(() => watches.mockRestore())
    watches.mockReturnValue(new Promise(() => {}))
    const { cluster, ada, operator } = open()
    const holder = hold(ada, '3s')
    await cluster.until(() => holder.lock !== null)
    await operator.delete({ prefix: 'job/' }, { internal: true })
    await cluster.run(1100)
    expect(holder.lock?.signal.aborted).toBe(true)
  })

  test('is kept through compactions', async () => {
    const { cluster, ada, bob } = open({ historyMs: 500 })
    const holder = hold(ada, '2s')
    for (let count = 0; count < 10; count++) {
      await bob.put('other', count)
      await cluster.run(500)
    }
    expect(holder.lock?.signal.aborted).toBe(false)
  })

  test('is not begun by a program that was paused until it had lost its turn', async () => {
    for (let pauseAtMs = 1; ; pauseAtMs += 2) {
      const { cluster, ada, bob } = open()
      await Promise.all([ada.put('session', 1), bob.put('session', 2)])
      const paused = hold(ada, '1s')
      await cluster.run(pauseAtMs)
      if (paused.lock !== null) return
      ada.pause()
      await cluster.run(100)
      const other = hold(bob)
      await cluster.until(() => other.lock !== null)
      ada.resume()
      await cluster.run(200)
      expect(paused.lock).toBeNull()
    }
  })

  test('of a failed program is released at most two seconds after its time to live', async () => {
    const { cluster, ada, bob } = open()
    await bob.ready()
    const first = hold(ada, '10s')
    await cluster.until(() => first.lock !== null)
    ada.crash()
    const crashedAt = cluster.nowMs
    await bob.lock('job', () => {})
    expect(cluster.nowMs - crashedAt).toBeGreaterThan(9900)
    expect(cluster.nowMs - crashedAt).toBeLessThan(12_000)
  })

  test('has the key of etcd’s package concurrency', async () => {
    const { ada, keysOf } = open()
    const [entry] = await ada.lock('job', () => keysOf('job/'))
    expect(entry?.key).toBe(`job/${entry?.leaseId.toString(16)}`)
  })
})

describe('a lease', () => {
  test('is renewed three times in its time to live, and so notices a revocation', async () => {
    const { cluster, ada } = open()
    const asked = vi.spyOn(RemoteConnection.prototype, 'ask')
    onTestFinished(() => asked.mockRestore())
    const lease = await ada.lease('9s')
    await cluster.run(9500)
    expect(asked.mock.calls.filter(([{ kind }]) => kind === 'renewLease')).toHaveLength(3)
    asked.mockRejectedValue(new StoreError('leaseNotFound'))
    await cluster.run(3000)
    expect(lease.signal.aborted).toBe(true)
  })

  test('is not valid after a pause, although its timer has not fired', async () => {
    const { cluster, ada } = open()
    const lease = await ada.lease('1s')
    ada.pause()
    expect(lease.isValid).toBe(true)
    await cluster.run(1000)
    expect([lease.signal.aborted, lease.isValid]).toEqual([false, false])
  })
})

describe('an election', () => {
  /** Returns the names of the programs whose actions run and are not aborted. */
  function compete(stores: Record<string, SimulatedStore>): string[] {
    const working: string[] = []
    for (const [name, store] of Object.entries(stores)) {
      const work = ({ signal }: HeldLock) => {
        working.push(name)
        return new Promise((resolve) => {
          signal.addEventListener('abort', () => resolve(working.splice(working.indexOf(name), 1)))
        })
      }
      store
        .election('job')
        .run(work, { ttl: '3s' })
        .catch(() => {})
    }
    return working
  }

  test.each([1000, 5000, 20_000])('has one leader after an outage of %d ms', async (ms) => {
    const { cluster, ada, bob } = open()
    const working = compete({ ada, bob })
    await cluster.until(() => working.length > 0)
    for (const id of cluster.serverIds) cluster.crash(id)
    await cluster.run(ms)
    expect(working).toHaveLength(ms < 3000 ? 1 : 0)
    for (const id of cluster.serverIds) cluster.restart(id)
    await cluster.run(8000)
    expect(working).toHaveLength(1)
  })

  test('keeps its leader when a candidate in the middle fails', async () => {
    const { cluster, ada, bob, eve } = open()
    const candidates = []
    for (const [name, store] of Object.entries({ ada, bob, eve })) {
      candidates.push(compete({ [name]: store }))
      await cluster.run(1000)
    }
    bob.crash()
    await cluster.run(6000)
    expect(candidates).toEqual([['ada'], [], []])
  })

  test('stops a leader that is cut off before it elects the next one', async () => {
    const { cluster, ada, bob } = open()
    const { signal } = await ada.election('job').campaign({ ttl: '3s' })
    cluster.partition(['ada'])
    await bob.election('job').campaign()
    expect(signal.aborted).toBe(true)
  })
})

describe('closing a store', () => {
  test('revokes its leases, and ends its leadership and its wait for a lock', async () => {
    const { cluster, ada, bob, keysOf } = open()
    await ada.put('worker', 1, { lease: await ada.lease('1h') })
    const { signal } = await ada.election('boss').campaign({ ttl: '1h' })
    const other = hold(bob)
    await cluster.until(() => other.lock !== null)
    hold(ada)
    await cluster.run(500)
    expect(await keysOf('')).toHaveLength(4)
    await ada.close()
    expect(signal.reason).toMatchObject({ code: 'CLOSED' })
    expect(await keysOf('')).toHaveLength(1)
  })

  test('releases a lock only after its action has ended', async () => {
    const { cluster, ada, bob } = open()
    const events: string[] = []
    void ada.lock('job', async ({ signal }) => {
      events.push('ada begins')
      await new Promise((resolve) => signal.addEventListener('abort', resolve))
      await bob.sleep(2000)
      await ada.put('last words', 1)
      events.push('ada ends')
    })
    await cluster.until(() => events.length > 0)
    const next = bob.lock('job', () => events.push('bob begins'))
    const closedAt = cluster.nowMs
    await ada.close()
    await next
    expect(events).toEqual(['ada begins', 'ada ends', 'bob begins'])
    expect(cluster.nowMs - closedAt).toBeLessThan(2500)
  })

  test('ends also inside an action, and without a majority', async () => {
    const { cluster, ada, bob } = open()
    await bob.ready()
    const lockedAt = cluster.nowMs
    await ada.lock('job', () => ada.close(), { ttl: '1h' })
    expect(Math.floor((cluster.nowMs - lockedAt) / 1000)).toBe(5)
    await bob.lease('1h')
    cluster.partition(['bob'])
    const closedAt = cluster.nowMs
    await bob.close()
    expect(cluster.nowMs - closedAt).toBeLessThanOrEqual(1000)
  })
})

describe('a periodic task', () => {
  /** Runs `task` every 10 s. Records the numbers of the intervals that had a run or were missed. */
  function repeat(store: SimulatedStore, task: () => unknown = () => {}) {
    const seen = { runs: [] as number[], missed: [] as number[] }
    const onError = (error: unknown): void => {
      if (!(error instanceof MissedRunsError)) throw error
      const first = error.first.getTime() / 10_000
      for (let at = 0; at < error.count; at++) seen.missed.push(first + at)
    }
    const run = ({ time }: { time: Date }) => seen.runs.push(time.getTime() / 10_000) && task()
    void store.every('task', '10s', run, { onError })
    return seen
  }

  test('runs an interval whose claim is answered after the timeout', async () => {
    for (let offsetMs = 10; offsetMs < 34; offsetMs += 4) {
      const { cluster, ada } = open({ timeoutMs: 1000 })
      const seen = repeat(ada)
      await cluster.run(10_000 + offsetMs - cluster.nowMs)
      cluster.partition(['ada'])
      await cluster.run(2000)
      cluster.heal()
      await cluster.until(() => seen.runs.includes(2))
      expect(seen).toEqual({ runs: [0, 1, 2], missed: [] })
    }
  })

  test('loses no interval to a program that closes while it claims one', async () => {
    for (let offsetMs = 10; offsetMs < 60; offsetMs += 4) {
      const { cluster, ada, bob } = open()
      const first = repeat(ada)
      await cluster.run(10_000 + offsetMs - cluster.nowMs)
      const second = repeat(bob)
      await ada.close()
      await cluster.until(() => second.runs.includes(2))
      const all = [...first.runs, ...second.runs, ...first.missed, ...second.missed]
      expect(all).toEqual([0, 1, 2])
    }
  })

  test('aborts the signal of a run when the run has ended', async () => {
    const { cluster, ada } = open()
    const signals: AbortSignal[] = []
    void ada.every('task', '1h', ({ signal }) => signals.push(signal))
    await cluster.run(2000)
    expect(signals).toMatchObject([{ aborted: true }])
  })

  test('reports the intervals of an outage', async () => {
    const { cluster, ada } = open()
    const seen = repeat(ada)
    await cluster.run(5000)
    cluster.partition(['ada'])
    await cluster.run(27_000)
    cluster.heal()
    await cluster.until(() => seen.runs.length === 2)
    expect(seen).toEqual({ runs: [0, 3], missed: [1, 2] })
  })

  test('reports the intervals that a long run has covered', async () => {
    const { cluster, ada } = open()
    const seen = repeat(ada, () => seen.runs.length === 1 && ada.sleep(25_000))
    await cluster.until(() => seen.runs.length === 2)
    expect(seen).toEqual({ runs: [0, 2], missed: [1] })
  })

  test('does not report the intervals before its program began', async () => {
    const { cluster, ada, bob, keysOf } = open()
    const first = repeat(ada)
    await cluster.run(5000)
    await ada.close()
    await cluster.run(30_000)
    const second = repeat(bob)
    await cluster.run(1000)
    expect([first, second]).toEqual([0, 3].map((run) => ({ runs: [run], missed: [] })))
    const keys = (await keysOf('every/')).map(({ key }) => key)
    expect(keys.sort()).toEqual(['every/task', 'every/task:status'])
  })

  test.each([
    ['waits for a record of up to a minute ahead', 50_000, 6],
    ['ignores a record from a clock that was further ahead', 70_000, 0],
  ])('%s', async (_, recordMs, firstRun) => {
    const { cluster, ada } = open()
    await ada.put('every/task', new Date(recordMs).toISOString(), { internal: true })
    const seen = repeat(ada)
    await cluster.run(firstRun * 10_000 + 5000)
    expect(seen).toEqual({ runs: [firstRun], missed: [] })
  })

  test('turns errors into warnings of the process, also after the loss of its lock', async () => {
    const warnings = collectWarnings()
    const { cluster, ada, operator } = open()
    void ada.every('task', '1h', async ({ signal }) => {
      await operator.delete({ prefix: 'every/task/' })
      await cluster.until(() => signal.aborted)
      throw new Error('interrupted')
    })
    await cluster.until(() => warnings.length > 0)
    expect(warnings).toEqual(['interrupted'])
  })
})

test('`observe` continues after an outage, and reports the last state', async () => {
  const { cluster, ada, bob } = open()
  const states = ada.observe('key')
  await states.next()
  cluster.partition(['ada'])
  const next = states.next()
  for (const value of [1, 2, 3]) await bob.put('key', value)
  await cluster.run(15_000)
  cluster.heal()
  expect((await next).value).toMatchObject([{ value: 3 }])
})

test('`retry` repeats after a lost lease, a compaction or an abort, until its signal', async () => {
  const { ada } = open()
  const stop = new AbortController()
  const attempts = [
    () => Promise.reject(new StoreError('leaseNotFound')),
    () => Promise.reject(new StoreError('compacted')),
    () => ada.get('key', { signal: AbortSignal.abort() }),
    () => {
      stop.abort(new Error('enough'))
      return ada.get('key', { signal: stop.signal })
    },
  ]
  const retried = ada.retry(async () => attempts.shift()?.(), { signal: stop.signal })
  await expect(retried).rejects.toThrow('enough')
  expect(attempts).toEqual([])
})
