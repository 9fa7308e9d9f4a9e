/** Invalid requests are recognized before they are proposed. */
import { describe, expect, test } from 'vitest'
import { key, prefix, put, range, remove } from '../../../../test/harness/store-requests.ts'
import {
  type Operation,
  problemOf,
  type StoreCommand,
  type TransactionRequest,
} from '../../src/store/machine/index.ts'

function transaction(success: Operation[], failure: Operation[] = []): TransactionRequest {
  return { kind: 'transaction', conditions: [], success, failure }
}

const many = (count: number) => Array.from({ length: count }, (_, at) => put(`${at}`))

const cases: [string, StoreCommand, string | null][] = [
  ['an empty key', put(''), 'keyEmpty'],
  ['an empty key in a transaction', transaction([], [remove(key(''))]), 'keyEmpty'],
  ['a limit that is no integer', range(key('a'), { limit: 0.5 }), 'malformed'],
  ['128 operations', transaction(many(128), many(128)), null],
  ['129 operations', transaction([], many(129)), 'tooManyOperations'],
  ['128 operations with nested ones', transaction([transaction(many(127))]), null],
  ['129 operations with nested ones', transaction([transaction(many(128))]), 'tooManyOperations'],
  ['two puts of a key', transaction([put('a'), put('a')]), 'duplicateKey'],
  ['a put of a deleted key', transaction([put('ab'), remove(prefix('a'))]), 'duplicateKey'],
  ['two deletions of a key', transaction([remove(key('a')), remove(prefix('a'))]), null],
  ['a key in both branches', transaction([put('a')], [put('a')]), null],
  [
    'duplicates in the branch that is not taken',
    transaction([], many(1).concat(many(1))),
    'duplicateKey',
  ],
  [
    'a key in both branches of a nested transaction',
    transaction([transaction([put('a')], [remove(key('a'))]), put('b')]),
    null,
  ],
  [
    'a key in a nested transaction and beside it',
    transaction([transaction([], [put('a')]), remove(key('a'))]),
    'duplicateKey',
  ],
  ['the lease 0', { kind: 'grantLease', leaseId: 0n, ttlSeconds: 5 }, 'malformed'],
  ['a lease of 300 years', { kind: 'grantLease', leaseId: 1n, ttlSeconds: 9e9 + 1 }, 'ttlTooLarge'],
]

describe('the check before a proposal', () => {
  for (const [name, request, problem] of cases) {
    test(`${problem === null ? 'accepts' : `finds '${problem}':`} ${name}`, () => {
      expect(problemOf(request)).toBe(problem)
    })
  }
})
