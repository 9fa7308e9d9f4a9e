/** Job queues in the console, in the metrics and in `kontiki explain`. */
import { jsonCodec, PermanentError } from 'kontiki'
import { newSecret } from 'kontiki/internal/store/access/index.js'
import {
  type AccessChange,
  keysWithPrefix,
  queuesPrefix,
} from 'kontiki/internal/store/machine/index.js'
import { Store } from 'kontiki/internal/store/open-store/index.js'
import { bytesOf, putOf } from 'kontiki/internal/store/protocol/index.js'
import { QueueKeys } from 'kontiki/internal/store/queues/index.js'
import { expect, onTestFinished, test, vi } from 'vitest'
import { Workplace } from '../../../../test/harness/running.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { openMember } from '../etcd/client.ts'
import { openConsole } from './console-client.ts'

const hostile = '<b>"a\\\n\u001b[2J\u202e} 1'
const escaped = '<b>"a\\\\u000a\\u001b[2J\\u202e} 1'

async function open() {
  const { store: member, port } = await openMember({ timeoutMs: 60_000 })
  onTestFinished(() => member.close())
  // The setting reaches only the server. Calls of several requests, such as `add`, use this one.
  member.timeoutMs = 60_000
  const store = new Store(member, jsonCodec())
  const { audited, post, call } = await openConsole(member)
  const health = (user = '') => {
    return waitFor('the console is current', async () => {
      const answer = await call('health', { after: 0 }, user)
      return answer.currentAt === answer.at && answer
    })
  }
  const metrics = async (): Promise<string[]> => {
    const text = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text()
    return text.split('\n').filter((line) => line.startsWith('kontiki_queue_'))
  }
  /** Leaves failed jobs, and no worker. */
  const fail = async (name: string, ids: readonly string[], input: unknown = null) => {
    const [queue, stop] = [store.queue(name), new AbortController()]
    await Promise.all(ids.map((id) => queue.add(input, { id })))
    const handle = () => Promise.reject(new PermanentError(hostile))
    const worker = queue.work(handle, { concurrency: 8, signal: stop.signal, onError: () => {} })
    await waitFor('the jobs fail', async () => (await queue.counts()).failed === ids.length)
    stop.abort()
    await worker
  }
  /** Adds a job that has been due for some minutes. */
  const addOld = (name: string, minutes = 1) => {
    const clock = vi
      .spyOn(member.runtime, 'wallClock')
      .mockReturnValue(Date.now() - minutes * 60_000)
    const added = store.queue(name).add(null, { id: 'old' })
    clock.mockRestore()
    return added
  }
  const workplace = new Workplace()
  onTestFinished(() => workplace.remove())
  const explain = () => {
    return workplace.run(['explain', '--servers', member.server.address, '--timeout', '60s'])
  }
  return { member, store, explain, audited, post, call, health, metrics, fail, addOld }
}

test('failed jobs are listed in a small answer, and are retried or cancelled once', async () => {
  const { store, call, post, fail, audited } = await open()
  const [queue, ids] = [hostile, Array.from({ length: 60 }, (_, at) => `${hostile}${10 + at}`)]
  await fail(queue, ids, 'ü'.repeat(32_767))
  const page = (skip: number) => call('jobs', { queue, state: 'failed', skip })
  const [first, second] = [await page(0), await page(50)]
  expect([first.rows.length, first.next, second.next]).toEqual([50, 50, null])
  expect([...first.rows, ...second.rows].map(({ id }) => id).sort()).toEqual(ids)
  expect(first.rows[0]).toMatchObject({ attempt: 1, state: 'failed', data: { size: 65_536 } })
  expect(JSON.stringify(first).length).toBeLessThan(30_000)
  expect((await call('job', { queue, job: String(ids[0]) })).job).toMatchObject({
    error: hostile,
    input: JSON.stringify('ü'.repeat(32_767)),
    stack: expect.stringContaining('\n    at '),
  })
  expect(await call('job', { queue, job: 'other' })).toEqual({ job: null })
  expect((await post('jobs', { queue, state: 'workers' })).status).toBe(400)
  const act = async (name: string, at: number) => (await post(name, { queue, job: ids[at] })).status
  expect([await act('retry', 0), await act('retry', 0), await act('cancel', 0)]) //
    .toEqual([200, 409, 409])
  expect([await act('cancel', 1), await act('cancel', 1)]).toEqual([200, 409])
  expect(await store.queue(queue).get(String(ids[1]))).toBe(null)
  expect((await call('queues', {})).rows).toMatchObject([
    { name: queue, waiting: 1, running: 0, failed: 58, workers: 0, oldest: { id: ids[0] } },
  ])
  expect(audited).toMatchObject([
    { action: 'retry', queue, job: ids[0], outcome: 'ok' },
    { action: 'cancel', queue, job: ids[1], outcome: 'ok' },
  ])
})

