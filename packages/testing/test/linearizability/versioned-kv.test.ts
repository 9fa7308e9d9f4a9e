/** The deprecated model of a `KeyValueStore` judges histories in its JSON Lines. */
import { expect, test } from 'vitest'
import {
  check,
  parseJsonLines,
  versionedKvCodec,
  versionedKvModel,
} from '../../src/deprecated/linearizability.ts'

test.each([
  [{ value: '5', version: 2 }, 'ok'],
  [{ value: '5', version: 1 }, 'illegal'],
  [{ value: '3', version: 1 }, 'illegal'],
])('a read of %j after a put and an increment is %s', (read, verdict) => {
  const events = [
    { event: 'call', operation: 'put', key: 'a', value: '3', expected: 0 },
    { event: 'return', applied: true, version: 1 },
    { event: 'call', operation: 'increment', key: 'a', by: 2 },
    { event: 'return', sum: 5, version: 2 },
    { event: 'call', operation: 'get', key: 'a' },
    { event: 'return', ...read },
  ]
  const text = events.map((event) => JSON.stringify({ process: 'c', ...event })).join('\n')
  expect(check(versionedKvModel, parseJsonLines(text, versionedKvCodec)).verdict).toBe(verdict)
})
