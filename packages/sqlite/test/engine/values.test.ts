/** The bytes of commands and results. These tests need no driver. */
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { decodeCommand } from '../../src/engine/commands.ts'
import { decode, encode } from '../../src/engine/values.ts'
import { SqlError } from '../../src/sql/errors.ts'

test('values come back as they were', () => {
  const bytes = fc.uint8Array().map((one) => Buffer.from(one))
  const double = fc.double({ noNaN: true }).filter((one) => one !== 0)
  const value = fc.oneof(fc.string({ unit: 'grapheme' }), fc.bigInt(), double, fc.boolean(), bytes)
  const nested = fc.array(fc.oneof(value, fc.dictionary(fc.string(), value)))
  fc.assert(
    fc.property(nested, (given) => void expect(decode(encode(given))).toEqual(given)),
    { seed: 1 },
  )
})

test('texts of any length have the UTF-8 of Node, also if they are not well-formed', () => {
  for (let length = 0; length < 20; length++) {
    const text = `\ufeff${'a'.repeat(length)}\ud800`
    expect([...encode(text).subarray(2)]).toEqual([...Buffer.from(text)])
    for (const bytes of [encode(text), encode(text).with(-1, 0xff)]) {
      expect(decode(bytes)).toBe(Buffer.from(bytes).toString('utf8', 2))
    }
  }
})

test('the format in the log does not change', () => {
  const bytes = encode(['batch', ['?', { a: null, b: [300, -0.5, 7n, true, Buffer.of(9)] }]])
  expect(Buffer.from(bytes).toString('hex')).toBe(
    '080206056261746368080206013f09020161000162080503ac0204bfe000000000000005013702070109',
  )
})

test('a damaged command is a command or an error of SQL', () => {
  const valid = encode(['batch', ['SELECT ?', [1.5, 2n, { a: 'b' }], 1]])
  for (const at of valid.keys()) {
    expect(() => decodeCommand(valid.subarray(0, at))).toThrow(SqlError)
    for (const byte of [0, 3, 4, 5, 8, 9, 127, 255]) {
      try {
        expect(decodeCommand(valid.with(at, byte))[0]).toBe('batch')
      } catch (error) {
        expect(error).toBeInstanceOf(SqlError)
      }
    }
  }
})

test('a large parameter is not copied, but the argument of a procedure is', () => {
  const blob = Buffer.alloc(5000, 7)
  const batch = encode(['batch', ['SELECT ?', [blob], null]])
  const call = encode(['call', 'store', null, [blob]])
  const [, step] = decodeCommand(batch)
  const [, , , args] = decodeCommand(call)
  expect([step, args]).toEqual([['SELECT ?', [blob], null], [blob]])
  batch.fill(0)
  call.fill(0)
  expect([step, args]).toEqual([['SELECT ?', [Buffer.alloc(5000)], null], [blob]])
})
