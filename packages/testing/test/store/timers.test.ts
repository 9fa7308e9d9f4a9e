/** Leases and periodic tasks of a healthy store, in simulated time. */
import type { Slot } from 'kontiki'
import { expect, onTestFinished, test } from 'vitest'
import { openCluster } from '../../src/index.ts'

function open() {
  const cluster = openCluster(1, { store: true })
  onTestFinished(() => cluster.close())
  return { cluster, store: cluster.connect('ada') }
}

test('a lease is renewed until it is closed', async () => {
  const { cluster, store } = open()
  const lease = await store.lease(3)
  await store.put('renewed', 1, { lease })
  await cluster.run(10_000)
  expect(lease.signal.aborted).toBe(false)
  expect(await store.get('renewed')).not.toBeNull()
  await lease.close()
  expect(await store.get('renewed')).toBeNull()
})

test('a task runs once in each slot, in one call at a time, also after a failure', async () => {
  const { cluster, store } = open()
  const abort = new AbortController()
  const steps: string[] = []
  const errors: unknown[] = []
  const task = async ({ time }: Slot) => {
    steps.push(`start ${time.getTime()}`)
    await store.get('anything')
    steps.push('end')
    throw new Error('a mistake')
  }
  const settings = { signal: abort.signal, onError: (error: unknown) => errors.push(error) }
  const ended = [1, 2, 3].map(() => store.every('a/b', '10s', task, settings))
  await cluster.until(() => errors.length === 3)
  abort.abort()
  await Promise.all(ended)
  expect(steps).toEqual(['start 0', 'end', 'start 10000', 'end', 'start 20000', 'end'])
  expect(errors).toEqual(Array(3).fill(new Error('a mistake')))
})
