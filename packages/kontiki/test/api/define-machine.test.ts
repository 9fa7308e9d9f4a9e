/** Machines that were defined as a table of functions, and servers with different programs. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import {
  defineMachine,
  type Machine,
  type MachineServer,
  openClient,
  openServer,
  ProgramOutdated,
} from '../../src/index.ts'

const context = { index: 1, term: 1, timeMs: 0 }

/** Prices are stored in euros. From version 2 on, they are rounded, and can be reduced. */
const version1 = defineMachine({
  version: 1,
  state: () => new Map<string, number>(),
  commands: {
    price(prices, { item, euros }: { item: string; euros: number }) {
      prices.set(item, euros)
      return prices.size
    },
  },
  queries: { price: (prices, item: string) => prices.get(item) ?? null },
})

const version2 = defineMachine({
  version: 2,
  state: () => new Map<string, number>(),
  commands: {
    price(prices, { item, euros }: { item: string; euros: number }, { version }) {
      prices.set(item, version < 2 ? euros : Math.round(euros))
      return prices.size
    },
    reduce: (prices) => {
      for (const [item, euros] of prices) prices.set(item, euros / 2)
    },
  },
  queries: {
    price: (prices, item: string) => prices.get(item) ?? null,
    count: (prices) => prices.size,
  },
})

const closing: (() => unknown)[] = []

afterEach(async () => {
  for (const close of closing.splice(0).reverse()) await close()
})

describe('defineMachine', () => {
  test('gives servers and clients a function for each command and query', async () => {
    const [port] = await freePorts(1)
    const servers = { a: `127.0.0.1:${port}` }
    const server = await openServer({ id: 'a', servers, storage: 'memory', machine: version2 })
    closing.push(() => server.close())
    const count: number = await server.commands.price({ item: 'tea', euros: 2.4 })
    expect(count).toBe(1)
    const client = openClient({ servers, machine: version2 })
    closing.push(() => client.close())
    const price: number | null = await client.queries.price('tea')
    expect(price).toBe(2)
    await client.commands.reduce()
    expect(await server.queries.price('tea', { consistency: 'stale' })).toBe(1)
    // @ts-expect-error: the input has another type.
    await server.queries.price(7)
  })

  test('stores Maps, Sets and objects of any form in snapshots', () => {
    const machine = defineMachine({
      version: 1,
      state: () => ({
        sets: new Map([['a', new Set<number | null>([1, null])]]),
        object: { $map: [1], plain: { $: undefined, list: [{}, new Map([[{ a: 1 }, 2]])] } },
      }),
      commands: { add: ({ sets }, name: string) => void sets.set(name, new Set()) },
      queries: { names: ({ sets }) => [...sets.keys()] },
    })
    const [one, other] = [machine.create(), machine.create()]
    one.features?.activate(one.features.known)
    const before = one.snapshot()
    one.apply(['add', 'b'], context)
    other.restore(before)
    expect(other.query(['names'])).toEqual({ value: ['a'] })
    expect(one.query(['names'])).toEqual({ value: ['a', 'b'] })
    other.apply(['add', 'b'], context)
    expect([...other.snapshot()]).toEqual([...one.snapshot()])
  })

  test('rejects definitions that cannot work', () => {
    const valid = { version: 1, state: () => null, commands: {}, queries: {} }
    expect(() => defineMachine({ ...valid, version: 0 })).toThrow(/version must be a whole number/)
    expect(() => defineMachine({ ...valid, commands: { a: 1 } as never })).toThrow(/of functions/)
    expect(() => defineMachine({ ...valid, snapshot: () => [] })).toThrow(/set together/)
  })

  test('refuses unknown options, and warns of functions that have no effect', async () => {
    const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
    closing.push(() => warn.mockRestore())
    const servers = { a: `127.0.0.1:${(await freePorts(1))[0]}` }
    const server = await openServer({ id: 'a', servers, storage: 'memory', machine: version2 })
    closing.push(() => server.close())
    const tea = { item: 'tea', euros: 2 }
    await server.commands.price(tea, { timeoutMs: 30_000, session: true })
    await expect(server.commands.price(tea, { timeout: 1 } as never)).rejects.toThrow('timeoutMs')
    await expect(server.queries.price('tea', 'coffee' as never)).rejects.toThrow('be an object')
    await expect(server.queries.price('tea', 5 as never)).rejects.toThrow('be an object')
    await Promise.all([tea].map(server.commands.price as never))
    const prices = await Promise.all(['tea'].map(server.queries.price as never))
    expect(prices).toEqual([await server.queries.price('tea')])
    class Commands {
      clear(): void {}
    }
    defineMachine({ version: 1, state: () => 0, commands: new Commands() as never, queries: {} })
    expect(warn.mock.calls.map(([text]) => text)).toEqual([
      "defineMachine ignores 'clear' of commands: it must be an own, enumerable property",
    ])
  })

  test('rejects async functions, which would change the state outside of the log', () => {
    const valid = { version: 1, state: () => ({ sum: 0 }), commands: {}, queries: {} }
    const add = async (state: { sum: number }, n: number) => {
      state.sum += await Promise.resolve(n)
    }
    // @ts-expect-error: the command returns a promise.
    expect(() => defineMachine({ ...valid, commands: { add } })).toThrow(
      'commands.add must not be async',
    )
    // @ts-expect-error: the query returns a promise.
    expect(() => defineMachine({ ...valid, queries: { sum: async ({ sum }) => sum } })).toThrow(
      'queries.sum must not be async',
    )
    // @ts-expect-error: only the types show that this function may return a promise.
    defineMachine({ ...valid, queries: { sum: ({ sum }) => sum || Promise.resolve(0) } })
    // Results of the types `any` and `unknown` are accepted.
    defineMachine({ ...valid, queries: { a: () => JSON.parse('1'), b: (): unknown => 1 } })
  })

  test('accepts results whose type is a type parameter', () => {
    const register = <Value>(first: Value) =>
      defineMachine({
        version: 1,
        state: () => ({ value: first }),
        commands: { set: (state, value: Value) => Object.assign(state, { value }).value },
        queries: { get: (state) => state.value },
      })
    expect(register(1).create()).toBeDefined()
  })
})

