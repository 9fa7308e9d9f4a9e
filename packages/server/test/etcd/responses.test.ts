/** Responses that are measured in steps and encoded in parts. */
import fc from 'fast-check'
import { finish } from 'kontiki/internal/base/steps.js'
import { expect, test } from 'vitest'
import { responseAsJson } from '../../src/etcd/protocol/json.ts'
import { encode, type Given } from '../../src/etcd/protocol/messages.ts'
import {
  isLarge,
  type LargeResponse,
  listed,
  responseOf,
} from '../../src/etcd/protocol/responses.ts'

const memory = Buffer.alloc(100_000, 'some bytes')
const bytes = fc
  .oneof(fc.nat(200), fc.integer({ min: 32_750, max: 32_780 }), fc.nat(memory.length))
  .map((length) => memory.subarray(0, length))
const number = fc.oneof(fc.nat(200), fc.maxSafeInteger())
const lease = fc.oneof(fc.constant(0n), fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n))
const kvs = fc.array(fc.record({ key: bytes, value: bytes, version: number, lease }), {
  maxLength: 3,
})
const { txn } = fc.letrec<{ txn: Given<'TxnResponse'>; one: Given<'ResponseOp'> }>((tie) => ({
  txn: fc.record({ succeeded: fc.boolean(), responses: fc.array(tie('one'), { maxLength: 3 }) }),
  one: fc.oneof(
    { maxDepth: 3 },
    fc.record({ response_range: fc.record({ kvs, count: number, more: fc.boolean() }) }),
    fc.record({ response_delete_range: fc.record({ prev_kvs: kvs, deleted: number }) }),
    fc.record({ response_txn: tie('txn') }),
  ),
}))

test('the parts of a response, and its JSON, are those of the whole message', () => {
  let large = 0
  fc.assert(
    fc.property(txn, (message) => {
      const whole = encode('TxnResponse', message)
      const response = finish(responseOf('TxnResponse', message))
      const parts = isLarge(response) ? [...response.parts] : [response]
      expect([response.length, Buffer.concat(parts).equals(whole)]).toEqual([whole.length, true])
      if (!isLarge(response)) return
      large += 1
      const [ours, expected] = [response.message, whole].map((one) => {
        return [...responseAsJson('TxnResponse', one)].join('')
      })
      expect(ours === expected).toBe(true)
    }),
  )
  expect(large).toBeGreaterThan(10)
})

test('each step and each part reads a bounded number of keys, however deep they are', () => {
  let read = 0
  const keys = { length: 20_000, at: () => ++read, [Symbol.iterator]: () => [0].values() }
  const response_range = { kvs: listed(keys, () => ({ key: memory.subarray(0, 20) })) }
  let message: Given<'TxnResponse'> = { responses: [{ response_range }] }
  for (let depth = 0; depth < 10; depth++) message = { responses: [{ response_txn: message }] }
  let most = 0
  function run<Result>(steps: Iterator<unknown, Result>): Result {
    for (;;) {
      read = 0
      const step = steps.next()
      most = Math.max(most, read)
      if (step.done === true) return step.value
    }
  }
  const response = run(responseOf('TxnResponse', message)) as LargeResponse
  run(response.parts[Symbol.iterator]())
  expect(response.length).toBeGreaterThan(20_000 * 24)
  expect(most).toBeLessThan(5000)
})

test('large values are not copied', () => {
  const response = finish(responseOf('RangeResponse', { kvs: [{ value: memory }] }))
  expect([...(response as LargeResponse).parts].includes(memory)).toBe(true)
})
