/**
 * State machines with values instead of bytes: clients' input is checked, and nothing is changed on
 * its way.
 */
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { utf8Encode } from '../../src/base/bytes.ts'
import { entry } from '../../src/consensus/raft/index.ts'
import {
  Applier,
  CommandRefused,
  codecFor,
  JsonError,
  jsonCodec,
  jsonDepthMax,
  SessionMachine,
  type StateMachine,
  textCodec,
  withCodecs,
} from '../../src/consensus/state-machine/index.ts'

const json = jsonCodec()
const roundTrip = (value: unknown): unknown => json.decode(json.encode(value))

describe('JSON', () => {
  test('preserves every value that it can represent', () => {
    fc.assert(
      fc.property(fc.jsonValue({ noUnicodeString: false }), (value) => {
        // JSON has only one zero.
        expect(roundTrip(value)).toEqual(JSON.parse(JSON.stringify(value)))
      }),
    )
    expect(roundTrip('é\u{1f6f6}\ud800')).toBe('é\u{1f6f6}\ud800')
  })

  test('has no bytes for undefined, and leaves out undefined members', () => {
    expect(json.encode(undefined)).toHaveLength(0)
    expect(roundTrip(undefined)).toBeUndefined()
    expect(roundTrip({ a: 1, b: undefined })).toEqual({ a: 1 })
  })

  test('refuses values that it would change, and names the place', () => {
    const cyclic: unknown[] = []
    cyclic.push(cyclic)
    for (const [value, message] of [
      [Number.NaN, 'the value is NaN: JSON cannot hold it'],
      [{ a: [1, Number.POSITIVE_INFINITY] }, 'the value.a[1] is Infinity'],
      [10n, 'the value is a bigint'],
      [{ at: new Date(0) }, 'the value.at is a Date'],
      [new Map(), 'the value is a Map'],
      [Uint8Array.of(1), 'the value is an Uint8Array'],
      [[undefined], 'the value[0] is undefined'],
      [new Array(1), 'the value[0] is undefined'],
      [{ toJSON: () => 1 }, 'the value.toJSON is a function'],
      [{ a: 'ab'.match(/a/) }, 'the value.a has the property index'],
      [{ [Symbol('b')]: 1 }, 'the value has the property Symbol(b)'],
      [cyclic, 'contains itself'],
    ] as const) {
      expect(() => json.encode(value)).toThrow(message)
      expect(() => json.encode(value)).toThrow(JsonError)
    }
  })

  test('refuses bytes that are not JSON, or that it would never write', () => {
    for (const text of [
      '{',
      '1e999',
      '['.repeat(jsonDepthMax + 1) + ']'.repeat(jsonDepthMax + 1),
    ]) {
      expect(() => json.decode(utf8Encode(text))).toThrow(JsonError)
    }
    expect(() => json.decode(Uint8Array.of(0x22, 0xff, 0x22))).toThrow('no UTF-8')
  })

  const deep = (depth: number): string => '['.repeat(depth) + ']'.repeat(depth)

  test.each([
    ['a value', json, 1000],
    ['a result', codecFor('result'), 1000],
    ['a command', codecFor('command'), 200],
    [
      'a command with a check',
      codecFor(
        'command',
        jsonCodec((value) => value),
      ),
      200,
    ],
  ])('writes and reads %s to the same depth', (_what, codec, depth) => {
    expect(JSON.stringify(codec.decode(codec.encode(JSON.parse(deep(depth)))))).toBe(deep(depth))
    expect(() => codec.encode(JSON.parse(deep(depth + 1)))).toThrow(`deeper than ${depth}`)
    expect(() => codec.decode(utf8Encode(deep(depth + 1)))).toThrow(`deeper than ${depth}`)
  })

  test('does not write what its check would not read', () => {
    const codec = jsonCodec<unknown>((value) => (value as string).trim())
    expect(() => codec.encode(1)).toThrow('trim is not a function')
    expect(codec.decode(codec.encode(' a'))).toBe('a')
  })

  test('accepts the results of earlier releases, so that a replay has their outcomes', () => {
    expect(codecFor('result').encode('ab'.match(/a/))).toEqual(utf8Encode('["a"]'))
    expect(
      codecFor(
        'result',
        jsonCodec(() => expect.fail()),
      ).encode(1 as never),
    ).toHaveLength(1)
  })
})

class Counter implements StateMachine<{ by: number }, 'count', number> {
  count = 0

  apply({ by }: { by: number }): number {
    if (by < 0) throw new CommandRefused('it only counts up')
    this.count += by
    return this.count
  }

  query(query: 'count'): number {
    if (query !== 'count') throw new Error('there is only the count')
    return this.count
  }

  snapshot(): Iterable<Uint8Array> {
    return [jsonCodec<number>().encode(this.count)]
  }

