/** What the handler and the `onError` of a worker can see, and what is reported about them. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { format } from 'node:util'
import { expect, test } from 'vitest'
import { hang, jobsOf, open } from '../../../../test/harness/queues.ts'

test.each(['throws', 'crashes'])('onError finds a job that %s, and is not kept', async (kind) => {
  const { cluster, ada, bob, queue } = open()
  await queue.add('a.zip', { id: 'a' })
  if (kind === 'crashes') {
    void bob.queue('q').work(hang, { ttl: 2 })
    await cluster.run(500)
    bob.crash()
  }
  const seen: unknown[] = []
  void ada.queue<string>('q', { keepFailed: false }).work(() => Promise.reject('damaged'), {
    attempts: 1,
    async onError(_, id = '', failed) {
      await ada.sleep(100)
      seen.push(failed?.input?.toUpperCase(), failed?.isLast, await ada.queue('q').get(id))
    },
  })
  await cluster.until(() => seen.length > 0)
  expect(seen).toMatchObject(['A.ZIP', true, { state: 'failed', attempt: 1, input: 'a.zip' }])
  await cluster.run(1)
  expect(await ada.queue('q').get('a')).toBeNull()
})

test('a job whose handler has stopped because of isHeld is not done', async () => {
  const { cluster, ada, queue } = open()
  const stop = new AbortController()
  await queue.add(null, { id: 'a' })
  const worked = ada.queue('q').work(
    async (_, { isHeld }) => {
      while (isHeld()) await ada.sleep(100)
    },
    { signal: stop.signal },
  )
  await cluster.run(1000)
  stop.abort()
  await worked
  expect(await queue.get('a')).toMatchObject({ state: 'waiting', attempt: 0 })
})

test("a handler's context reaches its onError, but not the next job", async () => {
  const { cluster, queue } = open()
  const context = new AsyncLocalStorage<unknown>()
  const inHandler: unknown[] = []
  const inOnError: unknown[] = []
  const handle = (input: unknown) => {
    inHandler.push(context.getStore())
    context.enterWith(input)
    throw new Error('down')
  }
  const onError = () => {
    inOnError.push(context.getStore())
    context.enterWith('onError')
  }
  await queue.addAll(jobsOf(3))
  void context.run('worker', () => queue.work(handle, { attempts: 1, onError }))
  await cluster.until(() => inOnError.length === 3)
  expect(inHandler).toEqual(['worker', 'worker', 'worker'])
  expect(inOnError).toEqual([0, 1, 2])
})

test('an onError that logs its arguments does not log the input', async () => {
  const { cluster, queue } = open()
  const lines: string[] = []
  await queue.add({ token: 'secret' }, { id: 'a' })
  void queue.work(() => Promise.reject('down'), { onError: (...all) => lines.push(format(...all)) })
  await cluster.until(() => lines.length > 0)
  expect(lines).toEqual(['down a { attempt: 1, isLast: false }'])
})

test("onError's third argument can serve as the attributes of a metric", async () => {
  const { cluster, ada } = open()
  const queue = ada.queue<{ file: string }>('q')
  const attributes: Record<string, string | number | boolean | undefined>[] = []
  await queue.add({ file: 'a.zip' }, { id: 'a' })
  void queue.work(() => Promise.reject('down'), {
    onError: (_, id, failed) => failed && attributes.push(failed, { id, ...failed }),
  })
  await cluster.until(() => attributes.length > 0)
  expect(attributes[1]).toEqual({ id: 'a', attempt: 1, isLast: false })
})
