/** `add` with `replace`: the last input runs, and never beside an earlier one. */
import { jsonCodec, KontikiError, type WorkSettings } from 'kontiki'
import { expect, test, vi } from 'vitest'
import {
  contentsOf,
  hang,
  intercept,
  none,
  numbers,
  open,
  timeout,
  untilAborted,
} from '../../../../test/harness/queues.ts'

const page = { id: 'page', replace: true }

/** Runs jobs that take a second, and returns the list of their starts and ends. */
function record(stores: ReturnType<typeof open>['ada'][], settings: WorkSettings = {}): string[] {
  const events: string[] = []
  for (const store of stores) {
    void store.queue('q').work(
      async (input, { attempt, changes }) => {
        events.push(`${input} starts attempt ${attempt}`)
        await store.sleep(1000)
        events.push(`${input} ends`)
        if (input === 'bad') throw new Error('bad input')
        changes.push({ put: `made/${input}`, value: true })
      },
      { concurrency: 4, ...settings },
    )
  }
  return events
}

const runsOf = (...inputs: unknown[]) =>
  inputs.flatMap((one) => [`${one} starts attempt 1`, `${one} ends`])

test.each(['good', 'bad'])('edits during a %s run give one more run, after it', async (first) => {
  const { cluster, ada, bob, eve, queue } = open()
  const events = record([ada, bob], { attempts: 1 })
  await queue.add(first, page)
  await cluster.until(() => events.length === 1)
  for (const n of numbers(5)) expect(await queue.add(n, page)).toEqual({ id: 'page', added: true })
  expect(await queue.get('page', { wait: 5 })).toMatchObject({ state: 'done' })
  expect([events, await queue.counts()]).toEqual([runsOf(first, 4), { ...none, done: 1 }])
  expect((await eve.get(`made/${first}`))?.version).toBe(first === 'good' ? 1 : undefined)
})

test('with a delay, the job runs once the edits have stopped, also after a run', async () => {
  const { cluster, ada, queue } = open()
  const events = record([ada])
  await queue.add('first', page)
  await cluster.until(() => events.length === 1)
  for (const n of numbers(12))
    await Promise.all([queue.add(n, { ...page, delay: 2 }), cluster.run(400)])
  expect(events).toEqual(runsOf('first'))
  await cluster.run(3000)
  expect(events).toEqual(runsOf('first', 11))
})

test('a done or failed job is replaced too', async () => {
  const { ada, queue } = open()
  const events = record([ada], { attempts: 1 })
  for (const input of [1, 'bad', 2]) {
    await queue.add(input, page)
    expect(await queue.counts()).toMatchObject({ done: 0, failed: 0 })
    await queue.get('page', { wait: 5 })
  }
  expect(events).toEqual(runsOf(1, 'bad', 2))
})

test('concurrent calls keep their order, and a waiting job keeps its place', async () => {
  const { cluster, ada, bob, eve, queue } = open()
  await Promise.all([ada, bob, eve].map((store) => store.queue('q').add('early', page)))
  await queue.add('other')
  const changes = (n: number) => (n % 1000 === 500 ? [{ put: 'edits', value: n }] : undefined)
  await Promise.all(numbers(3000).map((n) => queue.add(n, { ...page, do: changes(n) })))
  expect(await eve.get('edits')).toMatchObject({ value: 2500, version: 3 })
  const events = record([ada], { concurrency: 1 })
  await cluster.run(4000)
  expect(events).toEqual(runsOf(2999, 'other'))
})

test('a false condition, or a missing id, changes nothing', async () => {
  const { eve, queue } = open()
  await queue.add(1, page)
  const before = await contentsOf(eve)
  const never = { replace: true, if: [{ key: 'k', version: 1 }], do: [{ put: 'k', value: 1 }] }
  for (const id of ['page', 'new']) expect((await queue.add(2, { ...never, id })).added).toBe(false)
  await expect(queue.add(2, { replace: true })).rejects.toThrow(/replace.* needs an id/)
  expect(await contentsOf(eve)).toEqual(before)
})

test.each([1, 8000])('an input of %i ms after a crash has all its attempts', async (ms) => {
  const { cluster, ada, bob, queue } = open()
  void ada.queue('q').work(hang, { ttl: 2 })
  await queue.add(1, page)
  await cluster.run(500)
  ada.crash()
  await cluster.run(ms)
  await queue.add(2, page)
  const events = record([bob], { attempts: 1 })
  await cluster.run(9000)
  expect(events).toEqual(runsOf(2))
})

test('cancel aborts a replaced attempt, and deletes the new input', async () => {
  const { cluster, ada, queue } = open()
  const handle = vi.fn(untilAborted)
  void ada.queue('q').work(handle)
  for (const n of [1, 2]) await queue.add(n, page).then(() => cluster.run(500))
  await queue.cancel('page')
  await cluster.run(500)
  expect([handle.mock.settledResults, await queue.counts()]).toMatchObject([
    [{ type: 'rejected' }],
    none,
  ])
})