test('the search for retrying jobs is refused among very many delayed ones', async () => {
  const { store, call, post } = await open()
  const add = () => store.queue('mails').add(null, { delay: '1h' })
  for (let round = 0; round < 20; round++) await Promise.all(Array.from({ length: 500 }, add))
  const request = { queue: 'mails', state: 'retrying', skip: 0 } as const
  expect(await call('jobs', request)).toEqual({ rows: [], next: null })
  await add()
  expect(await (await post('jobs', request)).text()).toContain('at most 10000 delayed jobs')
  expect((await call('jobs', { ...request, state: 'delayed' })).rows).toHaveLength(50)
})

test('the health says how many queues it does not name', async () => {
  const { store, health } = await open()
  for (const name of 'abcdefg') await store.queue(name).pause()
  const texts = (await health()).findings.map(({ text }) => text)
  expect(texts.filter((text) => text.includes('is paused'))).toHaveLength(5)
  expect(texts).toContain('2 more queues are not named here')
})

test('queues have pages, and the health says when it has not checked all of them', async () => {
  const { store, call, health } = await open()
  const names = Array.from({ length: 101 }, (_, at) => `q${100 + at}`)
  const pause = (name: string) => store.queue(name).pause()
  await Promise.all(names.slice(0, 100).map(pause))
  const complete = await health()
  expect(complete.problems).toMatchObject([{ text: '100 queues are paused' }])
  expect(JSON.stringify(complete.findings)).not.toMatch(/too many|at least \d+ more/)
  await pause('q200')
  const { problems, findings } = await health()
  expect(problems).toMatchObject([{ text: 'At least 100 queues are paused' }])
  expect(findings.filter(({ text }) => text.includes('too many queues'))).toHaveLength(1)
  const [first, second] = [await call('queues', {}), await call('queues', { skip: 100 })]
  expect([first.next, second.next]).toEqual([100, null])
  expect([...first.rows, ...second.rows].map(({ name }) => name)).toEqual(names)
})

test('the console and explain report due jobs without a worker', async () => {
  const { member, store, health, addOld, explain } = await open()
  await addOld(hostile)
  await store.queue('later').add(null, { delay: '1h' })
  expect((await health()).problems).toEqual([
    { text: `The queue "${escaped}" is without a worker`, isOutage: false },
  ])
  const line = `! the queue "${escaped}" has 1 job and no worker; start a program`
  expect(await explain()).toMatchObject({ status: 1, stdout: expect.stringContaining(line) })

  // The job stays due, behind one that never ends.
  await store.queue(hostile).add(null, { priority: 'high' })
  void store.queue(hostile).work((_, { signal }) => member.sleep(3_600_000, signal))
  await waitFor('the finding ends', async () => (await health()).problems.length === 0)
  expect(await explain()).toMatchObject({ status: 0 })
})

test('old jobs are a fault, but a pause and failed jobs are only reported', async () => {
  const { member, store, health, fail, addOld, explain, metrics } = await open()
  await fail('q', ['1'])
  await addOld('q', 20)
  await store.queue('q').add(null, { priority: 'high' })
  await new Promise((started) => {
    void store
      .queue('q')
      .work((_, { signal }) => Promise.all([started(0), member.sleep(1e6, signal)]))
  })
  const headline = async () => (await health()).problems.map(({ text }) => text).join()
  expect(await headline()).toBe('The queue "q" is behind,The queue "q" is holding failed jobs')
  expect(await explain()).toMatchObject({ status: 1, stdout: expect.stringMatching(/2\d minutes/) })
  await store.queue('q').pause()
  expect(await headline()).toBe('The queue "q" is paused,The queue "q" is holding failed jobs')
  const stdout = expect.stringMatching(/paused, with 1 waiting job.*\n.*has 1 failed job/)
  expect(await explain()).toMatchObject({ status: 0, stdout })
  expect(await metrics()).toContain('kontiki_queue_paused{queue="q"} 1')
})

test('the running jobs of a crashed worker are reported', async () => {
  const { member, store, health } = await open()
  await store.put(new TextDecoder().decode(new QueueKeys('mails').of('running', '1')), 'gone/1', {
    internal: true,
  })
  const reads = member.server.status().reads
  expect((await health()).findings).toContainEqual(expect.objectContaining({ queue: 'mails' }))
  expect(member.server.status().reads).toBe(reads)
})

