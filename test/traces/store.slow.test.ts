/** The spans of state machines, locks, tasks, jobs and channels. */
import { SpanKind, SpanStatusCode } from '@opentelemetry/api'
import { describe, expect, test } from 'vitest'
import { alias } from '../harness/built-stores.ts'
import { durationMs, errorOf, Traces, timeoutMs, until } from './sdk.ts'
import { closing, kontiki, newPlace, storeAs, type Way, ways } from './subjects.ts'

const machine = kontiki.defineMachine({
  version: 1,
  state: () => ({}),
  commands: {
    take(_, seat: string) {
      if (seat === 'secret') throw new kontiki.CommandRefused('the secret seat is taken')
    },
  },
  queries: { owner: () => 'secret' },
})

test('a command or query has one span, which shows a refusal', async () => {
  const traces = new Traces()
  const { telemetry } = traces
  const settings = { ...newPlace(), machine, telemetry }
  const server = closing(await kontiki.openServer(settings))
  const subjects = [
    server,
    closing(await kontiki.openServer({ ...settings, dataDir: alias(settings.dataDir) })),
    closing(kontiki.openClient({ servers: server.address, machine, telemetry, timeoutMs })),
    (await storeAs('member', telemetry, { seats: machine })).machines.seats,
    (await storeAs('worker', telemetry, { seats: machine })).machines.seats,
    (await storeAs('client', telemetry, { seats: machine })).machines.seats,
  ]
  for (const { commands, queries } of subjects) {
    const lines = await traces.request(async () => {
      await commands.take('12A')
      await errorOf(commands.take('secret'))
      await queries.owner()
    })
    expect(lines).toEqual(['kontiki.propose', 'kontiki.propose: REFUSED', 'kontiki.query'])
  }
  expect(traces.last('kontiki.propose').attributes).toMatchObject({
    'db.namespace': 'seats',
    'db.stored_procedure.name': 'take',
  })
})

async function open(way: Way) {
  const traces = new Traces()
  const store = await storeAs(way, traces.telemetry, {})
  traces.spans.length = 0
  return { traces, store }
}

test.each(ways)('a lock has one span around its own action: %s', async (way) => {
  const { traces, store } = await open(way)
  const action = async (): Promise<void> => {
    await store.put('secret', 'secret')
    throw Object.assign(new RangeError('secret'), { code: 'SECRET' })
  }
  const requests = [1, 2, 3].map(() => traces.request(() => errorOf(store.lock('secret', action))))
  for (const lines of await Promise.all(requests)) {
    const withoutRequests = lines.filter((line) => !/^ {2}kontiki\.store\.(?!put)\w+$/.test(line))
    expect(withoutRequests).toEqual(['kontiki.lock: RangeError', '  kontiki.store.put'])
  }
  const lock = traces.last('kontiki.lock')
  expect(lock.attributes['kontiki.lock.wait_seconds']).toBeLessThan(durationMs(lock) / 1000)
})

test.each(ways)('each run of a task is one trace, and nothing else is: %s', async (way) => {
  const { traces, store } = await open(way)
  let runs = 0
  const task = async (): Promise<void> => {
    await store.get('secret')
    if (++runs === 2) throw new RangeError('secret')
  }
  await traces.request(async () => void store.every('cleanup', 1, task, { onError() {} }))
  await until(() => traces.ended('kontiki.task cleanup').length >= 2)
  expect(traces.outline().slice(0, 5)).toEqual([
    'request',
    'kontiki.task cleanup',
    '  kontiki.store.range',
    'kontiki.task cleanup: RangeError',
    '  kontiki.store.range',
  ])
})

