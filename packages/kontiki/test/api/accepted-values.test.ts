/** A value is refused before it enters the log, or every reader returns an equal one. */
import { deepStrictEqual } from 'node:assert'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import fc from 'fast-check'
import { expect, onTestFinished, test } from 'vitest'
import { freePorts } from '../../../../test/harness/waiting.ts'
import {
  bytesCodec,
  type Codec,
  defineMachine,
  jsonCodec,
  openAdmin,
  openServer,
  openStore,
  textCodec,
} from '../../src/index.ts'
import { anyValue, nested, observed } from './any-values.ts'

const values = [
  ...fc.sample(anyValue, { seed: 4, numRuns: 120 }),
  ...[198, 199, 200, 201, 1000, 1001].map((depth) => nested(depth)),
  ...['é', '\ufeffa', Uint8Array.of(0, 255), Buffer.from('abc').subarray(1)],
]

/** Applies the changes that the guide names for JSON. All else is kept, also what JSON lacks. */
function normal(value: unknown): unknown {
  if (Object.is(value, -0)) return 0
  if (value instanceof Uint8Array) return [...value]
  if (typeof value !== 'object' || value === null) return value
  const prototype = Object.getPrototypeOf(value) ?? Object.prototype
  if (!Array.isArray(value) && prototype !== Object.prototype) return value
  const copy = Array.isArray(value) ? new Array(value.length) : {}
  for (const [key, member] of Reflect.ownKeys(value).map((key) => [key, Reflect.get(value, key)])) {
    if (member === undefined || !Object.prototype.propertyIsEnumerable.call(value, key)) continue
    Object.defineProperty(copy, key, { value: normal(member), enumerable: true })
  }
  return copy
}

function expectEqual(read: unknown, written: unknown): void {
  deepStrictEqual(observed(normal(read)), observed(normal(written)))
}

async function loneServer() {
  const dataDir = mkdtempSync(join(tmpdir(), 'kontiki-values-'))
  onTestFinished(() => rmSync(dataDir, { recursive: true, force: true }))
  const servers = { a: `127.0.0.1:${(await freePorts(1))[0]}` }
  return { id: 'a', servers, dataDir, bootstrap: true, timeoutMs: 30_000 }
}

async function takeSnapshot(servers: { a: string }): Promise<void> {
  const admin = openAdmin({ servers })
  await admin.takeSnapshot(servers.a, { timeoutMs: 30_000 }).finally(() => admin.close())
}

test('inputs of commands: as results, and in queries after a snapshot and a restart', async () => {
  const machine = defineMachine({
    version: 1,
    state: () => [] as unknown[],
    commands: { add: (all, value: unknown) => all[all.push(value) - 1] },
    queries: { at: (all, at: number) => all[at], echo: (_all, value: unknown) => value },
  })
  const settings = { ...(await loneServer()), machine }
  let server = await openServer(settings)
  onTestFinished(() => server.close())
  const accepted: unknown[] = []
  for (const value of values) {
    const [reply] = await Promise.allSettled([server.commands.add(value)])
    if (reply.status === 'rejected') {
      expect(reply.reason).toMatchObject({ code: 'REFUSED', cause: { code: 'NOT_JSON' } })
      continue
    }
    accepted.push(value)
    expectEqual(reply.value, value)
    expectEqual(await server.queries.echo(value), value)
  }
  expect(Math.min(accepted.length, values.length - accepted.length)).toBeGreaterThan(30)
  await takeSnapshot(settings.servers)
  await server.close()
  server = await openServer(settings)
  for (const [at, value] of accepted.entries()) expectEqual(await server.queries.at(at), value)
})

test('values of the store: in a watch, and in get and entries after a restart', async () => {
  const settings = await loneServer()
  let store = await openStore(settings)
  onTestFinished(() => store.close())
  const codecs = Object.entries({ json: jsonCodec(), text: textCodec, bytes: bytesCodec })
  const written: [string, Codec<unknown>, Map<string, unknown>][] = []
  for (const [prefix, codec] of codecs as [string, Codec<unknown>][]) {
    const keys = store.typed(prefix, codec)
    const { revision } = await store.put('mark', 0)
    const puts = await Promise.allSettled(values.map((value, at) => keys.put(`${at}`, value)))
    const all = values.map((value, at) => [`${at}`, value] as const)
    const accepted = new Map<string, unknown>(
      all.filter((_, at) => puts[at]?.status === 'fulfilled'),
    )
    expect(accepted.size).toBeGreaterThan(1)
    let missing = accepted.size
    for await (const change of keys.watch({ prefix: '' }, { fromRevision: revision })) {
      if (change.kind !== 'put') expect.fail('nothing was deleted')
      expectEqual(change.entry.value, accepted.get(change.entry.key))
      if (--missing === 0) break
    }
    written.push([prefix, codec, accepted])
  }
  await takeSnapshot(settings.servers)
  await store.close()
  store = await openStore(settings)
  for (const [prefix, codec, accepted] of written) {
    const keys = store.typed(prefix, codec)
    for (const [key, value] of accepted) expectEqual((await keys.get(key))?.value, value)
    for await (const { key, value } of keys.entries({ prefix: '' })) {
      expectEqual(value, accepted.get(key))
      expect(accepted.delete(key)).toBe(true)
    }
    expect(accepted.size).toBe(0)
  }
})