test('the metrics escape names, and report at most 100 queues', async () => {
  const { store, metrics, addOld } = await open()
  await addOld(hostile)
  await store.queue(escaped).add(null)
  const label = String.raw`queue="<b>\"a\\\\\\u000a\\u001b[2J\\u202e} 1"`
  const few = await metrics()
  expect(few).toContain(`kontiki_queue_jobs{${label},state="waiting"} 1`)
  expect(few).toContain(`kontiki_queue_workers{${label}} 0`)
  expect(few).toContain('kontiki_queue_list_is_incomplete 0')
  const age = few.find((line) => line.startsWith(`kontiki_queue_oldest_due_seconds{${label}}`))
  expect(Number(age?.split(' ').at(-1))).toBeGreaterThanOrEqual(60)
  expect(new Set(few.map((line) => line.replace(/\S+$/, ''))).size).toBe(15)
  await Promise.all(Array.from({ length: 2000 }, (_, at) => store.queue(`q${at}`).add(null)))
  const many = await metrics()
  expect([many.length, many.at(-1)]).toEqual([701, 'kontiki_queue_list_is_incomplete 1'])
})

test('other keys among those of queues neither hide a queue nor are read one by one', async () => {
  const { member, store, call } = await open()
  const keys = Array.from({ length: 200 }, (_, at) => `a/v2/${at}`)
  for (const key of [...keys, 'a/\xff\xff', `${'x'.repeat(1000)}/v1/`]) {
    await member.writes.put(putOf(Buffer.from(queuesPrefix + key, 'latin1'), bytesOf('1'), 0n))
  }
  for (const name of ['a', 'a-', 'a0']) await store.queue(name).add(null)
  const reads = vi.spyOn(member.machine, 'answerInSteps')
  expect((await call('queues', {})).rows.map(({ name }) => name)).toEqual(['a-', 'a', 'a0'])
  expect(reads.mock.calls.length).toBeLessThan(100)
})

test('a user sees the queues that it may read, and changes those that it may write', async () => {
  const { member, call, post, health, fail, addOld, audited } = await open()
  await addOld('secret')
  for (const name of ['secret-too', 'read', 'readWrite']) await fail(name, ['1', '2'])
  const changes: AccessChange[] = [{ action: 'addRole', role: 'app' }]
  for (const user of ['root', 'app']) {
    changes.push({ action: 'addUser', user, passwordHash: await member.guard.passwords.hash(user) })
    changes.push({ action: 'grantRole', user, role: user })
  }
  for (const type of ['read', 'readWrite'] as const) {
    const keys = keysWithPrefix(bytesOf(new QueueKeys(type).root))
    changes.push({ action: 'grantPermission', role: 'app', type, keys })
  }
  for (const change of [...changes, { action: 'enable', secret: newSecret() } as const]) {
    await waitFor('the change', () => member.propose({ kind: 'access', change }))
  }
  const { rows } = await call('queues', {}, 'app')
  expect(rows.map(({ name }) => name)).toEqual(['read', 'readWrite'])
  expect(JSON.stringify(await health('root'))).toContain('secret')
  expect(JSON.stringify(await health('app'))).not.toContain('secret')
  const statuses = (queue: string, user: string) => {
    const names = ['job', 'retry', 'cancel', 'jobs']
    return Promise.all(
      names.map(
        async (name, at) => (await post(name, { queue, job: `${at}`, state: 'due' }, user)).status,
      ),
    )
  }
  expect(await statuses('readWrite', '')).toEqual([401, 401, 401, 401])
  expect(await statuses('secret-too', 'app')).toEqual([403, 403, 403, 403])
  expect(await statuses('read', 'app')).toEqual([200, 403, 403, 200])
  expect(await statuses('readWrite', 'app')).toEqual([200, 200, 200, 200])
  expect(audited).toMatchObject(Array(2).fill({ by: { name: 'app' }, queue: 'readWrite' }))
  for (const action of ['pause', 'resume', 'retryAll', 'clear']) {
    const act = async (queue: string) =>
      (await post(action, { queue, state: 'done' }, 'app')).status
    expect([await act('readWrite'), await act('read'), await act('')]).toEqual([200, 403, 400])
    expect(audited.at(-1)).toMatchObject({ action, queue: 'readWrite', outcome: 'ok' })
  }
})
