/** The example and the recipes of docs/operations/monitoring.md work as they are printed. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { blocksOf, linkedProject } from '../documents/pages.ts'
import { Program } from '../harness/running.ts'
import { provideDriver } from '../rigs/sqlite/driver.ts'
import { readText, root } from '../tidy/tree.ts'

beforeAll(provideDriver, 900_000)

/** Saves `code` as snippet.mjs. Returns the output of `program`. */
async function run(code: string, program: string): Promise<string> {
  const cwd = linkedProject({
    '@opentelemetry': join(root, 'node_modules/@opentelemetry'),
    'prom-client': join(root, 'node_modules/prom-client'),
  })
  writeFileSync(join(cwd, 'snippet.mjs'), code)
  writeFileSync(join(cwd, 'main.mjs'), program)
  const ended = await new Program([process.execPath, 'main.mjs'], { cwd }).end(170_000)
  expect(ended).toMatchObject({ status: 0, stderr: '' })
  return ended.stdout
}

const startSdk = `
  import { context, propagation, trace } from '@opentelemetry/api'
  import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
  import { W3CTraceContextPropagator } from '@opentelemetry/core'
  import { BasicTracerProvider } from '@opentelemetry/sdk-trace-base'
  const spans = []
  const spanProcessors = [{ onStart: (span) => spans.push(span), onEnd() {} }]
  trace.setGlobalTracerProvider(new BasicTracerProvider({ spanProcessors }))
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
  propagation.setGlobalPropagator(new W3CTraceContextPropagator())`

test('the first example reports its lock and its put', async () => {
  const program = `${startSdk}
    await import('./snippet.mjs')
    console.log(spans.map(({ name }) => name).join())`
  const { code = '' } = blocksOf(readText('docs/operations/monitoring.md'))[0] ?? {}
  // On a busy host, the example also prints warnings.
  expect(await run(code, program)).toMatch(/^kontiki\.lock,.*kontiki\.store\.put/m)
})

test('a job continues the trace of its own request', async () => {
  const program = `${startSdk}
    import { openStore } from 'kontiki'
    import { addTraced, traced } from './snippet.mjs'
    const tracer = trace.getTracer('test')
    const store = await openStore({ dataDir: 'data', telemetry: { tracer }, timeoutMs: 60_000 })
    const mails = store.queue('mails', { keep: '1h' })
    for (const to of ['ada', 'bob']) {
      await tracer.startActiveSpan(to, () => addTraced(mails, { to }))
    }
    const { id } = await mails.add({ to: 'eve' })
    mails.work(traced(({ to }) => store.put(to, true)))
    await mails.get(id, { wait: '1m' })
    await store.close()
    const nameOf = (one) => spans.find((span) => span.spanContext().spanId === one?.spanId)?.name
    const named = (name) => spans.filter((span) => span.name === name)
    const parents = named('kontiki.store.put').map((span) => nameOf(span.parentSpanContext))
    const links = named('process mails').map((span) => nameOf(span.links[0]?.context))
    console.log(JSON.stringify({ parents, links }))`
  expect(JSON.parse(await run(readText('examples/recipes/job-traces.mjs'), program))).toEqual({
    parents: ['ada', 'bob', 'process mails'],
    links: ['ada', 'bob', null],
  })
})

test('prom-client gets the metrics of two stores, with their queues and SQL', async () => {
  const program = `
    import { openStore } from 'kontiki'
    import { defineDatabase } from 'kontiki/sqlite'
    import { register } from 'prom-client'
    import { meter } from './snippet.mjs'
    const settings = { machines: { db: defineDatabase() }, telemetry: { meter }, timeoutMs: 60_000 }
    const stores = []
    for (const dataDir of ['a', 'b']) stores.push(await openStore({ ...settings, dataDir }))
    for (const store of stores) {
      await store.put('color', 'green')
      await store.machines.db.get('SELECT * FROM missing').catch(() => {})
    }
    await stores[0].queue('mails').add({})
    await stores[0].machines.db.transaction(() => {})
    console.log(await register.metrics())
    await Promise.all(stores.map((store) => store.close()))`
  const output = await run(readText('examples/recipes/prom-client.mjs'), program)
  expect(output).toMatch(/^kontiki_server_can_serve\{.*\} 1$/m)
  expect(output).toMatch(/^kontiki_queue_jobs\{queue="mails",state="waiting"\} 1$/m)
  expect(output).toMatch(/^kontiki_store_operation_duration_seconds_count\{.*"put"\} 2$/m)
  expect(output).toMatch(/^kontiki_write_lock_wait_duration_seconds_count\{.*"TRANSACTION".*\} 1$/m)
  expect(output).toMatch(/^db_client_operation_duration_seconds_count\{.*"SQLITE_ERROR".*\} 2$/m)
})
