/** The deprecated methods of a `ByteMachine`, which programs of earlier releases can have. */
import { expect, test } from 'vitest'
import { finish } from '../../src/base/steps.ts'
import { bytesCodecs } from '../../src/library/index.ts'
import { type ByteMachine, runnerOf, withCodecs } from '../../src/state-machine/index.ts'

function runnerWith(methods: Partial<ByteMachine>) {
  const usual = { apply: (bytes: Uint8Array) => bytes, snapshot: () => [], restore: () => {} }
  return runnerOf(withCodecs({ ...usual, query: () => Uint8Array.of(0), ...methods }, bytesCodecs))
}

test('queryLater answers the queries that it takes, and query answers the others', async () => {
  const runner = runnerWith({
    queryLater(query, done) {
      if (query.length > 0) setImmediate(done, { value: query })
      return query.length > 0
    },
  })
  const ask = (query: Uint8Array) => new Promise(runner.answering(query, 100) as never)
  expect(await ask(Uint8Array.of(7))).toEqual({ value: Uint8Array.of(7) })
  expect(await ask(Uint8Array.of())).toEqual({ value: Uint8Array.of(0) })
})

test('the snapshots of additional state machines are taken and restored', () => {
  const restored: Uint8Array[] = []
  const runner = runnerWith({
    snapshotGuests: () => [[Uint8Array.of(1)]],
    *restoreGuest(section) {
      restored.push(...section)
      yield
    },
  })
  for (const section of runner.snapshotAdditional()) finish(runner.restoreAdditional(section))
  expect(restored).toEqual([Uint8Array.of(1)])
})
