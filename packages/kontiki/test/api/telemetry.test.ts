/** Traces and metrics, as the SDK of OpenTelemetry receives them. */
import { readFileSync } from 'node:fs'
import { context, SpanKind, SpanStatusCode } from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { MeterProvider, MetricReader } from '@opentelemetry/sdk-metrics'
import {
  BasicTracerProvider,
  InMemorySpanExporter,
  SimpleSpanProcessor,
} from '@opentelemetry/sdk-trace-base'
import { expect, onTestFinished, test, vi } from 'vitest'
import { connectStore, defineMachine, openClient, openServer, openStore } from '../../src/index.ts'

class ManualReader extends MetricReader {
  protected async onForceFlush(): Promise<void> {}
  protected async onShutdown(): Promise<void> {}
}

function startSdk() {
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
  onTestFinished(() => context.disable())
  const [exporter, reader] = [new InMemorySpanExporter(), new ManualReader()]
  const processor = new SimpleSpanProcessor(exporter)
  const [spanProcessors, starts] = [[processor], vi.spyOn(processor, 'onStart').mock.calls]
  const tracer = new BasicTracerProvider({ spanProcessors }).getTracer('test')
  const meter = new MeterProvider({ readers: [reader] }).getMeter('test')
  const metrics = async () => {
    const all = (await reader.collect()).resourceMetrics.scopeMetrics[0]?.metrics ?? []
    return Object.fromEntries(all.map((one) => [one.descriptor.name, one.dataPoints]))
  }
  /** Runs the action in a span, and returns the spans below that when they have ended. */
  const spansOf = (action: () => Promise<unknown>) => {
    return tracer.startActiveSpan('request', async (parent) => {
      await action()
      const { spanId } = parent.spanContext()
      const spans = starts
        .map(([one]) => one)
        .filter((one) => one.parentSpanContext?.spanId === spanId)
      // An update can resolve before its read has ended.
      await vi.waitUntil(() => spans.every((one) => one.ended), timeoutMs)
      return spans
    })
  }
  return { telemetry: { tracer, meter }, metrics, spansOf }
}

function closing<Open extends { close(): Promise<void> }>(open: Open): Open {
  onTestFinished(() => open.close())
  return open
}

const timeoutMs = 60_000
const raft = { diskStallTimeoutMs: timeoutMs }
const alone = { id: 'a', servers: 'a=127.0.0.1:0', storage: 'memory', timeoutMs, raft } as const

const machine = defineMachine({
  version: 1,
  state: () => ({ sum: 0 }),
  commands: { add: (state, by: number) => (state.sum += by) },
  queries: { sum: (state) => state.sum },
})