  restore(chunks: Iterable<Uint8Array>): void {
    for (const chunk of chunks) this.count = jsonCodec<number>().decode(chunk)
  }
}

describe('a state machine with codecs', () => {
  const codecs = {
    command: jsonCodec((value) => {
      const by = (value as { by: unknown }).by
      if (typeof by !== 'number') throw new Error('by is a number')
      return { by }
    }),
    query: jsonCodec<'count'>(),
    result: jsonCodec<number>(),
    answer: jsonCodec<number>(),
  }

  test('is a state machine with bytes', () => {
    const machine = new SessionMachine(withCodecs(new Counter(), codecs))
    const applier = new Applier(machine)
    const outcome = applier.apply(entry(1, 1, 'command', utf8Encode('{"by":2}')))
    expect(outcome).toEqual({ kind: 'applied', response: utf8Encode('2'), index: 1 })
    expect(machine.query(utf8Encode('"count"'))).toEqual(utf8Encode('2'))
    const counter = new Counter()
    new SessionMachine(withCodecs(counter, codecs)).restore(machine.snapshot())
    expect(counter.count).toBe(2)
  })

  test('refuses invalid commands, and continues', () => {
    const applier = new Applier(new SessionMachine(withCodecs(new Counter(), codecs)))
    for (const [i, text] of ['{', 'null', '{"by":"x"}'].entries()) {
      const index = i + 1
      expect(applier.apply(entry(index, 1, 'command', utf8Encode(text)))).toEqual({
        kind: 'refused',
        message: 'the command cannot be decoded',
        index,
      })
    }
    expect(applier.apply(entry(4, 1, 'command', utf8Encode('{"by":-1}')))).toMatchObject({
      kind: 'refused',
      message: 'it only counts up',
    })
    expect(applier.lastApplied).toBe(4)
  })

  test.each([
    ['a text', () => '{}'],
    ['one chunk instead of several', () => utf8Encode('{}')],
  ])('that returns %s as its snapshot fails with what is expected', (_what, snapshot) => {
    const machine = Object.assign(new Counter(), { snapshot })
    const session = new SessionMachine(withCodecs(machine as never, codecs))
    expect(() => [...session.snapshot('a')]).toThrow('an iterable of chunks, each a Uint8Array')
  })

  test('that is asynchronous fails at each call, without unhandled rejections', async () => {
    const machine = new Counter() as unknown as Record<'apply' | 'query', () => Promise<number>>
    machine.apply = () => Promise.reject(new Error('later'))
    machine.query = machine.apply
    const session = new SessionMachine(withCodecs(machine as never, codecs))
    const outcome = new Applier(session).apply(entry(1, 1, 'command', utf8Encode('{"by":2}')))
    expect(outcome).toMatchObject({
      kind: 'failed',
      message: 'apply returned a promise: a state machine is synchronous',
    })
    expect(() => session.query(utf8Encode('"count"'))).toThrow('query returned a promise')
    const restoring = Object.assign(new Counter(), { restore: machine.apply, snapshot: () => [] })
    const bytes = withCodecs(restoring as never, codecs)
    expect(() => bytes.restore([])).toThrow('restore returned a promise')
    const snapping = withCodecs({ ...restoring, snapshot: machine.apply } as never, codecs)
    expect(() => snapping.snapshot()).toThrow('snapshot returned a promise')
    // An unhandled rejection would end the test run.
    await new Promise(setImmediate)
  })

  test('stops the server if a command exhausts the stack while it is decoded', () => {
    const decode = (bytes: Uint8Array): never => decode(bytes)
    const machine = withCodecs(new Counter(), { ...codecs, command: { ...codecs.command, decode } })
    const applier = new Applier(new SessionMachine(machine))
    expect(() => applier.apply(entry(1, 1, 'command', utf8Encode('x')))).toThrow('call stack')
  })

  test('fails at a command whose result cannot be encoded', () => {
    const machine = withCodecs(new Counter(), {
      ...codecs,
      command: { ...codecs.command, decode: () => ({ by: Number.NaN }) },
    })
    const applier = new Applier(new SessionMachine(machine))
    expect(applier.apply(entry(1, 1, 'command', utf8Encode('x')))).toEqual({
      kind: 'failed',
      message: 'the value is NaN: JSON cannot hold it',
      index: 1,
    })
  })
})

test('text is stored as plain UTF-8, and anything else is refused', () => {
  expect(textCodec.encode('zwölf')).toEqual(utf8Encode('zwölf'))
  expect(textCodec.decode(utf8Encode('"🌍"'))).toBe('"🌍"')
  expect(() => textCodec.encode(12 as never)).toThrow('must be a string')
  expect(() => textCodec.encode('\ud800')).toThrow('well-formed')
  expect(() => textCodec.decode(Uint8Array.of(0xff))).toThrow('not UTF-8')
})