test.each(ways)('each attempt at a job is one trace, and nothing else is: %s', async (way) => {
  const { traces, store } = await open(way)
  const mails = store.queue('mails')
  await traces.request(() => mails.add('secret', { id: 'secret' }))
  const errors = [new kontiki.RetryLater(0), new RangeError('secret')]
  const handler = async (): Promise<void> => {
    await store.get('secret')
    if (errors.length > 0) throw errors.shift()
  }
  const onError = () => void store.put('secret', 1)
  await traces.request(async () => void mails.work(handler, { backoff: '1ms', onError }))
  await until(() => traces.ended('process mails').length === 3)
  expect(traces.outline()).toEqual([
    ...['request', '  send mails', '    kontiki.store.transaction', 'request'],
    ...['process mails', '  kontiki.store.range'],
    ...['process mails: RangeError', '  kontiki.store.range', '  kontiki.store.put'],
    ...['process mails', '  kontiki.store.range'],
  ])
  expect(traces.last('process mails').kind).toBe(SpanKind.CONSUMER)
  expect(traces.last('process mails').attributes).toEqual({
    'messaging.system': 'kontiki',
    'messaging.operation.name': 'process',
    'messaging.operation.type': 'process',
    'messaging.destination.name': 'mails',
    'kontiki.job.attempt': 2,
    'kontiki.job.outcome': 'done',
  })
})

test('the span of a job or task that hangs ends at its time limit', async () => {
  const { traces, store } = await open('member')
  const hang = () => new Promise(() => {})
  const settings = { timeLimit: 1, attempts: 1, onError() {} }
  await store.queue('mails').addAll([{ input: 1 }])
  void store.queue('mails').work(hang, settings)
  void store.every('cleanup', 1, hang, settings)
  for (const name of ['process mails', 'kontiki.task cleanup']) {
    await until(() => traces.ended(name).length > 0)
    expect(traces.last(name).attributes['error.type']).toBe('TIMEOUT')
    expect(durationMs(traces.last(name))).toBeGreaterThan(500)
  }
  expect(traces.last('send mails').attributes['messaging.batch.message_count']).toBe(1)
})

test.each(ways)('messages that share a write have one span each: %s', async (way) => {
  const { traces, store } = await open(way)
  const chat = store.channel('chat')
  const received = chat.subscribe().next()
  await Promise.all([1, 2].map(() => traces.request(() => chat.publish('secret'))))
  await received
  expect(traces.outline()).toEqual(['request', '  publish', 'request', '  publish'])
  expect(traces.last('publish').attributes['messaging.destination.name']).toBe('chat')
})

describe('a successful call has no failed span', () => {
  test('if it is the first to use an expiry', async () => {
    const { traces, store } = await open('client')
    await Promise.all([store.put('a', 1, { ttl: 60 }), store.increment('b')])
    expect(traces.outline()).toEqual(['kontiki.store.put', 'kontiki.store.increment'])
  })

  test('if several programs ask for priority to update a key', async () => {
    const traces = new Traces()
    const { meter, records } = recordingMeter()
    const telemetry = { ...traces.telemetry, meter }
    const member = closing(await kontiki.openStore(newPlace()))
    const settings = { servers: member.server.address, telemetry, timeoutMs }
    const wasRefused = () => records.some((one) => one['error.type'] === 'leaseExists')
    const change = (): number => {
      if (!wasRefused()) void member.put('key', 0)
      return 1
    }
    await Promise.all(
      [1, 2].map(() => closing(kontiki.connectStore(settings)).update('key', change)),
    )
    expect(wasRefused()).toBe(true)
    expect(traces.spans.filter(({ status }) => status.code === SpanStatusCode.ERROR)).toEqual([])
  })
})

test('renewals and compactions have durations, but no spans', async () => {
  const traces = new Traces()
  const { meter, records } = recordingMeter()
  const telemetry = { ...traces.telemetry, meter }
  const store = closing(await kontiki.openStore({ ...newPlace(), telemetry, historyMs: 200 }))
  const hasSent = (name: string) => records.some((one) => one['db.operation.name'] === name)
  const action = async (): Promise<void> => {
    await store.put('key', 1)
    traces.spans.length = 0
    records.length = 0
    await until(() => hasSent('renewLease') && hasSent('compact'))
    expect(traces.spans.map(({ name }) => name)).toEqual([])
  }
  await store.lock('lock', action, { ttl: 6 })
})

/** Returns a meter, and the attributes of each duration that it receives. */
function recordingMeter() {
  const records: Record<string, string>[] = []
  const record = (_: number, attributes: Record<string, string>) => void records.push(attributes)
  const meter = {
    createHistogram: () => ({ record }),
    createObservableGauge: () => ({ addCallback() {}, removeCallback() {} }),
  }
  return { meter, records }
}