test('a server and a client report operations; the server also its state', async () => {
  const { telemetry, metrics, spansOf } = startSdk()
  const server = closing(await openServer({ ...alone, machine, telemetry }))
  const client = closing(openClient({ servers: server.address, machine, timeoutMs, telemetry }))
  const ofServer = await spansOf(async () => expect(await server.commands.add(2)).toBe(2))
  expect(ofServer.at(-1)).toMatchObject({ name: 'kontiki.propose', kind: SpanKind.CLIENT })
  expect(await spansOf(() => client.queries.sum())).toMatchObject([{ name: 'kontiki.query' }])
  const all = await metrics()
  expect(all['kontiki.server.is_leader']).toMatchObject([
    { value: 1, attributes: { 'kontiki.server.id': 'a' } },
  ])
  const guide = readFileSync(
    new URL('../../../../docs/reference/monitoring.md', import.meta.url),
    'utf8',
  )
  const listed = guide.match(/(?<=`)kontiki\.(server\.(?!id)|operation\.)[\w.]+/g)
  expect(Object.keys(all).sort()).toEqual(listed?.sort())

  await client.close()
  await server.close()
  const status = vi.spyOn(server, 'status')
  await metrics()
  expect(status).not.toHaveBeenCalled()
})

test('puts that share a command have their spans in their own traces', async () => {
  const { telemetry, metrics, spansOf } = startSdk()
  const member = closing(await openStore({ ...alone, telemetry }))
  const client = closing(connectStore({ servers: member.server.address, timeoutMs, telemetry }))
  for (const store of [member, client]) {
    const puts = await Promise.all([1, 2].map((value) => spansOf(() => store.put('key', value))))
    expect(puts).toMatchObject([[{ name: 'kontiki.store.put' }], [{ name: 'kontiki.store.put' }]])
    expect(await spansOf(() => store.get('key'))).toMatchObject([{ name: 'kontiki.store.range' }])
    expect(await spansOf(() => store.delete('key'))).toHaveLength(1)
  }
  const all = await metrics()
  const puts = all['kontiki.store.operation.duration']?.find(
    ({ attributes }) => attributes['db.operation.name'] === 'put',
  )
  expect(puts?.value).toMatchObject({ count: 4 })
  expect(all['kontiki.server.has_leader']).toMatchObject([{ value: 1 }])
})

test('a call that succeeds for a missing key reports no error', async () => {
  const { telemetry, metrics, spansOf } = startSdk()
  const store = closing(await openStore({ ...alone, telemetry }))
  const spans = await spansOf(async () => {
    const refund = () => store.increment('expired', -1, { create: false })
    expect(await Promise.all([refund(), refund()])).toEqual([0, 0])
    expect(await store.setTtl('expired', '1m')).toBe(false)
  })
  expect(spans.map(({ status }) => status.code)).toEqual(Array(3).fill(SpanStatusCode.UNSET))
  const durations = (await metrics())['kontiki.store.operation.duration'] ?? []
  expect(durations.map(({ attributes }) => attributes)).not.toContainEqual(
    expect.objectContaining({ 'db.operation.name': 'increment', 'error.type': 'keyNotFound' }),
  )
})

test('a member reports the size of its store, and that it can serve', async () => {
  const { telemetry, metrics } = startSdk()
  const store = closing(await openStore({ ...alone, telemetry }))
  await store.put('key', 'x'.repeat(5000))
  const all = await metrics()
  expect(all['kontiki.store.bytes']?.[0]?.value).toBeGreaterThan(5000)
  expect(all['kontiki.store.is_full']?.[0]?.value).toBe(0)
  expect(all['kontiki.server.can_serve']?.[0]?.value).toBe(1)
})

test('a member reports its queues when the meter collects, without spans', async () => {
  const { telemetry, metrics, spansOf } = startSdk()
  const store = closing(await openStore({ ...alone, telemetry }))
  await store.queue('mails\n').add(null)
  const attributes = { queue: 'mails\\u000a', state: 'waiting' }
  expect((await metrics())['kontiki.queue.jobs']?.[0]).toMatchObject({ value: 1, attributes })
  await store.queue('mails\n').add(null)
  expect(await spansOf(metrics)).toEqual([])
  expect((await metrics())['kontiki.queue.jobs']?.[0]).toMatchObject({ value: 2, attributes })
})

test('updates and increments that share a command have spans in their own traces', async () => {
  const { telemetry, spansOf } = startSdk()
  const store = closing(await openStore<number>({ ...alone, telemetry }))
  await store.increment('activates the feature')
  const namesOf = async (call: () => Promise<unknown>) => {
    const traces = await Promise.all([call, call, call].map(spansOf))
    return traces.map((spans) => spans.map(({ name }) => name.split('.').at(-1)).join())
  }
  const updates = await namesOf(() => store.update('n', (n = 0) => n + 1))
  expect(updates).toEqual(Array(3).fill('range,transaction'))
  expect(await namesOf(() => store.increment('n'))).toEqual(Array(3).fill('increment'))
})

test('a failure is reported with its code and outcome, and without its content', async () => {
  const { telemetry, metrics, spansOf } = startSdk()
  const client = closing(openClient({ servers: '127.0.0.1:1', telemetry }))
  const propose = () => client.propose('secret', { signal: AbortSignal.abort() })
  const [span] = await spansOf(() => expect(propose()).rejects.toMatchObject({ code: 'ABORTED' }))
  const attributes = {
    'db.system.name': 'kontiki',
    'db.operation.name': 'propose',
    'error.type': 'ABORTED',
    'kontiki.outcome': 'notApplied',
  }
  expect([span?.status, span?.attributes]).toEqual([{ code: SpanStatusCode.ERROR }, attributes])
  expect((await metrics())['kontiki.operation.duration']).toMatchObject([{ attributes }])
})

test.each([
  [{ tracer: new BasicTracerProvider() }, 'must be a tracer'],
  [{ meter: null }, 'must be a meter'],
  [{ metre: {} }, 'metre'],
])('invalid setting %# is rejected by all four functions', async (given, problem) => {
  const telemetry = given as never
  await expect(openServer({ ...alone, machine, telemetry })).rejects.toThrow(problem)
  await expect(openStore({ ...alone, telemetry })).rejects.toThrow(problem)
  expect(() => openClient({ servers: 'x:1', telemetry })).toThrow(problem)
  expect(() => connectStore({ servers: 'x:1', telemetry })).toThrow(problem)
})