// The tests mostly wait for elections and timers.
describe.concurrent('servers with different programs', () => {
  test('report states that all differ, although their results agree', async (t) => {
    const ids = ['a', 'b', 'c']
    const ports = await freePorts(ids.length)
    const servers = Object.fromEntries(ids.map((id, i) => [id, `127.0.0.1:${ports[i]}`]))
    const warned = new Set<string>()
    const open = async (id: string) => {
      const commands = { mark: (marks: string[]) => void marks.push(id) }
      const machine = defineMachine({
        version: 1,
        state: (): string[] => [],
        commands,
        queries: {},
      })
      const server = await openServer({
        id,
        servers,
        storage: 'memory',
        machine,
        timeoutMs: 60_000,
      })
      t.onTestFinished(() => server.close())
      server.on('warning', ({ code }) => code === 'DIVERGED' && warned.add(id))
      return server
    }
    const [a] = await Promise.all([open('a'), open('b'), open('c')])
    await expect(a.commands.mark()).rejects.toMatchObject({ code: 'DIVERGED', outcome: 'unknown' })
    await waitFor('a warning on each server', () => warned.size === 3)
  })

  test('agree at all times, and use new features when all members have them', async (t) => {
    const ids = ['a', 'b', 'c']
    const ports = await freePorts(ids.length)
    const servers = Object.fromEntries(ids.map((id, i) => [id, `127.0.0.1:${ports[i]}`]))
    const directory = mkdtempSync(join(tmpdir(), 'kontiki-define-'))
    t.onTestFinished(() => rmSync(directory, { recursive: true, force: true }))
    async function open<C, Q>(id: string, machine: Machine<C, Q>): Promise<MachineServer<C, Q>> {
      const data = { dataDir: join(directory, id), bootstrap: true, segmentBytes: 64 * 1024 }
      const server = await openServer({ id, servers, ...data, machine, timeoutMs: 60_000 })
      t.onTestFinished(() => server.close())
      return server
    }
    const [a, b, c] = await Promise.all([
      open('a', version1),
      open('b', version1),
      open('c', version2),
    ])
    await c.commands.price({ item: 'tea', euros: 2.4 })
    const prices = [a, b, c].map(({ queries }) => queries.price('tea'))
    expect(await Promise.all(prices)).toEqual([2.4, 2.4, 2.4])
    const refusal = { code: 'NOT_ACTIVE', outcome: 'notApplied' }
    await expect(c.commands.reduce()).rejects.toMatchObject(refusal)
    await expect(c.queries.count()).rejects.toMatchObject(refusal)

    await a.close()
    const newA = await open('a', version2)
    await b.close()
    const newB = await open('b', version2)
    const upgraded = [newA, newB, c]
    await waitFor('the new version', () => {
      return upgraded.every((server) => server.status().features?.active?.version === 2)
    })
    await newA.commands.price({ item: 'tea', euros: 2.4 })
    await newB.commands.reduce()
    const reduced = upgraded.map(({ queries }) => queries.price('tea'))
    expect(await Promise.all(reduced)).toEqual([1, 1, 1])

    await c.close()
    const outdated = await open('c', version1)
    const { cause } = await new Promise<Error>((resolve) => outdated.on('error', resolve))
    expect(cause).toBeInstanceOf(ProgramOutdated)
    expect((cause as Error).message).toContain('does not have version 2, commands.reduce')
    const again = await open('c', version2)
    expect(await again.queries.price('tea')).toBe(1)
  })
})
