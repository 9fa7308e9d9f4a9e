/** Locks that end while their action runs, in simulated time. */

import { SimulatedProgram } from '@kontiki/testing/internal/simulated-program.js'
import { KontikiError, type LockHandle } from 'kontiki'
import { RemoteConnection } from 'kontiki/internal/store/open-store/index.js'
import { ConnectionWatches } from 'kontiki/internal/store/watches/index.js'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { hold, open } from './lock-holders.ts'

const internal = { internal: true }

function silenceWatches() {
  const watches = vi.spyOn(ConnectionWatches.prototype, 'changed')
  onTestFinished(() => watches.mockRestore())
  watches.mockReturnValue(new Promise(() => {}))
}

describe('a lost lock', () => {
  test('is noticed by a paused holder before its signal aborts, and rejects', async () => {
    const { cluster, ada, bob } = open()
    const holder = hold(ada, 'job', '2s')
    await cluster.until(() => holder.lock !== null)
    const { signal, isHeld } = holder.lock as LockHandle
    expect(isHeld()).toBe(true)
    ada.pause()
    await bob.lock('job', () => {})
    expect([signal.aborted, isHeld(), signal.aborted]).toEqual([false, false, true])
    holder.release(7)
    ada.resume()
    expect(await holder.end).toMatchObject({ code: 'LOCK_LOST', locks: ['job'], result: 7 })
  })

  test.each([['b'], [['a', 'b']]])('rejects if no watch has reported it: %j', async (names) => {
    silenceWatches()
    const { ada, bob } = open()
    const call = ada.lock(names, () => bob.delete({ prefix: 'b/' }, internal))
    await expect(call).rejects.toMatchObject({ name: 'LockLostError', outcome: 'applied' })
  })

  test('leaves the error of its action unchanged', async () => {
    const { ada, bob } = open()
    const failure = new Error('no invoices')
    const action = () =>
      bob.delete({ prefix: 'job/' }, internal).then(() => Promise.reject(failure))
    await expect(ada.lock('job', action)).rejects.toBe(failure)
  })

  test('makes retry and an election run the action again', async () => {
    silenceWatches()
    const { ada, bob } = open()
    let runs = 0
    const action = async () =>
      ++runs % 2 === 1 ? await bob.delete({ prefix: 'job/' }, internal) : runs
    expect(await ada.retry(() => ada.lock('job', action))).toBe(2)
    expect(await ada.election('job').run(action)).toBe(4)
  })

  test('is not reported because of a short outage, or because the store closes', async () => {
    const { cluster, ada, bob } = open()
    const [first, second] = [hold(ada, 'a'), hold(bob, 'b', '2s')]
    await cluster.until(() => first.lock !== null && second.lock !== null)
    await bob.close()
    second.release('closed')
    cluster.partition(['ada'])
    first.release('cut off')
    expect([await first.end, await second.end]).toEqual(['cut off', 'closed'])
  })

  test('is noticed by a paused leader', async () => {
    const { ada, bob } = open()
    const { isHeld } = await ada.election('job').campaign({ ttl: '2s' })
    ada.pause()
    expect([(await bob.election('job').campaign()).isHeld(), isHeld()]).toEqual([true, false])
  })
})