test('a job that is replaced while the answer to its claim is lost runs once', async () => {
  const { cluster, ada, queue } = open()
  await queue.add(1, page)
  intercept(0, async (send) => {
    await send()
    await queue.add(2, page)
    throw new KontikiError('SESSION_EXPIRED', 'unknown', 'the answer was lost')
  })
  const events = record([ada])
  await cluster.run(4000)
  expect(events).toEqual(runsOf(2))
})

test('a job that is claimed while replace reads it runs again', async () => {
  const { cluster, ada, queue } = open()
  await queue.add(1, page)
  let events: string[] = []
  intercept(1, (send) => {
    events = record([ada])
    return ada.sleep(500).then(send)
  })
  await queue.add(2, page)
  await cluster.run(3000)
  expect(events).toEqual(runsOf(1, 2))
})

test('a cancelled attempt commits nothing under a later claim that is replaced', async () => {
  const { cluster, ada, eve, queue } = open()
  const events = record([ada])
  await queue.add(1, page).then(() => cluster.run(300))
  await queue.cancel('page')
  await queue.add(2, page).then(() => cluster.run(300))
  await queue.add(3, page).then(() => cluster.run(3000))
  expect([await eve.get('made/1'), events.slice(-3)]).toEqual([null, ['2 ends', ...runsOf(3)]])
})

test('an attempt ends although an edit precedes each transaction of its worker', async () => {
  const { cluster, ada, eve, queue } = open()
  const events = record([ada], { concurrency: 1 })
  await queue.add('first', page)
  await queue.add('other').then(() => cluster.run(500))
  let edits = 0
  const editFirst = (): void => {
    intercept(0, async (send) => {
      await queue.add(++edits, { ...page, delay: 5 })
      if (events.length < 3) editFirst()
      return send()
    })
  }
  editFirst()
  await cluster.run(10_000)
  expect(events).toEqual(runsOf('first', 'other', edits))
  expect(await eve.get('made/first')).toMatchObject({ version: 1 })
})

test('a replacement that arrives after its timeout does not overwrite a later one', async () => {
  const { cluster, ada, queue } = open()
  void ada.queue('q').work(hang)
  for (const n of [0, 1]) await queue.add(n, page).then(() => cluster.run(500))
  intercept(1, async (send) => {
    void ada.sleep(500).then(send)
    throw timeout
  })
  await expect(queue.add(2, page)).rejects.toThrow('no answer')
  await queue.add(3, page).then(() => cluster.run(1000))
  expect((await queue.get('page'))?.input).toBe(3)
})

test('a waiting replacement has its own timeout', async () => {
  const { cluster, ada, queue } = open()
  await queue.counts()
  intercept(0, (send) => ada.sleep(40_000).then(send))
  const calls = [queue.add(0, { ...page, timeoutMs: 60_000 }).then(() => 0)]
  for (const n of numbers(40)) {
    const startMs = cluster.nowMs
    calls.push(
      queue.add(n, page).then(
        () => 0,
        () => Math.round((cluster.nowMs - startMs) / 1000),
      ),
    )
    await cluster.run(1000)
  }
  expect(new Set((await Promise.all(calls)).filter(Boolean)).size).toBe(1)
  expect((await queue.get('page'))?.input).toBe(39)
})

test.each(['replaced', 'claimed'])('clear leaves a job that is %s meanwhile', async (kind) => {
  const { ada, queue } = open()
  await queue.add(1, page)
  intercept(0, (send) => {
    void (kind === 'claimed' ? ada.queue('q').work(hang) : ada.queue('q').add(2, page))
    return ada.sleep(500).then(send)
  })
  expect([await queue.clear('waiting'), (await queue.get('page'))?.id]).toEqual([0, 'page'])
})

test.each(['throws', 'crashes'])('a replaced attempt that %s is not the last', async (kind) => {
  const { cluster, ada, bob, queue } = open()
  const settings = { attempts: 1, ttl: 2, onError: vi.fn() }
  record([ada], settings)
  await queue.add('bad', page).then(() => cluster.run(500))
  await queue.add(2, page)
  if (kind === 'crashes') ada.crash()
  record([bob], settings)
  await cluster.run(8000)
  expect(settings.onError.mock.calls).toMatchObject([[{}, 'page', { isLast: false }]])
})

test('an attempt of a worker of 0.4.0 is cancelled, and the new input runs', async () => {
  const { cluster, ada, eve, queue } = open()
  const raw = eve.typed('_kontiki/queues/q/v1/', jsonCodec())
  // The claims of that release have no mark.
  const claim = 'old/1'
  await raw.put('workers/old', '', { internal: true })
  await raw.put('jobs/page', { lane: 3, time: 1, attempt: 0, input: 1 }, { internal: true })
  await raw.put('running/page', claim, { internal: true })
  expect(await queue.add(2, page)).toEqual({ id: 'page', added: true })
  expect(await queue.counts()).toEqual({ ...none, waiting: 1 })
  expect((await raw.get('workers/old'))?.value).toBe(claim)
  const events = record([ada])
  await cluster.run(4000)
  expect(events).toEqual(runsOf(2))
})
