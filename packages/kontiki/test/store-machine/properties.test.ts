/**
 * The store's state machine with random requests. Its results are compared with those of
 * a model in packages/testing/test/linearizability/store-model.test.ts.
 */
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { command, long, nearby, query } from '../../../../test/harness/arbitrary-requests.ts'
import {
  decodeStoreCommand,
  decodeStoreQuery,
  decodeStoreResult,
  encodeStoreRequest,
  type StoreCommand,
  StoreMachine,
  type StoreResult,
} from '../../src/store/machine/index.ts'
import { bytesOf } from '../state-machine/recording-machine.ts'

/** So small that few commands fill several blocks and leaves. */
const sizes = { blockUnits: 40, leafKeys: 4 }

function execute(machine: StoreMachine, one: StoreCommand): StoreResult | null {
  return decodeStoreResult(machine.apply(encodeStoreRequest(one), { term: 1, index: 1 }))
}

function restored(chunks: Iterable<Uint8Array>): StoreMachine {
  const machine = new StoreMachine(sizes)
  machine.restore(chunks)
  return machine
}

const steps = long(command)

describe('any valid requests', () => {
  test('do not change a snapshot that is being read', () => {
    fc.assert(
      fc.property(steps, steps, (before, after) => {
        const machine = new StoreMachine(sizes)
        for (const [at, one] of before.entries()) execute(machine, nearby(one, at))
        const expected = [...machine.snapshot()]
        const chunks = machine.snapshot()
        for (const one of after) execute(machine, one)
        expect([...chunks]).toEqual(expected)
        const replica = restored(expected)
        expect([...replica.snapshot()]).toEqual(expected)
        for (const one of after) execute(replica, one)
        expect(bytesOf(replica.snapshot())).toEqual(bytesOf(machine.snapshot()))
      }),
      { numRuns: 50 },
    )
  })
})

describe('any bytes', () => {
  test('are refused or executed, and never throw', () => {
    fc.assert(
      fc.property(long(fc.tuple(command, fc.nat(), fc.nat({ max: 255 }))), (given) => {
        const machine = new StoreMachine(sizes)
        for (const [one, at, byte] of given) {
          const bytes = encodeStoreRequest(one).slice()
          // Also commands that `problemOf` would refuse, and damaged ones.
          expect(decodeStoreResult(machine.apply(bytes, { term: 1, index: 1 }))).not.toBeNull()
          bytes[at % bytes.length] = byte
          expect(decodeStoreResult(machine.apply(bytes, { term: 1, index: 1 }))).not.toBeNull()
          expect(decodeStoreResult(machine.query(bytes))).not.toBeNull()
        }
        expect(bytesOf(restored(machine.snapshot()).snapshot())).toEqual(
          bytesOf(machine.snapshot()),
        )
      }),
      { numRuns: 50 },
    )
  })

  test('of requests are decoded as they were encoded, and not if they are cut short', () => {
    fc.assert(
      fc.property(command, query, (one, asked) => {
        const bytes = encodeStoreRequest(one)
        expect(decodeStoreCommand(bytes)).toEqual(one)
        expect(decodeStoreQuery(encodeStoreRequest(asked))).toEqual(asked)
        for (let length = 0; length < bytes.length; length++) {
          expect(decodeStoreCommand(bytes.subarray(0, length))).toBeNull()
        }
      }),
    )
  })
})