describe('a lock whose store closes', () => {
  test.each(['1s', '2s', '10s'])('is kept for five seconds, with a ttl of %s', async (ttl) => {
    const { cluster, ada, bob } = open()
    const first = hold(ada, 'job', ttl)
    await cluster.until(() => first.lock !== null)
    const next = hold(bob, 'job')
    const closing = ada.close()
    await cluster.run(4900)
    expect(next.lock).toBeNull()
    first.release('kept')
    expect(await first.end).toBe('kept')
    await closing
    await cluster.run(200)
    expect(next.lock).not.toBeNull()
  })

  test.each(['2s', '10s'])('expires after its ttl of %s, and then rejects', async (ttl) => {
    const { cluster, ada, bob } = open()
    const holder = hold(ada, 'job', ttl)
    await cluster.until(() => holder.lock !== null)
    const closedAt = cluster.nowMs
    await ada.close()
    await bob.lock('job', () => {})
    expect(cluster.nowMs - closedAt).toBeLessThan(11_000)
    holder.release(7)
    expect(await holder.end).toMatchObject({ code: 'LOCK_LOST', result: 7 })
  })

  test('rejects if its key is deleted while the store waits for it', async () => {
    const { cluster, ada, bob } = open()
    const holder = hold(ada, 'job', '60s')
    await cluster.until(() => holder.lock !== null)
    const closing = ada.close()
    await bob.delete({ prefix: 'job/' }, internal)
    await bob.lock('job', () => {})
    holder.release(7)
    expect(await holder.end).toMatchObject({ code: 'LOCK_LOST', result: 7 })
    await closing
  })

  test('resolves after the close, while its lease cannot have expired', async () => {
    const { cluster, ada, bob } = open()
    const holder = hold(ada, 'job', '30s')
    await cluster.until(() => holder.lock !== null)
    const next = hold(bob, 'job')
    await ada.close()
    await cluster.run(10_000)
    expect(next.lock).toBeNull()
    holder.release(7)
    expect(await holder.end).toBe(7)
  })

  test('is renewed at the usual rate, also after a failed renewal', async () => {
    const { cluster, ada, bob } = open()
    const holder = hold(ada, 'job', '3s')
    await cluster.until(() => holder.lock !== null)
    const next = hold(bob, 'job')
    await cluster.run(200)
    const ask = vi.spyOn(RemoteConnection.prototype, 'ask')
    onTestFinished(() => ask.mockRestore())
    ask.mockRejectedValueOnce(new KontikiError('OVERLOADED', 'notApplied', 'too many requests'))
    await ada.close()
    expect(next.lock).toBeNull()
    const renewals = ask.mock.calls.filter(([query]) => query.kind === 'renewLease')
    // At most one for each of the five seconds, and the one that has failed.
    expect(renewals.length).toBeLessThanOrEqual(6)
  })

  test('of an election is kept too', async () => {
    const { cluster, ada, bob } = open()
    const elected: string[] = []
    const lead = (name: string) => () => new Promise(() => elected.push(name))
    void ada.election('job').run(lead('ada'), { ttl: '1s' })
    await cluster.until(() => elected.length > 0)
    void bob.election('job').run(lead('bob'))
    await ada.close()
    expect(elected).toEqual(['ada'])
    await cluster.run(2500)
    expect(elected).toEqual(['ada', 'bob'])
  })

  test('does not delay the close if its renewals do not reach the cluster', async () => {
    const { cluster, ada, bob } = open()
    const holder = hold(ada, 'job', '2s')
    await cluster.until(() => holder.lock !== null)
    cluster.partition(['ada'])
    const closedAt = cluster.nowMs
    const closing = ada.close()
    await bob.lock('job', () => {})
    holder.release(7)
    await closing
    expect(cluster.nowMs - closedAt).toBeLessThan(4000)
  })
})

describe('an action that deletes the prefix of its own lock', () => {
  const all = { prefix: 'cart/' }

  test.each([0, 500])('succeeds in one run, also if it continues for %i ms', async (restMs) => {
    const { ada } = open()
    let runs = 0
    const action = async () => {
      if (++runs > 1) return 'repeated'
      await (restMs === 0 ? ada.delete(all) : ada.transaction({ do: [{ delete: all }] }))
      if (restMs > 0) await ada.sleep(restMs)
      return 'paid'
    }
    expect(await ada.retry(() => ada.lock('cart', action))).toBe('paid')
  })

  test('succeeds as the last step while others wait', async () => {
    const { ada, bob } = open()
    const calls = [ada, bob, ada, bob].map((store, at) => {
      return store.lock('cart', () =>
        store
          .sleep(200)
          .then(() => store.delete(all))
          .then(() => at),
      )
    })
    expect(await Promise.all(calls)).toEqual([0, 1, 2, 3])
  })

  test('ends the run of an election', async () => {
    const { ada } = open()
    let runs = 0
    await ada.election('cart').run(async () => ++runs === 1 && ada.delete(all))
    expect(runs).toBe(1)
  })
})

describe('a jump of the wall-clock time', () => {
  function jumping(): () => undefined {
    let missedMs = 0
    Object.assign(SimulatedProgram.prototype, { suspendedMs: () => missedMs })
    onTestFinished(() => void Reflect.deleteProperty(SimulatedProgram.prototype, 'suspendedMs'))
    return () => {
      missedMs += 3_600_000
    }
  }

  test('may be a suspend, so isHeld does not confirm the lock', async () => {
    const [{ ada }, jump] = [open(), jumping()]
    const call = ada.lock('job', ({ isHeld }) => [isHeld(), jump() ?? isHeld()])
    await expect(call).rejects.toMatchObject({ code: 'LOCK_LOST', result: [true, false] })
  })

  test('costs no lock that the cluster confirms', async () => {
    const [{ ada }, jump] = [open(), jumping()]
    await ada.lock('job', jump)
    const action = async ({ isHeld }: LockHandle) => {
      jump()
      await ada.sleep(3000)
      return isHeld()
    }
    expect(await ada.lock('job', action, { ttl: 2 })).toBe(true)
  })
})
