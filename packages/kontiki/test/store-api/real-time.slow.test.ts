/** Leases and periodic tasks of a store, over several seconds of real time. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import {
  connectStore,
  type MemberStore,
  MissedRunsError,
  openStore,
  type Slot,
  type Store,
} from '../../src/index.ts'

describe.concurrent.each(['openStore', 'connectStore'])('%s:', (kind) => {
  let member: MemberStore
  let store: Store

  beforeAll(async () => {
    member = await openStore({ id: 'a', servers: { a: '127.0.0.1:0' }, storage: 'memory' })
    store = kind === 'openStore' ? member : connectStore({ servers: member.server.address })
    await store.ready()
  })

  afterAll(async () => {
    await store.close()
    await member.close()
  })

  test('a lease is renewed until it is closed', async () => {
    const lease = await store.lease(3)
    await store.put('renewed', 1, { lease })
    const began = performance.now()
    await waitFor('longer than it would last otherwise', () => performance.now() - began > 5000)
    expect(lease.signal.aborted).toBe(false)
    expect(await store.get('renewed')).not.toBeNull()
    await lease.close()
  })

  test('a task runs once in each slot, on one client at a time, also after a failure', async () => {
    const abort = new AbortController()
    const times: number[] = []
    const errors: unknown[] = []
    let running = 0
    let runningMax = 0
    const task = async ({ time }: Slot) => {
      times.push(time.getTime())
      running += 1
      runningMax = Math.max(runningMax, running)
      await store.get('anything')
      running -= 1
      throw new Error('a mistake')
    }
    // A busy machine can miss a slot.
    const onError = (error: unknown) => error instanceof MissedRunsError || errors.push(error)
    const settings = { signal: abort.signal, onError }
    const ended = ['a', 'b', 'c'].map(() => store.every('a/b', '1s', task, settings))
    await waitFor('three runs', () => errors.length >= 3)
    abort.abort()
    await Promise.all(ended)
    expect(new Set(times).size).toBe(times.length)
    expect(times.every((time) => time % 1000 === 0)).toBe(true)
    expect(runningMax).toBe(1)
    expect(errors[0]).toEqual(new Error('a mistake'))
  })
})
