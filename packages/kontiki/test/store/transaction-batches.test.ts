/** What a connection does with the transactions that a batch has not executed. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import type { ProposeSettings } from '../../src/api/calls/index.ts'
import { realClock } from '../../src/api/runtime/index.ts'
import { KontikiError } from '../../src/base/errors.ts'
import { StoreConnection } from '../../src/store/connection/connection.ts'
import {
  decodeTransactions,
  encodeStoreResult,
  type StoreCommand,
} from '../../src/store/machine/index.ts'
import { encodeTransactionResults } from '../../src/store/machine/transaction-batches.ts'

const command: StoreCommand = { kind: 'transaction', conditions: [], success: [], failure: [] }
const result = encodeStoreResult({ kind: 'transaction', revision: 1, succeeded: true, results: [] })

class Connection extends StoreConnection {
  readonly name = 'test'
  openReader(): never {
    throw new Error('this test has no watches')
  }
  protected async disconnect() {}
}

test.each([
  ['ends early', async () => encodeTransactionResults([result])],
  ['is refused', async () => encodeStoreResult({ kind: 'error', code: 'malformed' })],
  ['is too large', () => Promise.reject(new KontikiError('TOO_LARGE', 'notApplied', 'too large'))],
])('after a batch that %s, a transaction has only the time that is left', async (_, answer) => {
  let nowMs = 0
  let lastTimeoutMs: number | undefined
  const propose = async (bytes: Uint8Array, settings?: ProposeSettings) => {
    lastTimeoutMs = settings?.timeoutMs
    const batch = decodeTransactions(bytes)
    if (batch === null) return result
    if (batch.length === 0) return encodeTransactionResults([])
    nowMs += 70
    return answer()
  }
  const runtime = { ...realClock, now: () => nowMs, wallClock: () => 0, leaseId: () => 1n }
  const connection = new Connection({ propose, query: async () => result }, runtime)
  // The first round shows the connection that the feature is active.
  for (let round = 0; round < 2; round++) {
    const send = () => connection.propose(command, { timeoutMs: 100 })
    await Promise.all(Array.from({ length: 128 }, send))
    await nextTurn()
  }
  expect(lastTimeoutMs).toBe(30)
})
